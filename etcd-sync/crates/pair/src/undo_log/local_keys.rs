//! Finds the standby's local keys at a past revision without reading its history.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::Recorder;
use futures_util::FutureExt;
use futures_util::stream::{StreamExt, TryStreamExt, iter};

use crate::cluster::listing::Listing;
use crate::record::ledgers::is_link_write;

const LOOKUPS_AT_ONCE: usize = 64;

/// Completes the local keys of a new recorder, which knows only those in the ledger.
pub(super) async fn complete(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Scope,
    recorder: &mut Recorder,
) -> Result<(), Error> {
    let ledger_revision = recorder.ledger_revision().get();
    let mut local = Vec::new();
    let mut changed = Vec::new();
    let mut listing = Listing::new(standby, scope, recorder.seen().get());
    while let Some(kv) = listing.next().await? {
        if kv.mod_revision > ledger_revision && (kv.create_revision > ledger_revision || recorder.is_local(&kv.key)) {
            changed.push(KeyValue { key: Bytes::copy_from_slice(&kv.key), value: Bytes::new(), ..kv });
        } else if recorder.is_local(&kv.key) {
            local.push(Bytes::copy_from_slice(&kv.key));
        }
    }
    let revisions = changed.iter().flat_map(|kv| [kv.create_revision, kv.mod_revision]);
    let revisions = BTreeSet::from_iter(revisions.filter(|revision| *revision > ledger_revision));
    // Boxed, because the compiler cannot otherwise prove that the futures are `Send`.
    let lookups = Vec::from_iter(revisions.iter().map(|at| is_link_write(standby, keys, StandbyRevision(*at)).boxed()));
    let answers: Vec<Option<bool>> = iter(lookups).buffered(LOOKUPS_AT_ONCE).try_collect().await?;
    let is_own: HashMap<_, _> = revisions.into_iter().zip(answers).collect();
    let is_local = |kv: &KeyValue| {
        // The ledger decides if it covers the creation, or if that is compacted.
        let is_own_creation = is_own.get(&kv.create_revision).copied().flatten();
        is_own[&kv.mod_revision] != Some(true) && is_own_creation.map_or(recorder.is_local(&kv.key), |is_own| !is_own)
    };
    local.extend(changed.into_iter().filter(is_local).map(|kv| kv.key));
    recorder.set_local(local);
    Ok(())
}
