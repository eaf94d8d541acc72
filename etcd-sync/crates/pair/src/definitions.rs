//! Learns the primary's custom kinds. CRDs are large, so the standby's copies are read where they are current.

use std::collections::HashSet;

use bytes::Bytes;
use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, Kinds, crd_name};

use crate::cluster::read::Scan;
use crate::pair::Pair;
use crate::record::snapshot::read_snapshot;

const KEYS_PAGE: i64 = 5_000;
const VALUES_PAGE: i64 = 8;

/// Adds the kinds of the CRDs that a streaming link has copied. Returns the keys of the primary's other CRDs, which the
/// caller must read from the primary.
///
/// An edit of a copy does not change the result, because an API server accepts no change of the kind, the plural name
/// or the scope of an established CRD.
pub async fn learn_copied_kinds(
    pair: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    kinds: &mut Kinds,
) -> Result<Vec<Bytes>, Error> {
    let originals: Vec<KeyValue> = Scan::keys(&pair.primary, scope.ranges_below(CRDS), KEYS_PAGE).map(|kv| kv).await?;
    if originals.is_empty() {
        return Ok(Vec::new());
    }
    let record = read_snapshot(&pair.standby, &pair.keys).await?;
    let mut learned: HashSet<Bytes> = HashSet::new();
    if let Some(checkpoint) = record.streaming().filter(|at| scope.matches(&at.scope) && record.condition.is_none()) {
        let applied = checkpoint.applied().get();
        let is_copied = |kv: &&KeyValue| {
            let is_paused = crd_name(scope, &kv.key).is_some_and(|name| record.paused_kinds.0.contains_key(name));
            kv.mod_revision <= applied && scope.in_scope(&kv.key) && !is_paused
        };
        let copied: HashSet<&Bytes> = originals.iter().filter(is_copied).map(|kv| &kv.key).collect();
        let learn = |copy: KeyValue| {
            // The synchronizer has not decided yet whether a later change pauses the kind.
            let written = StandbyRevision(copy.mod_revision);
            if !copied.contains(&copy.key) || written > checkpoint.seen && !checkpoint.own.contains(written) {
                return None;
            }
            kinds.learn(&encryption.keyring.decrypt(&copy.key, &copy.value).ok()?);
            Some(Bytes::copy_from_slice(&copy.key))
        };
        let copies = Scan::objects(&pair.standby, encryption, scope.ranges_below(CRDS), VALUES_PAGE);
        learned = copies.filter_map(learn).await?;
    }
    Ok(originals.into_iter().map(|kv| kv.key).filter(|key| !learned.contains(key)).collect())
}
