//! The one type for a fact that was not read.

use std::time::Duration;

use etcd_sync_core::link::side::Side;

/// The reason why a fact is unknown. It never means that the answer is "no".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The whole read exceeded this limit.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    /// One request to etcd timed out, with this error.
    #[error("{0}")]
    RequestTimedOut(String),
    /// The etcd user lacks a permission, which this error names.
    #[error("{0}")]
    Denied(String),
    /// A request failed. The text includes all causes.
    #[error("{0}")]
    Failed(String),
    /// Nothing was requested, because an earlier read of this cluster had failed.
    #[error("the {} does not answer", .0.name())]
    Unreachable(Side),
    /// Nothing was requested, for this other reason.
    #[error("{0}")]
    Skipped(&'static str),
}
