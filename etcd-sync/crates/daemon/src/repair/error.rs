//! The failures of a repair from the standby's history.

use common_etcd::{Error, WatchError, WriteError};
use etcd_sync_core::link::fence::NotStandby;
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_pair::damage::HistoryError;
use etcd_sync_pair::saved::write::SaveError;
use etcd_sync_pair::write_back::WriteBackError;

#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error("some keys were not repaired")]
    Write(#[from] WriteBackError),
    #[error("some keys were not repaired")]
    NotStandby(#[from] NotStandby),
    #[error("the state of the repair cannot be recorded")]
    Record(#[from] WriteError),
    #[error(transparent)]
    Save(#[from] SaveError),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    BadRecord(#[from] BadRecord),
    #[error(transparent)]
    Read(#[from] Error),
    #[error(transparent)]
    Watch(#[from] WatchError),
}
