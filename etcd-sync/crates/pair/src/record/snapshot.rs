//! Reads the [`ClusterSnapshot`].

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_runtime::clock::now_ms;
use common_runtime::retry::{self, Retryable};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest};
use etcd_sync_core::link::band::BandMark;
use etcd_sync_core::link::default_namespace::DefaultObjects;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::history::HistoryRecord;
use etcd_sync_core::link::holds::HoldFaultRecord;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::paused::{Pause, Paused};
use etcd_sync_core::link::reclaim::{RECLAIM, Reclaim};
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::role::Promotion;
use etcd_sync_core::link::sighting::Sighting;
use etcd_sync_core::link::state::{BadRecord, Checkpoint, Condition, StateKeys};
use etcd_sync_core::link::stored_elsewhere::StoredElsewhere;
use etcd_sync_core::migrate::roles::{StoredRoles, is_unmigrated, link_role_key};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::snapshot::{Candidate, ClusterSnapshot};
use etcd_sync_model::verdict::CheckRecord;

use crate::cluster::read::get_existing;
use crate::migrate::stored_roles;

/// Time limit and delay for retrying a read after a compaction.
const COMPACTIONS_TIMEOUT: Duration = Duration::from_secs(10);
const COMPACTIONS_PAUSE: Duration = Duration::from_millis(10);

const INVALID: &str = "is not valid. Restart the synchronizer, which replaces it";

/// The reason why a fact is not known.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error(transparent)]
    Etcd(#[from] Error),
    #[error(transparent)]
    Unreadable(#[from] BadRecord),
}

/// Reads a cluster's role and its record of a link, at one revision.
pub async fn read_snapshot(etcd: &Etcd, keys: &StateKeys) -> Result<ClusterSnapshot, Error> {
    // The read takes several requests at one revision, which a compaction can remove.
    let deadline = Instant::now() + COMPACTIONS_TIMEOUT;
    (|| Box::pin(read_once(etcd, keys)))
        .retry(retry::constant(COMPACTIONS_PAUSE))
        .when(|error| matches!(error, Error::Compacted { .. }) && Instant::now() < deadline)
        .await
}

/// Reads the checkpoint alone, in one request.
pub async fn read_checkpoint(etcd: &Etcd, keys: &StateKeys) -> Result<Fact<Checkpoint>, Error> {
    let (entry, _) = etcd.get(&keys.checkpoint).await?;
    Ok(Checkpoint::read(entry.as_ref()))
}

/// Reads the checkpoint, and returns the scope as the link applies it.
pub async fn applied_scope(standby: &Etcd, keys: &StateKeys, scope: &Scope) -> Result<Scope, RecordError> {
    let checkpoint = read_checkpoint(standby, keys).await?.get()?;
    Ok(PodRules::current(scope, checkpoint.as_ref()).apply(scope))
}

async fn read_once(etcd: &Etcd, keys: &StateKeys) -> Result<ClusterSnapshot, Error> {
    let first = [
        &keys.role,
        &keys.checkpoint,
        &keys.copied,
        &keys.condition,
        &keys.primary_contact,
        &keys.promotion,
        &keys.open_run,
    ];
    let reply = etcd.get_all(first.map(Bytes::clone)).await?;
    let revision = reply.revision;
    let reclaim_key = Bytes::from_static(RECLAIM);
    let link_role_key = link_role_key(keys);
    // Read these in batches, because the cluster's `--max-txn-ops` may be low.
    let others = [
        &keys.history,
        &keys.approval_request,
        &keys.approval,
        &keys.revision_bump_marker,
        &keys.repaired,
        &keys.read_back,
        &keys.paused_kinds,
        &keys.verdict,
        &keys.rejoin,
        &keys.primary_sighting,
        &keys.primary_addresses,
        &keys.hold_fault,
        &keys.default_objects,
        &keys.stored_elsewhere,
        &reclaim_key,
        &link_role_key,
    ];
    let election = ReadRange { range: KeyRange::prefix(&keys.leader_prefix), limit: 0, keys_only: false, revision };
    let others = get_existing(etcd, others.map(Bytes::clone).into(), revision);
    let (others, election) = tokio::try_join!(others, etcd.read(election))?;
    let entries = reply.gets.into_iter().flatten().chain(others);
    let mut found: HashMap<Bytes, KeyValue> = entries.map(|kv| (kv.key.clone(), kv)).collect();
    let mut take = |key: &Bytes| found.remove(key);

    let has_link_role = take(&link_role_key).as_ref().is_some_and(is_unmigrated);
    let roles = match take(&keys.role) {
        Some(role) if !has_link_role => {
            StoredRoles { cluster_role: Some(role), cluster_promotion: take(&keys.promotion), links: Vec::new() }
        }
        _ => stored_roles(etcd, revision).await?,
    };
    let pause = |reason, paused| Condition { reason, paused, since_ms: now_ms(), holder: "etcd-sync".to_owned() };
    let conflict = roles.conflict().map(|conflict| pause(PauseReason::RoleConflict, conflict.to_string()));
    let decode_condition = |kv: &KeyValue| {
        Condition::decode(&kv.value)
            .unwrap_or_else(|_| pause(PauseReason::Unknown, format!("the reason in {} {INVALID}", printable(&kv.key))))
    };
    let contact = take(&keys.primary_contact);
    let condition = take(&keys.condition);
    Ok(ClusterSnapshot {
        revision: StandbyRevision(revision),
        role_entry: roles.role().cloned(),
        checkpoint: Checkpoint::read(take(&keys.checkpoint).as_ref()),
        promotion: Fact::decode(roles.promotion().cloned(), Promotion::decode),
        reclaim: Fact::decode(take(&reclaim_key), Reclaim::decode),
        rejoin: Fact::decode(take(&keys.rejoin), Rejoining::decode),
        verdict: Fact::decode(take(&keys.verdict), CheckRecord::decode),
        history: Fact::decode(take(&keys.history), HistoryRecord::decode),
        approval_request: Fact::decode(take(&keys.approval_request), ApprovalRequest::decode),
        approval: Fact::decode(take(&keys.approval), Approval::decode),
        revision_bump_marker: Fact::decode(take(&keys.revision_bump_marker), BandMark::decode),
        sighting: Fact::decode(take(&keys.primary_sighting), Sighting::decode),
        primary_addresses: Fact::decode(take(&keys.primary_addresses), PrimaryAddresses::decode),
        hold_fault: Fact::decode(take(&keys.hold_fault), HoldFaultRecord::decode),
        default_objects: Fact::decode(take(&keys.default_objects), DefaultObjects::decode),
        stored_elsewhere: Fact::decode(take(&keys.stored_elsewhere), StoredElsewhere::decode),
        copied: take(&keys.copied),
        condition: conflict.or_else(|| condition.as_ref().map(decode_condition)),
        condition_revision: condition.map_or(StandbyRevision::ZERO, |kv| StandbyRevision(kv.mod_revision)),
        primary_contact: (contact.as_ref().or(roles.primary_contact(keys)))
            .and_then(|kv| serde_json::from_slice(&kv.value).ok()),
        contact_revision: contact.map_or(StandbyRevision::ZERO, |kv| StandbyRevision(kv.mod_revision)),
        repaired_revision: take(&keys.repaired)
            .and_then(|kv| std::str::from_utf8(&kv.value).ok()?.parse().ok().map(StandbyRevision)),
        read_back: take(&keys.read_back).and_then(|kv| serde_json::from_slice(&kv.value).ok()),
        paused_kinds: take(&keys.paused_kinds).as_ref().map(decode_paused).unwrap_or_default(),
        open_run: take(&keys.open_run),
        candidates: candidates(election.kvs),
    })
}

/// An invalid list counts as a pause of unknown resources. A synchronizer finds no cause for that pause, and so resyncs.
fn decode_paused(kv: &KeyValue) -> Paused {
    serde_json::from_slice(&kv.value).unwrap_or_else(|_| {
        let pause = Pause::Unreadable { key: printable(&kv.key), problem: format!("this list {INVALID}") };
        Paused([("unknown resources".to_owned(), pause)].into())
    })
}

/// The replicas in the election, oldest first.
fn candidates(mut entries: Vec<KeyValue>) -> Vec<Candidate> {
    entries.sort_by_key(|kv| kv.create_revision);
    let candidate = |kv: KeyValue| Candidate {
        holder: String::from_utf8_lossy(&kv.value).into_owned(),
        epoch: StandbyRevision(kv.create_revision),
        key: kv.key,
    };
    entries.into_iter().map(candidate).collect()
}
