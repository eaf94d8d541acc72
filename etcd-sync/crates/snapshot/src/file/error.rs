//! The reasons why a file is not usable as a snapshot.

use std::io;

use common_etcd_core::kv::Revision;

/// The limit on a database, and on all that an archive unpacks to. etcd advises at most 8 GiB.
pub(crate) const SIZE_MAX: u64 = 32 << 30;
pub(crate) const FILES_MAX: usize = 100_000;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Database(#[from] crate::format::Error),
    #[error(
        "it is damaged: its checksum is wrong. Copy the file again, or use another snapshot. To read it anyway, pass \
         --skip-hash-check"
    )]
    Checksum,
    #[error("URLs are not read. Download the snapshot first, or pipe it to `--from -`")]
    Url,
    #[error("the directory has no member/snap/db. Pass a snapshot, or the --data-dir of a stopped etcd")]
    NoDataDirectory,
    #[error("standard input is a terminal. Pipe a snapshot to the command")]
    Terminal,
    #[error(
        "it has only the revisions from {first} to {last}. `etcd-sync rewind list --from FILE` shows the useful ones"
    )]
    NoSuchRevision { first: Revision, last: Revision },
    #[error("a running etcd has it open, so it can change at any time. Take a snapshot with `etcdctl snapshot save`")]
    InUse,
    #[error("it is encrypted with age. Decrypt it first: age --decrypt --identity KEY --output snapshot FILE")]
    Age,
    #[error(
        "it is a delta snapshot of Gardener, which has only a few changes. Use the last snapshot whose name begins with Full, \
         or combine them with `etcdbrctl compact`"
    )]
    GardenerDelta,
    #[error("it is compressed with {0}. Unpack it first with `{0} -d`")]
    OtherCompression(&'static str),
    #[error(
        "it contains no etcd database. Pass the file that `etcdctl snapshot save` wrote. On OpenShift, that is \
         snapshot_DATE.db beside the archive"
    )]
    NoDatabase,
    #[error("it contains several databases, such as {0} and {1}. Unpack it, and pass one of them")]
    SeveralDatabases(String, String),
    #[error("its contents exceed the limit of {} GiB or {FILES_MAX} files. Pass only the snapshot", SIZE_MAX >> 30)]
    TooLarge,
    #[error("its database is followed by more than the limit of 256 MiB of unused space. Unpack it first")]
    TooMuchPadding,
    #[error("it cannot be unpacked, and may be truncated or damaged ({}). Copy it again, or unpack it yourself", common_text::escape(&.0.to_string()))]
    Archive(io::Error),
    #[error("the unpacked copy cannot be written ({0}). Set TMPDIR to a directory with enough space")]
    TemporaryFile(io::Error),
}
