//! Finds resources that their profile defers, but that already have live copies on the standby. Removing a copy could
//! make a controller destroy the real resource, so they stay live until the operator passes `--defer`.

use std::collections::BTreeSet;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::directory::directory_of;
use etcd_sync_core::scope::{Scope, content};
use futures_util::future::try_join_all;
use futures_util::stream::{StreamExt, TryStreamExt, iter};

use crate::cluster::read::Scan;

/// Keys read at once.
const PAGE: i64 = 5_000;

/// Objects of one resource that are examined concurrently.
const KEYS_AT_ONCE: usize = 128;

/// The names of the resources that stay live although their profile defers them.
pub async fn live_kinds(sides: Sides<&Etcd>, keys: &StateKeys, scope: &Scope) -> Result<Vec<String>, Error> {
    with_live_copies(sides, keys, scope, scope.profiles().waiting()).await
}

/// The names in `resources` that have a live copy on the standby, apart from those that `--defer` names.
pub async fn with_live_copies(
    sides: Sides<&Etcd>,
    keys: &StateKeys,
    scope: &Scope,
    resources: impl IntoIterator<Item = &str>,
) -> Result<Vec<String>, Error> {
    let mut ranges = Vec::new();
    for name in resources {
        let directory = directory_of(name).filter(|directory| !scope.defers(directory.as_bytes()));
        ranges.extend(directory.iter().flat_map(|directory| scope.ranges_below(directory)).map(|range| (name, range)));
    }
    let searches: Vec<_> = ranges.iter().map(|(_, range)| has_copy(&sides, keys, scope, range)).collect();
    let found = try_join_all(searches).await?;
    let live: BTreeSet<&str> =
        ranges.iter().zip(found).filter(|(_, found)| *found).map(|((name, _), _)| *name).collect();
    Ok(live.into_iter().map(str::to_owned).collect())
}

/// Whether the standby has a live copy in `range`.
async fn has_copy(sides: &Sides<&Etcd>, keys: &StateKeys, scope: &Scope, range: &KeyRange) -> Result<bool, Error> {
    let mut candidates = keys_in(sides.standby, range).await?;
    candidates.retain(|key| scope.in_scope(key));
    if candidates.is_empty() {
        return Ok(false);
    }
    let on_both: Vec<Bytes> = keys_in(sides.primary, range).await?.intersection(&candidates).cloned().collect();
    let checks = iter(on_both).map(|key| async move { is_copy(sides, keys, scope, &key).await });
    checks.buffer_unordered(KEYS_AT_ONCE).try_any(std::future::ready).await
}

async fn keys_in(etcd: &Etcd, range: &KeyRange) -> Result<BTreeSet<Bytes>, Error> {
    Scan::keys(etcd, [range.clone()], PAGE).map(|kv| kv.key).await
}

/// Whether the standby's object is a copy: the link has written it, or the primary has the same object.
async fn is_copy(sides: &Sides<&Etcd>, keys: &StateKeys, scope: &Scope, key: &Bytes) -> Result<bool, Error> {
    let wanted = [key.clone(), keys.waiting_entry(key), keys.local_entry(key), keys.checkpoint.clone()];
    let ((primary, _), reply) = tokio::try_join!(sides.primary.get(key), sides.standby.get_all(wanted))?;
    let (Some(primary), [Some(standby), None, None, checkpoint]) = (primary, &reply.gets[..]) else { return Ok(false) };
    // If the checkpoint is unreadable, assume a copy, so that the object stays live.
    let Ok(checkpoint) = Checkpoint::read(checkpoint.as_ref()).get() else { return Ok(true) };
    let checkpoint = checkpoint.filter(|checkpoint| checkpoint.phase != Phase::FirstSync);
    // The ledger lists all local keys created up to `seen`, so an unlisted one is a copy.
    if checkpoint
        .as_ref()
        .is_some_and(|record| scope.matches(&record.scope) && StandbyRevision(standby.create_revision) <= record.seen)
    {
        return Ok(true);
    }
    let uid = |kv: &KeyValue| content::header(&Keyring::none(), kv).map(|header| header.uid);
    Ok(match uid(&primary).zip(uid(standby)) {
        Some((primary, standby)) => primary == standby,
        // The UID is encrypted. On an existing link, assume a copy, so that the object stays live.
        None => checkpoint.is_some() || primary.value == standby.value,
    })
}
