//! The failures of feeds. No message contains a stored value.

use common_etcd::WatchError;
use etcd_sync_catalog_core::decode::OptionsError;
use etcd_sync_catalog_core::fill::{Diverged, Identity};

/// A failure that ends the program or a check.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A flag or the rules file is invalid.
    #[error(transparent)]
    Config(#[from] common_runtime::config::ConfigError),
    /// A redaction flag is invalid.
    #[error(transparent)]
    Redaction(#[from] OptionsError),
    /// The encryption configuration cannot be used.
    #[error("{0}")]
    Encryption(String),
    /// An etcd cannot be read.
    #[error(transparent)]
    Etcd(#[from] common_etcd::Error),
    /// The database cannot be read.
    #[error(transparent)]
    Store(#[from] etcd_sync_catalog_store::Error),
    /// The rows cannot be compared with etcd.
    #[error("{0}")]
    NoVerdict(String),
}

/// The reason why a feed stopped following its cluster. The feed tries again after each of them.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Interruption {
    #[error(transparent)]
    Etcd(#[from] common_etcd::Error),
    #[error(transparent)]
    Watch(#[from] WatchError),
    #[error(transparent)]
    Store(#[from] etcd_sync_catalog_store::Error),
    #[error("the cluster may have been restored: {0}")]
    Diverged(#[from] Diverged),
    #[error(transparent)]
    OtherCluster(#[from] Box<OtherCluster>),
    #[error(
        "the name {0} belongs to a PediaCluster; choose another name, or delete the PediaCluster and run \
         `etcd-sync-catalog forget {0}`"
    )]
    NameTaken(String),
    #[error("the database's disk is almost full; free some space, or lower --database-reserve")]
    NoSpace,
    #[error("objects that could not be decrypted are read again")]
    NewKeys,
}

/// The endpoints lead to another cluster than the one whose rows have this name.
#[derive(Debug, thiserror::Error)]
#[error(
    "the rows of {name} are from another cluster ({known}) than the one at --{side}-endpoints ({found}). Check whether \
     --primary-name and --standby-name are swapped. If the cluster was wiped or replaced, the rows are its last \
     record; when you no longer need them, run `etcd-sync-catalog forget {name}`"
)]
pub(crate) struct OtherCluster {
    pub name: String,
    pub side: &'static str,
    pub known: Identity,
    pub found: Identity,
}
