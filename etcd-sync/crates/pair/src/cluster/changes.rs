//! Finds the keys that have changed in a cluster since a revision.

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd, WatchError, WatchMessage};
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::Scope;
use futures_util::TryStreamExt;

use super::history_size;
use super::listing::Listing;

/// The longest wait for a cluster's history.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum ChangesError {
    #[error(transparent)]
    Read(#[from] Error),
    #[error(transparent)]
    Watch(#[from] WatchError),
    #[error("the {0} did not deliver its last changes within {TIMEOUT:?}")]
    Timeout(&'static str),
}

impl ChangesError {
    pub fn is_compacted(&self) -> bool {
        matches!(self, Self::Read(Error::Compacted { .. }) | Self::Watch(WatchError::Compacted { .. }))
    }
}

/// A change of a key that is replicated. Keys with a lease are not.
#[derive(Clone, Copy, Debug)]
pub struct KeyChange<'a> {
    /// A slice of a response, so copy it before keeping it long.
    pub key: &'a Bytes,
    pub is_deletion: bool,
    /// For a deletion that a comparison has found, this is the later of the two revisions.
    pub revision: Revision,
}

/// Passes the changes after a revision to `each`, until that breaks.
///
/// A short history is watched. Otherwise the keys at that revision are compared with the present ones, which gives only
/// the last change of each key, and none of a key that was created and deleted.
///
/// # Errors
/// The cluster cannot be read, or has compacted that revision (see [`is_compacted`]).
pub async fn changes_since(
    etcd: &Etcd,
    scope: &Scope,
    revision: Revision,
    each: impl FnMut(KeyChange<'_>) -> ControlFlow<()>,
) -> Result<(), ChangesError> {
    changes_in_ranges(etcd, scope, scope.ranges(), revision, each).await
}

/// Like [`changes_since`], but watches `ranges`. If the cluster's newest revision changed a key in `ranges`, the
/// function returns without waiting for a progress notification.
pub async fn changes_in_ranges(
    etcd: &Etcd,
    scope: &Scope,
    ranges: &[KeyRange],
    revision: Revision,
    each: impl FnMut(KeyChange<'_>) -> ControlFlow<()>,
) -> Result<(), ChangesError> {
    let head = etcd.identity().await?.revision;
    if history_size::is_short(etcd, head - revision, None).await {
        watch(etcd, scope, ranges, revision, head, each).await
    } else {
        Ok(Box::pin(compare(etcd, scope, revision, head, each)).await?)
    }
}

/// Like [`changes_in_ranges`], but always watches. Use it only for a revision that was current seconds ago, or on a
/// cluster that serves no users.
pub async fn recent_changes(
    etcd: &Etcd,
    scope: &Scope,
    ranges: &[KeyRange],
    revision: Revision,
    each: impl FnMut(KeyChange<'_>) -> ControlFlow<()>,
) -> Result<(), ChangesError> {
    watch(etcd, scope, ranges, revision, etcd.identity().await?.revision, each).await
}

/// Drops the events of keys that have a lease, and had one before. An event stays if its past is compacted.
///
/// A watch with previous values would show the same, but it sends the value of every deleted Pod or Event too.
pub async fn without_leased(etcd: &Etcd, events: Vec<Event>) -> Result<Vec<Event>, Error> {
    let depends_on_past = |event: &Event| match event {
        Event::Put(kv) => kv.lease != 0 && kv.create_revision < kv.mod_revision,
        Event::Delete { .. } => true,
    };
    let read_past = |event: &Event| ReadRange::single(event.key().clone(), true, event.revision() - 1);
    let mut past = etcd.read_many(events.iter().filter(|event| depends_on_past(event)).map(read_past).collect());
    let mut kept = Vec::new();
    for event in events {
        let is_leased = if depends_on_past(&event) {
            match past.try_next().await {
                Err(Error::Compacted { .. }) => false,
                page => page?.is_some_and(|page| page.kvs.iter().any(|kv| kv.lease != 0)),
            }
        } else {
            matches!(&event, Event::Put(kv) if kv.lease != 0)
        };
        if !is_leased {
            kept.push(event);
        }
    }
    Ok(kept)
}

async fn watch(
    etcd: &Etcd,
    scope: &Scope,
    ranges: &[KeyRange],
    after: Revision,
    head: Revision,
    mut each: impl FnMut(KeyChange<'_>) -> ControlFlow<()>,
) -> Result<(), ChangesError> {
    if head <= after {
        return Ok(());
    }
    let follow = async {
        let mut watch = etcd.watch_ranges(ranges, after + 1).await?;
        loop {
            let (mut events, is_complete) = match watch.next().await? {
                WatchMessage::Progress { revision } if revision >= head => return Ok::<_, WatchError>(()),
                WatchMessage::Progress { .. } => continue,
                WatchMessage::Events { events, complete, .. } => (events, complete),
            };
            let is_last = is_complete && events.last().is_some_and(|event| event.revision() >= head);
            events.retain(|event| scope.in_scope(event.key()));
            for event in without_leased(etcd, events).await? {
                let is_deletion = matches!(event, Event::Delete { .. });
                if each(KeyChange { key: event.key(), is_deletion, revision: event.revision() }).is_break() {
                    return Ok(());
                }
            }
            if is_last {
                return Ok(());
            }
        }
    };
    Ok(tokio::time::timeout(TIMEOUT, follow).await.map_err(|_| ChangesError::Timeout(etcd.labels().cluster))??)
}

async fn compare(
    etcd: &Etcd,
    scope: &Scope,
    after: Revision,
    head: Revision,
    mut each: impl FnMut(KeyChange<'_>) -> ControlFlow<()>,
) -> Result<(), Error> {
    // Revision 0 would mean the newest one. No key has revision 1.
    let mut earlier = Listing::new(etcd, scope, after.max(1));
    let mut present = Listing::new(etcd, scope, head);
    let (mut old, mut new) = tokio::try_join!(earlier.next(), present.next())?;
    while let Some(key) = old.iter().chain(&new).map(|kv| &kv.key).min().cloned() {
        let before = old.take_if(|kv| kv.key == key);
        let now = new.take_if(|kv| kv.key == key);
        let is_replicated = before.iter().chain(&now).any(|kv: &KeyValue| kv.lease == 0);
        let revision = now.as_ref().map_or(head, |kv| kv.mod_revision);
        let change = KeyChange { key: &key, is_deletion: now.is_none(), revision };
        if is_replicated && revision > after && each(change).is_break() {
            break;
        }
        if before.is_some() {
            old = earlier.next().await?;
        }
        if now.is_some() {
            new = present.next().await?;
        }
    }
    Ok(())
}
