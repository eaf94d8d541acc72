//! The part of a write-back that differs between commands.

use bytes::Bytes;
use common_etcd::{Error, WriteError};
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::{Compare, Op, Txn, TxnReply};

use crate::cluster::space::NoSpace;

/// The reason why the writer has stopped, if it is not the fence.
#[derive(Debug, thiserror::Error)]
pub enum WriteBackError {
    #[error("a transaction has failed")]
    Write(#[from] WriteError),
    #[error(transparent)]
    Read(#[from] Error),
    #[error(transparent)]
    NoSpace(#[from] NoSpace),
    #[error("another client keeps changing the keys")]
    Contended,
}

/// One key to write.
pub struct Write {
    /// The index of the writer's item.
    pub index: usize,
    pub key: Bytes,
    pub value: Bytes,
    /// The `mod_revision` that the key must have, or 0 if it must be absent. `None` if the key is not compared.
    pub expected: Option<Revision>,
}

/// The writes of one transaction, and its reply.
pub type Sent<'a> = (&'a [Write], Result<TxnReply, WriteError>);

pub enum WriteOutcome {
    Written,
    /// Another client has changed or deleted the key since it was read.
    Changed(Option<KeyValue>),
}

/// A command's conditions and records around its writes.
#[expect(async_fn_in_trait, reason = "the writer is generic, so its future is `Send` if the fence's are")]
pub trait Fence {
    type Error: From<WriteBackError>;

    /// The number of transactions that may be in flight within an unordered stage.
    const TRANSACTIONS_AT_ONCE: usize = 1;

    /// Returns the writes for those items of a batch that are still wanted.
    async fn prepare(&self, batch: &[usize]) -> Result<Vec<Write>, Self::Error>;

    /// Sends the first writes with [`common_etcd::Etcd::txn_batch`], inside the command's fence.
    async fn send<'a>(&self, writes: &mut &'a [Write]) -> Sent<'a>;

    /// Fails if the fence no longer allows writes. It is called after a transaction has failed.
    async fn ensure_intact(&self) -> Result<(), Self::Error>;

    fn record(&self, index: usize, outcome: WriteOutcome);

    /// Returns whether to continue without an item that is too large for etcd.
    fn skips_too_large(&self, _index: usize) -> bool {
        false
    }
}

/// The transaction that writes values if their keys are as expected.
pub fn put_if_unchanged(writes: &[Write]) -> Txn {
    let unchanged = |write: &Write| Some(Compare::ModRevision { key: write.key.clone(), revision: write.expected? });
    let put = |write: &Write| Op::Put { key: write.key.clone(), value: write.value.clone(), lease: 0 };
    Txn {
        compares: writes.iter().filter_map(unchanged).collect(),
        success: writes.iter().map(put).collect(),
        failure: Vec::new(),
    }
}
