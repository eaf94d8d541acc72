//! The reasons why a database cannot be read. None contains a key or a value.

const ADVICE: &str = "Copy the file again, or use another snapshot";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("it is damaged or truncated: neither of its meta pages is valid. {ADVICE}")]
    NoMetaPage,
    #[error("it is truncated: it has {found} of at least {expected} bytes. {ADVICE}")]
    Truncated { found: u64, expected: u64 },
    #[error("it is truncated, or something was appended: it ends with neither a page nor a checksum. {ADVICE}")]
    UnevenSize,
    #[error("it is damaged: page {page} {problem}. {ADVICE}")]
    Page { page: u64, problem: &'static str },
    #[error("it is damaged: the entry at byte {offset} is malformed. {ADVICE}")]
    Entry { offset: u64 },
    #[error("it is a bbolt database, but not etcd's. Create a snapshot with `etcdctl snapshot save`")]
    NotEtcd,
}
