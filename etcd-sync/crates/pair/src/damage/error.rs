//! The failures of a scan of the standby's history.

use std::time::Duration;

use common_etcd::{Error, WatchError};
use etcd_sync_core::link::state::BadRecord;

#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("the standby cannot be read")]
    Read(#[from] Error),
    #[error("the standby's history cannot be read")]
    Watch(#[from] WatchError),
    #[error(transparent)]
    BadRecord(#[from] BadRecord),
    #[error("the standby's history could not be read within {0:?}")]
    Timeout(Duration),
}
