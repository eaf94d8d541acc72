//! Finds the standby's local keys at a past revision without reading its history.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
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
        if kv.mod_revision > ledger_revision {
            changed.push(KeyValue { key: Bytes::copy_from_slice(&kv.key), value: Bytes::new(), ..kv });
        } else if recorder.is_local(&kv.key) {
            local.push(Bytes::copy_from_slice(&kv.key));
        }
    }
    // Boxed, because the compiler cannot otherwise prove that the futures are `Send`.
    let lookups: Vec<_> = changed.iter().map(|kv| is_local(standby, keys, recorder, kv).boxed()).collect();
    let answers: Vec<bool> = iter(lookups).buffered(LOOKUPS_AT_ONCE).try_collect().await?;
    local.extend(changed.into_iter().zip(answers).filter_map(|(kv, is_local)| is_local.then_some(kv.key)));
    recorder.set_local(local);
    Ok(())
}

/// Whether a key that has changed since the ledger's revision is local.
async fn is_local(standby: &Etcd, keys: &StateKeys, recorder: &Recorder, kv: &KeyValue) -> Result<bool, Error> {
    let is_own = |revision: Revision| is_link_write(standby, keys, StandbyRevision(revision));
    let is_listed = recorder.is_local(&kv.key);
    let is_new = kv.create_revision > recorder.ledger_revision().get();
    if !(is_listed || is_new) || is_own(kv.mod_revision).await? == Some(true) {
        return Ok(false);
    }
    if !is_new {
        return Ok(true);
    }
    Ok(is_own(kv.create_revision).await?.map_or(is_listed, |is_own| !is_own))
}
