//! Sends transactions concurrently, so that they share their round trips and etcd's disk writes.

use std::sync::atomic::{AtomicBool, Ordering};

use common_etcd::{Etcd, WriteError};
use etcd_sync_core::etcd::request::{Txn, TxnReply};
use futures_util::stream::{self, StreamExt};

const LANES_AT_ONCE: usize = 16;

/// Some items, and the outcome of their transaction. `None` if they were not sent.
pub type Attempt<'a, T> = (&'a [T], Option<Result<TxnReply, WriteError>>);

/// Writes the items of each lane in order, with [`Etcd::txn_batch`]. A failed compare ends its lane, and an error ends all
/// lanes. Returns every item once, in the given order.
pub async fn write_lanes<'a, T>(etcd: &Etcd, lanes: Vec<&'a [T]>, build: impl Fn(&[T]) -> Txn) -> Vec<Attempt<'a, T>> {
    let has_error = AtomicBool::new(false);
    let writes = Vec::from_iter(lanes.into_iter().map(|lane| write_lane(etcd, lane, &build, &has_error)));
    stream::iter(writes).buffered(LANES_AT_ONCE).concat().await
}

async fn write_lane<'a, T>(
    etcd: &Etcd,
    mut rest: &'a [T],
    build: &impl Fn(&[T]) -> Txn,
    has_error: &AtomicBool,
) -> Vec<Attempt<'a, T>> {
    let mut attempts = Vec::new();
    let mut is_applied = true;
    while is_applied && !rest.is_empty() && !has_error.load(Ordering::Relaxed) {
        let (sent, outcome) = etcd.txn_batch(&mut rest, build).await;
        has_error.fetch_or(outcome.is_err(), Ordering::Relaxed);
        is_applied = outcome.as_ref().is_ok_and(|reply| reply.succeeded);
        attempts.push((sent, Some(outcome)));
    }
    attempts.extend((!rest.is_empty()).then_some((rest, None)));
    attempts
}
