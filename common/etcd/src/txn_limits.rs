//! The limits of a server on one transaction.

use std::sync::atomic::AtomicUsize;

/// The size of transactions that a cluster is believed to accept. It starts at etcd's defaults and shrinks with each refusal.
#[derive(Debug)]
pub(crate) struct TxnLimits {
    pub(crate) ops: AtomicUsize,
    pub(crate) bytes: AtomicUsize,
}

impl Default for TxnLimits {
    fn default() -> Self {
        // etcd allows 1.5 MiB, which includes the compares and the framing.
        TxnLimits { ops: AtomicUsize::new(128), bytes: AtomicUsize::new(1_200 * 1024) }
    }
}
