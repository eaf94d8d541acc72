//! Reads the state of both clusters before a session begins.

use std::collections::{BTreeMap, HashSet};
use std::mem::take;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd, WatchMessage};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue, Revision};
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::paused::Skew;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::link::state::{Phase, StateKeys};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::platform::PlatformObjects;
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_session::{
    CarryOver, CatchUp, Diverged, Now, Overwrites, RESYNC_BACKLOG_MIN, SessionRefusal, Start, decide_start,
};
use tokio::time::timeout;

use super::own_claims::OwnClaims;
use crate::SampleTarget;
use crate::cluster::read::has_any;
use crate::cluster::sample::read_sample;
use crate::guards::Guards;
use crate::guards::change::Survey;
use crate::pair::Pair;
use crate::record::ledgers::{
    commit_log, damaged_keys, edited_keys, filtered_owners, finished_keys, local_keys, verify_witness,
};
use crate::record::snapshot::read_snapshot;
use crate::record::waiting::examined;
use crate::record::{history, identity, links};

/// Minimum backlog, in revisions, for which the number of changes is estimated.
const PROBE_BACKLOG_MIN: Revision = 1_000;
/// Number of recent revisions sampled for the estimate.
const PROBE_REVISIONS: Revision = 16;
/// Two new clusters can differ by this many keys, so a smaller difference does not suggest swapped endpoints.
const SWAPPED_MARGIN: u64 = 100;
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads the facts for a new session of the leader that holds `fence`. `backlog_min` comes from the session's
/// configuration. The caller adds the platform's objects and, before a first sync, the result of
/// [`super::overwrites::count`].
pub async fn gather(
    Sides { primary, standby }: Sides<&Etcd>,
    (scope, encryption): (&Scope, &Encryption),
    fence: Fence,
    force_copy: bool,
    carried: &CarryOver,
    backlog_min: u64,
    now: Now,
) -> Result<Start, Error> {
    let keys = fence.keys.clone();
    let record = read_snapshot(standby, &keys).await?;
    let previous_links =
        if record.role_entry.is_none() { links::links_with_checkpoint(standby).await? } else { vec![] };
    let (source, local_keys, commit_log, filtered_owners, edited_keys, damaged, finished) = tokio::try_join!(
        primary.identity(),
        local_keys(standby, &keys),
        commit_log(standby, &keys),
        filtered_owners(standby, &keys),
        edited_keys(standby, &keys),
        damaged_keys(standby, &keys),
        finished_keys(standby, &keys),
    )?;
    let checkpoint = record.checkpoint.known();
    let cluster = source.cluster_id;
    let at = checkpoint.as_ref().map_or(0, |record| record.revision.get());
    let witness = async {
        match checkpoint.as_ref().and_then(|checkpoint| checkpoint.witness.as_ref()) {
            Some(witness) => verify_witness(primary, witness).await,
            None => Ok(None),
        }
    };
    let survey =
        Survey { guards: Guards::new(standby, &keys, encryption, scope), primary, record: &record, local: &local_keys };
    let claims = OwnClaims { standby, scope, encryption, record: &record, local: &local_keys };
    let waiting_claims = Box::pin(claims.waiting(&keys)).await?;
    // Run concurrently, because each takes at least one round trip to the other site.
    let (
        history,
        witness_recognized,
        primary_is_empty,
        primary_standby_links,
        diverged,
        same_identity,
        swapped,
        guards,
        own_claims,
    ) = tokio::try_join!(
        history::gather(primary, standby, &keys, &record, cluster, PrimaryRevision(at), carried.primary_reading),
        witness,
        is_empty(primary, scope),
        links::standby_links(primary),
        read_primary_promotion(primary, &keys),
        identity::shared(primary, standby),
        async { Ok(!record.checkpoint.exists() && are_swapped(primary, standby, scope).await?) },
        Box::pin(survey.plan(scope)),
        Box::pin(claims.find(primary, &waiting_claims)),
    )?;
    let own_namespaces = guards.origins.own.keys().map(|key| Bytes::from(key.clone()));
    let local_keys: HashSet<Bytes> = local_keys.into_iter().chain(own_namespaces).collect();
    let behind = checkpoint.as_ref().filter(|record| record.phase == Phase::Streaming);
    let behind = behind.map_or(0, |record| PrimaryRevision(source.revision) - record.revision);
    let mut carried = carried.clone();
    // The standby's claim may have been deleted while no session ran.
    carried.lost.extend(waiting_claims.difference(&own_claims).cloned());
    if behind >= PROBE_BACKLOG_MIN && carried.catch_up.changes(behind) < backlog_min {
        carried.catch_up = estimate_changes(primary, scope, source.revision, carried.catch_up).await;
    }
    let standby_keys =
        if carried.catch_up.changes(behind) >= backlog_min { Some(count(standby, scope).await?) } else { None };
    // A restored standby uses the numbers of its revisions again.
    let earlier = if history.standby.contradiction.is_none() { take(&mut carried.waiting) } else { Default::default() };
    let waiting =
        Box::pin(examined(standby, &keys, &guards.apply(scope), encryption, &carried.kinds, &earlier)).await?;
    let standby_revision = record.revision;
    let target = standby.identity().await?;
    let paused = record.paused_kinds.clone();
    Ok(Start {
        guards,
        skew: Skew { served: None, recorded: paused.clone(), paused },
        fence,
        last_write: record.last_write(),
        copied_revision: record.copied.as_ref().map_or(StandbyRevision::ZERO, |kv| StandbyRevision(kv.mod_revision)),
        commit_log,
        overwrites: Overwrites::default(),
        role: record.role_entry.map(|kv| kv.value),
        checkpoint: record.checkpoint.clone(),
        local_keys: local_keys.into_iter().collect(),
        filtered_owners,
        own_claims,
        edited_keys: edited_keys.into_iter().collect(),
        damaged: damaged.into_iter().collect(),
        finished: finished.into_iter().collect(),
        waiting,
        // Use the record's revision, so that late writes of an abandoned copy count as newer.
        standby_revision,
        standby_cluster: target.cluster_id,
        primary_cluster: source.cluster_id,
        same_identity,
        primary_revision: PrimaryRevision(source.revision),
        standby_keys,
        primary_is_empty,
        swapped,
        witness_recognized,
        history,
        primary_standby_links,
        diverged,
        previous_links,
        carried,
        force_copy,
        platform: PlatformObjects::default(),
        is_narrowed: checkpoint.as_ref().is_some_and(|checkpoint| scope.narrows(&checkpoint.scope)),
        is_upgrade: checkpoint.is_some_and(|checkpoint| scope.is_upgrade_of(&checkpoint.scope)),
        now,
    })
}

/// The reason why `run` would pause immediately, if any.
pub async fn refusal(pair: &Pair, scope: &Scope, encryption: &Encryption) -> Result<Option<SessionRefusal>, Error> {
    Ok(decide_start(&preview(pair, scope, encryption).await?, &scope.fingerprint()).err())
}

/// Reads the facts that a new leader would start with, without joining the election.
pub async fn preview(pair: &Pair, scope: &Scope, encryption: &Encryption) -> Result<Start, Error> {
    let sides = Sides { primary: &pair.primary, standby: &pair.standby };
    let no_leader = Fence { keys: pair.keys.clone(), leader_key: Bytes::new(), epoch: StandbyRevision::ZERO };
    let now = Now { ms: 0, unix_ms: now_ms() };
    gather(sides, (scope, encryption), no_leader, false, &CarryOver::default(), RESYNC_BACKLOG_MIN, now).await
}

/// Whether a cluster has no key below the synchronized prefixes. etcd counts every key of a requested range, so the
/// small range of namespaces is tried first.
async fn is_empty(etcd: &Etcd, scope: &Scope) -> Result<bool, Error> {
    Ok(!has_any(etcd, [&scope.ranges_below(content::NAMESPACES), scope.ranges()].concat()).await?)
}

/// Whether the standby seems to serve users, because the primary is new or has far fewer keys.
async fn are_swapped(primary: &Etcd, standby: &Etcd, scope: &Scope) -> Result<bool, Error> {
    if !has_keys_in_scope(standby, scope).await? {
        return Ok(false);
    }
    let (primary_keys, standby_keys) = tokio::try_join!(count(primary, scope), count(standby, scope))?;
    Ok(standby_keys > primary_keys + primary_keys / 2 + SWAPPED_MARGIN || !has_keys_in_scope(primary, scope).await?)
}

/// Whether a cluster has anything to synchronize. A new control plane has keys, but all of them are filtered.
async fn has_keys_in_scope(etcd: &Etcd, scope: &Scope) -> Result<bool, Error> {
    let kinds = Kinds::default();
    let keyring = Keyring::none();
    for prefix in scope.kubernetes_prefixes() {
        let found = read_sample(etcd, prefix, scope, SampleTarget::InScope).await?;
        let counts = |kv: &KeyValue| scope.decide_kv(kv) == Decision::InScope;
        if found.iter().any(|kv| counts(kv) && !content::is_filtered(scope, &kinds, &keyring, kv)) {
            return Ok(true);
        }
    }
    let is_plain =
        |range: &&KeyRange| !scope.kubernetes_prefixes().any(|prefix| range.start.starts_with(prefix.as_bytes()));
    has_any(etcd, scope.ranges().iter().filter(is_plain).cloned().collect()).await
}

/// Estimates the changes per revision from the newest revisions. Watching the whole backlog would cost the primary much
/// memory.
async fn estimate_changes(primary: &Etcd, scope: &Scope, head: Revision, known: CatchUp) -> CatchUp {
    let from = head - PROBE_REVISIONS + 1;
    let count = async {
        let mut watch = primary.watch(scope.covering_range(), from).await?;
        let mut changes: BTreeMap<Revision, u64> = BTreeMap::new();
        loop {
            match watch.next().await? {
                WatchMessage::Events { events, .. } => {
                    let revisions = events.iter().map(Event::revision).filter(|&revision| revision <= head);
                    revisions.for_each(|revision| *changes.entry(revision).or_default() += 1);
                    if events.last().is_some_and(|event| event.revision() >= head) {
                        break;
                    }
                }
                WatchMessage::Progress { revision } if revision < head => {}
                WatchMessage::Progress { .. } => break,
            }
        }
        // Ignore the largest revision, because an expiring lease deletes an untypical number of keys.
        Ok::<_, common_etcd::WatchError>(changes.values().sum::<u64>() - changes.values().max().copied().unwrap_or(0))
    };
    match timeout(PROBE_TIMEOUT, count).await {
        Ok(Ok(changes)) => known.with_sample(PROBE_REVISIONS - 1, changes),
        // Without a complete sample, keep the old estimate. The stream measures the backlog as it goes.
        Ok(Err(_)) | Err(_) => known,
    }
}

/// How many keys a cluster has below the synchronized prefixes.
async fn count(etcd: &Etcd, scope: &Scope) -> Result<u64, Error> {
    let mut keys = 0;
    for prefix in scope.ranges() {
        keys += etcd.count(prefix).await?.0.unsigned_abs();
    }
    Ok(keys)
}

/// Reads the primary's record of its own promotion.
pub async fn read_primary_promotion(primary: &Etcd, keys: &StateKeys) -> Result<Diverged, Error> {
    let snapshot = read_snapshot(primary, keys).await?;
    // An unreadable promotion counts as unrecorded, which pauses replication.
    let Some(promotion) = snapshot.promotion.known() else {
        // A reclaim makes a cluster the primary without a promotion.
        let unrecorded = snapshot.role() == Role::Primary && !snapshot.reclaim.exists();
        return Ok(Diverged { unrecorded, ..Diverged::default() });
    };
    // Prefer the primary in this link's checkpoint, because links can have different primaries.
    let link_primary = snapshot.checkpoint.known().map(|checkpoint| checkpoint.primary);
    Ok(Diverged {
        old_primary: Some(link_primary.unwrap_or(promotion.primary)),
        unrecorded: false,
        on_this_link: snapshot.checkpoint.exists(),
    })
}
