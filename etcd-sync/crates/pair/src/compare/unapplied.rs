//! Finds the keys whose changes on the primary have not reached the standby.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::walk::WalkOptions;
use tracing::debug;

use crate::cluster::changes::{ChangesError, changes_since};
use crate::pair::Pair;
use crate::record::ledgers::waiting_keys;

/// The keys that the primary has changed after `applied`. Without `has_same_history`, or after a compaction, these are
/// the standby's keys that the primary lacks or has written since, which include the local ones.
pub async fn unapplied_keys(
    pair: &Pair,
    scope: &Scope,
    applied: PrimaryRevision,
    has_same_history: bool,
) -> Result<BTreeSet<Bytes>, Error> {
    if has_same_history {
        match changed_keys(&pair.primary, scope, applied).await {
            Ok(keys) => return Ok(keys),
            Err(error) => debug!(%error, "the primary's history cannot be read; comparing all keys"),
        }
    }
    let mut keys = BTreeSet::from_iter(waiting_keys(&pair.standby, &pair.keys).await?);
    let options = WalkOptions { keys_only: true, ..WalkOptions::new(Side::Standby) };
    let mut chunks = pair.walk(scope.scanned_ranges(), options);
    while let Some(chunk) = chunks.next().await? {
        let copies = chunk.lead.iter().filter(|kv| kv.lease == 0 && scope.in_scope(&kv.key));
        keys.extend(copies.map(|kv| Bytes::copy_from_slice(&kv.key)));
        for unchanged in chunk.follow.iter().filter(|kv| PrimaryRevision(kv.mod_revision) <= applied) {
            keys.remove(&unchanged.key);
        }
    }
    Ok(keys)
}

/// The keys that have changed after a revision, from the primary's own history.
pub async fn changed_keys(
    primary: &Etcd,
    scope: &Scope,
    after: PrimaryRevision,
) -> Result<BTreeSet<Bytes>, ChangesError> {
    let mut keys = BTreeSet::new();
    let read = changes_since(primary, scope, after.get(), |change| {
        keys.insert(Bytes::copy_from_slice(change.key));
        ControlFlow::Continue(())
    });
    read.await?;
    Ok(keys)
}
