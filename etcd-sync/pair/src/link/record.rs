//! The state of a link in its standby, read at one revision.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_runtime::clock::now_ms;
use common_runtime::retry::{self, Retryable};
use etcd_sync_compat::roles::{StoredRoles, is_unmigrated, link_role_key};
use etcd_sync_compat::{approvals, records};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest};
use etcd_sync_core::link::band::BandMark;
use etcd_sync_core::link::commit_log::CommitLog;
use etcd_sync_core::link::finished::Finished;
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_core::link::history::HistoryRecord;
use etcd_sync_core::link::ledger::UNKNOWN_ORIGIN;
use etcd_sync_core::link::passive::is_passive;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::provenance::{LOCAL_KEYS_MAX, OriginBounds};
use etcd_sync_core::link::read_back::ReadBack;
use etcd_sync_core::link::role::Promotion;
use etcd_sync_core::link::state::{BadRecord, Checkpoint, Condition, PrimaryContact, StateKeys};
use etcd_sync_core::link::too_large::TooLarge;
use etcd_sync_core::scope::Scope;
pub use etcd_sync_reads::history::{read_recorded_keys, verify_witness};

use super::role::stored_roles;

/// Time limit and delay for retrying a read of the record after a compaction.
const COMPACTIONS_TIMEOUT: Duration = Duration::from_secs(10);
const COMPACTIONS_PAUSE: Duration = Duration::from_millis(10);

/// Entries of the ledger read at once.
const LEDGER_PAGE: i64 = 5_000;

/// Values in the first page. It is small, because one value can be 1.5 MiB.
const VALUES_PAGE: i64 = 32;

/// The state of a link, all of it as of one revision of the standby.
#[derive(Clone, Debug)]
pub struct Record {
    /// The standby's revision at which all fields were read.
    pub revision: Revision,
    /// The role key, whose `mod_revision` is that of the last role change. Before the migration, this is a link's key
    /// ([`super::role`]).
    pub role: Option<KeyValue>,
    /// The checkpoint, undecoded.
    pub checkpoint: Option<KeyValue>,
    /// The progress marker of a running copy.
    pub copied: Option<KeyValue>,
    /// Why replication is paused.
    pub condition: Option<Condition>,
    /// The revision at which a leader stored the pause, or 0.
    pub condition_revision: Revision,
    /// The last contact with the primary that a leader recorded.
    pub primary_contact: Option<PrimaryContact>,
    /// The last promotion, undecoded. It remains after the cluster becomes a standby again.
    pub promotion: Option<KeyValue>,
    /// The evidence that identifies both clusters' histories, undecoded.
    pub history: Option<KeyValue>,
    /// The pending approval request, undecoded.
    pub approval_request: Option<KeyValue>,
    /// The operator's approval, undecoded.
    pub approval: Option<KeyValue>,
    /// The marker of a restore that raised the revisions, undecoded.
    pub revision_bump_marker: Option<KeyValue>,
    /// The standby's revision up to which it was repaired while no session ran.
    pub repaired_revision: Option<Revision>,
    /// Whether the standby's API server can read what was copied; `None`: not known yet.
    pub read_back: Option<ReadBack>,
    pub paused_kinds: Paused,
    /// The monitor's last result, undecoded.
    pub verdict: Option<KeyValue>,
    /// The ID of the unfinished switchover, failover or rejoin.
    pub open_run: Option<KeyValue>,
    /// The leader and the candidates behind it, oldest first.
    pub candidates: Vec<Candidate>,
}

/// A replica in the leader election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub key: Bytes,
    /// The replica's name.
    pub holder: String,
    /// The epoch that the replica has as leader.
    pub epoch: Revision,
}

impl Record {
    pub async fn read(standby: &Etcd, keys: &StateKeys) -> Result<Record, Error> {
        // The read takes several requests at one revision, which a compaction can remove.
        let deadline = Instant::now() + COMPACTIONS_TIMEOUT;
        (|| Box::pin(Record::read_once(standby, keys)))
            .retry(retry::constant(COMPACTIONS_PAUSE))
            .when(|error| matches!(error, Error::Compacted { .. }) && Instant::now() < deadline)
            .await
    }

    async fn read_once(standby: &Etcd, keys: &StateKeys) -> Result<Record, Error> {
        let gets = [
            &keys.role,
            &keys.checkpoint,
            &keys.copied,
            &keys.condition,
            &keys.primary_contact,
            &keys.promotion,
            &keys.open_run,
        ];
        let reply = standby.get_all(gets.map(Bytes::clone)).await?;
        let range = KeyRange::prefix(&keys.leader_prefix);
        let leaders = ReadRange { range, limit: 0, keys_only: false, revision: reply.revision };
        let mut leaders = standby.read(leaders).await?.kvs;
        leaders.sort_by_key(|kv| kv.create_revision);
        let link_role_key = link_role_key(keys);
        // Read these separately, because the standby's `--max-txn-ops` may be low.
        let single = async |key: &Bytes| {
            let read = ReadRange::single(key.clone(), false, reply.revision);
            Ok::<_, Error>(standby.read(read).await?.kvs.into_iter().next())
        };
        let (history, approval_request, approval, band, repaired, read_back, paused_kinds, verdict, link_role) = tokio::try_join!(
            single(&keys.history),
            single(&keys.approval_request),
            single(&keys.approval),
            single(&keys.revision_bump_marker),
            single(&keys.repaired),
            single(&keys.read_back),
            single(&keys.paused_kinds),
            single(&keys.verdict),
            single(&link_role_key)
        )?;
        let candidates = leaders.into_iter().map(|kv| Candidate {
            holder: String::from_utf8_lossy(&kv.value).into_owned(),
            epoch: kv.create_revision,
            key: kv.key,
        });
        let mut found: HashMap<Bytes, KeyValue> =
            reply.gets.into_iter().flatten().map(|kv| (kv.key.clone(), kv)).collect();
        let mut take = |key: &Bytes| found.remove(key);
        let roles = match take(&keys.role) {
            Some(role) if !link_role.as_ref().is_some_and(is_unmigrated) => {
                StoredRoles { cluster_role: Some(role), cluster_promotion: take(&keys.promotion), links: Vec::new() }
            }
            _ => stored_roles(standby, reply.revision).await?,
        };
        let conflict = roles.conflict().map(|conflict| Condition {
            reason: PauseReason::RoleConflict,
            paused: conflict.to_string(),
            since_ms: now_ms(),
            holder: "etcd-sync".to_owned(),
        });
        let contact = take(&keys.primary_contact).or_else(|| roles.primary_contact(keys).cloned());
        let condition = take(&keys.condition);
        Ok(Record {
            revision: reply.revision,
            role: roles.role().cloned(),
            checkpoint: take(&keys.checkpoint),
            copied: take(&keys.copied),
            condition: conflict.or_else(|| records::condition(&condition.as_ref()?.value)),
            condition_revision: condition.map_or(0, |kv| kv.mod_revision),
            primary_contact: contact.and_then(|kv| serde_json::from_slice(&kv.value).ok()),
            promotion: roles.promotion().cloned(),
            history,
            approval_request,
            approval,
            revision_bump_marker: band,
            repaired_revision: repaired.and_then(|kv| std::str::from_utf8(&kv.value).ok()?.parse().ok()),
            read_back: read_back.and_then(|kv| serde_json::from_slice(&kv.value).ok()),
            verdict,
            paused_kinds: paused_kinds.and_then(|kv| serde_json::from_slice(&kv.value).ok()).unwrap_or_default(),
            open_run: take(&keys.open_run),
            candidates: candidates.collect(),
        })
    }

    pub fn checkpoint(&self) -> Result<Option<Checkpoint>, BadRecord> {
        self.checkpoint.as_ref().map(|kv| Checkpoint::decode(&kv.value)).transpose()
    }

    pub fn promotion(&self) -> Result<Option<Promotion>, BadRecord> {
        self.promotion.as_ref().map(|kv| Promotion::decode(&kv.value)).transpose()
    }

    pub fn history(&self) -> Result<Option<HistoryRecord>, BadRecord> {
        self.history.as_ref().map(|kv| HistoryRecord::decode(&kv.value)).transpose()
    }

    pub fn approval_request(&self) -> Result<Option<ApprovalRequest>, BadRecord> {
        self.approval_request.as_ref().map(|kv| approvals::decode_request(&kv.value)).transpose()
    }

    pub fn approval(&self) -> Result<Option<Approval>, BadRecord> {
        self.approval.as_ref().map(|kv| approvals::decode_approval(&kv.value)).transpose()
    }

    pub fn revision_bump_marker(&self) -> Result<Option<BandMark>, BadRecord> {
        self.revision_bump_marker.as_ref().map(|kv| BandMark::decode(&kv.value)).transpose()
    }

    /// The revisions that a new copy would use to distinguish replicated keys from local ones.
    pub fn origin_bounds(&self, checkpoint: Option<&Checkpoint>, scope: &Scope) -> OriginBounds {
        // After a change of scope, the ledger is incomplete for all earlier revisions.
        let same_scope = checkpoint.filter(|checkpoint| scope.matches(&checkpoint.scope));
        OriginBounds {
            base: checkpoint.map_or(self.revision, |checkpoint| checkpoint.base),
            seen: same_scope.map_or(0, |checkpoint| checkpoint.seen),
            last_write: self.last_write(),
            session_start: self.revision,
        }
    }

    /// The latest write of any synchronizer of the link; 0 when there was none.
    pub fn last_write(&self) -> Revision {
        let marks = [&self.checkpoint, &self.copied];
        marks.iter().filter_map(|mark| mark.as_ref().map(|kv| kv.mod_revision)).max().unwrap_or(0)
    }
}

/// Reads the checkpoint, and returns the scope as the link applies it. A checkpoint that cannot be decoded counts as
/// that of a new link.
pub async fn applied_scope(standby: &Etcd, keys: &StateKeys, scope: &Scope) -> Result<Scope, Error> {
    let (stored, _) = standby.get(&keys.checkpoint).await?;
    let checkpoint = stored.and_then(|stored| Checkpoint::decode(&stored.value).ok());
    Ok(scope.with_passive(is_passive(scope, checkpoint.as_ref())))
}

/// Reads the ledger of local keys. The result may exceed [`LOCAL_KEYS_MAX`] by up to one page.
pub async fn local_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
    entries(standby, &keys.local_prefix).await
}

/// Like [`local_keys`], without the keys of unknown origin.
pub async fn confirmed_local_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
    let confirmed = decoded_entries(standby, &keys.local_prefix, |entry| (entry != UNKNOWN_ORIGIN).then_some(()));
    Ok(confirmed.await?.into_keys().collect())
}

/// Synchronized keys that are recorded as changed by other clients of the standby.
pub async fn edited_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
    entries(standby, &keys.edited_prefix).await
}

/// Keys whose values are recorded as too large for the standby.
pub async fn too_large_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashMap<Bytes, TooLarge>, Error> {
    decoded_entries(standby, &keys.edited_prefix, TooLarge::decode).await
}

/// Keys that other clients have deleted or changed on the standby, and that are not repaired yet.
pub async fn damaged_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashMap<Bytes, Damage>, Error> {
    decoded_entries(standby, &keys.edited_prefix, Damage::decode).await
}

/// Jobs that the standby has finished and removed.
pub async fn finished_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashMap<Bytes, Finished>, Error> {
    decoded_entries(standby, &keys.edited_prefix, Finished::decode).await
}

/// The entries below `prefix` that `decode` accepts, by key.
async fn decoded_entries<T>(
    standby: &Etcd,
    prefix: &Bytes,
    decode: impl Fn(&[u8]) -> Option<T>,
) -> Result<HashMap<Bytes, T>, Error> {
    let mut found = HashMap::new();
    let range = KeyRange::prefix(prefix);
    let mut pages = standby.pages(ReadRange { range, limit: LEDGER_PAGE, keys_only: false, revision: 0 });
    while let Some(page) = pages.next().await? {
        let entries = page.kvs.iter().filter_map(|kv| Some((kv, decode(&kv.value)?)));
        found.extend(entries.map(|(kv, one)| (Bytes::copy_from_slice(&kv.key[prefix.len()..]), one)));
    }
    Ok(found)
}

pub(super) async fn entries(standby: &Etcd, prefix: &Bytes) -> Result<HashSet<Bytes>, Error> {
    let mut found = HashSet::new();
    let range = KeyRange::prefix(prefix);
    let mut pages = standby.pages(ReadRange { range, limit: LEDGER_PAGE, keys_only: true, revision: 0 });
    while found.len() <= LOCAL_KEYS_MAX
        && let Some(page) = pages.next().await?
    {
        // Copy the key, because a slice would keep the whole response in memory.
        found.extend(page.kvs.iter().map(|kv| Bytes::copy_from_slice(&kv.key[prefix.len()..])));
    }
    Ok(found)
}

/// Whether a synchronizer of this link wrote a revision of the standby; `None` if the revision is compacted.
pub async fn is_link_write(standby: &Etcd, keys: &StateKeys, revision: Revision) -> Result<Option<bool>, Error> {
    for mark in [&keys.checkpoint, &keys.copied] {
        match standby.read(ReadRange::single(mark.clone(), true, revision)).await {
            Ok(page) if page.kvs.iter().any(|kv| kv.mod_revision == revision) => return Ok(Some(true)),
            Ok(_) => {}
            Err(Error::Compacted { .. }) => return Ok(None),
            Err(error) => return Err(error),
        }
    }
    Ok(Some(false))
}

/// Reads the log of the standby's revisions that earlier copies wrote.
pub async fn commit_log(standby: &Etcd, keys: &StateKeys) -> Result<CommitLog, Error> {
    let mut log = CommitLog::default();
    let range = KeyRange::prefix(&keys.commit_log_prefix);
    let mut pages = standby.pages(ReadRange { range, limit: LEDGER_PAGE, keys_only: false, revision: 0 });
    while let Some(page) = pages.next().await? {
        page.kvs.iter().for_each(|entry| log.load(keys, entry));
    }
    Ok(log)
}

/// Keys whose values are saved on the standby.
pub async fn saved_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
    entries(standby, &keys.saved_prefix).await
}

/// The keys of the objects that wait for the promotion.
pub async fn waiting_keys(standby: &Etcd, keys: &StateKeys) -> Result<HashSet<Bytes>, Error> {
    entries(standby, &keys.waiting_prefix).await
}

/// The values that were saved before a deletion or overwrite, under their original keys.
pub async fn saved_values(standby: &Etcd, keys: &StateKeys) -> Result<Vec<KeyValue>, Error> {
    values(standby, &keys.saved_prefix).await
}

/// The values that wait for the promotion, under their live keys.
pub async fn waiting_values(standby: &Etcd, keys: &StateKeys) -> Result<Vec<KeyValue>, Error> {
    values(standby, &keys.waiting_prefix).await
}

pub(super) async fn values(standby: &Etcd, prefix: &Bytes) -> Result<Vec<KeyValue>, Error> {
    let mut found = Vec::new();
    let range = KeyRange::prefix(prefix);
    let mut pages = standby.pages(ReadRange { range, limit: VALUES_PAGE, keys_only: false, revision: 0 });
    while let Some(page) = pages.next().await? {
        found.extend(page.kvs.into_iter().map(|kv| KeyValue { key: kv.key.slice(prefix.len()..), ..kv }));
    }
    Ok(found)
}
