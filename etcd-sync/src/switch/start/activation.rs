//! Activates the waiting objects of a promoted cluster. An interrupted activation can safely
//! be repeated.

use std::collections::{HashMap, HashSet};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use common_etcd::{Error, WriteError};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::TxnReply;
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::state::ROLE_PRIMARY;
use etcd_sync_core::link::waiting::CLAIMS;
use etcd_sync_core::scope::content::Kinds;
use etcd_sync_model::recovery::activation::decider::{Candidate, Decider, Live};
use etcd_sync_model::recovery::activation::rounds::{Round, lanes, rounds};
use etcd_sync_model::recovery::activation::{AbsentOwners, ActivationDecision, Decided, activation_txn, save_replaced};
use etcd_sync_model::recovery::families::{GENERATION_DELAY, Item};
use etcd_sync_pair::cluster::lanes::write_lanes;
use etcd_sync_pair::cluster::read::{Scan, get_existing, get_objects};
use etcd_sync_pair::cluster::space::{SpaceBudget, growth_by};
use etcd_sync_pair::guards::GuardError;
use etcd_sync_pair::guards::holds::commit_each;
use etcd_sync_pair::record::ledgers::{filtered_owners, values};
use etcd_sync_pair::spool::Spool;
use etcd_sync_undo_log::Blob;
use tokio::time::sleep;

use super::PromotedPair;
use super::activated::Activated;
use super::backends::Backend;

/// Values in the first page. It is small, because one value can be 1.5 MiB.
const VALUES_PAGE: i64 = 32;
const KEYS_PAGE: i64 = 5_000;
/// The size of the values in one round.
const ROUND_BYTES_MAX: usize = 8 << 20;
/// The same in a cluster that is short of space, so that as many objects as possible become live.
const SMALL_ROUND_BYTES_MAX: usize = 2 << 20;
/// The number of objects whose live keys are cheap to read.
const FEW_OBJECTS: usize = 128;
/// The attempts in a row that may move no object.
const TRIES: usize = 5;

const NOT_ACTIVATED: &str = "cannot activate the waiting objects (none are lost; run the command again)";
const NOT_PRIMARY: &str = "this cluster is not the primary; waiting objects can be activated only after the promotion";

/// The `mod_revision` and the value of each waiting entry, by its live key.
type Entries = HashMap<Bytes, (Revision, Blob)>;

/// The state of one activation.
struct Activation<'a> {
    pair: &'a PromotedPair<'a>,
    decider: Decider<'a>,
    /// `None` if all objects fit into half of the free space.
    space: Option<SpaceBudget<'a>>,
    done: &'a mut Activated,
}

impl PromotedPair<'_> {
    /// Activates the waiting objects in [`rounds`]. Fails unless the cluster is a primary. The webhook configurations that
    /// could keep the `unserved` backends from starting stay waiting.
    pub(super) async fn activate_except(&self, unserved: &[Backend], done: &mut Activated) -> Result<()> {
        let ((items, entries, growth), decider) =
            tokio::try_join!(Box::pin(self.index(unserved)), Box::pin(self.decider()))?;
        let space = SpaceBudget::for_promotion(self.etcd);
        let has_room = space.estimate_unless_negligible(2 * growth).await.is_none_or(|estimate| estimate.fits());
        let rounds = rounds(&self.scope, &items, if has_room { ROUND_BYTES_MAX } else { SMALL_ROUND_BYTES_MAX });
        drop(items);
        let mut activation = Activation { pair: self, decider, space: (!has_room).then_some(space), done };
        let load = |key: Bytes| {
            let &(mod_revision, ref value) = &entries[&key];
            Ok(KeyValue {
                key,
                value: value.load().context(NOT_ACTIVATED)?,
                mod_revision,
                create_revision: 0,
                lease: 0,
            })
        };
        for Round { keys, needs_delay } in rounds {
            if needs_delay {
                sleep(GENERATION_DELAY).await;
            }
            let waiting = keys.into_iter().map(load).collect::<Result<Vec<_>>>()?;
            self.encryption.unwrap_keys(&waiting).await;
            Box::pin(activation.move_all(waiting)).await?;
        }
        Ok(())
    }

    /// Reads the objects to activate, and spools their values. Also returns the most that they add to the database.
    async fn index(&self, unserved: &[Backend]) -> Result<(Vec<Item>, Entries, u64)> {
        let is_held =
            |kv: &KeyValue| unserved.iter().any(|one| one.configuration == kv.key && one.webhook.may_refuse_backends());
        let mut pages = Scan::values(self.etcd, [KeyRange::prefix(&self.keys.waiting_prefix)], VALUES_PAGE);
        let mut items = Vec::new();
        let mut entries = Entries::new();
        let mut spool = Spool::default();
        let mut growth = 0;
        while let Some(page) = pages.next().await.context("cannot read the waiting objects")? {
            for kv in self.with_live_keys(page.kvs).await.iter().filter(|kv| !is_held(kv)) {
                let mut item = Item::new(&self.scope, &self.encryption.keyring, kv);
                // Copy the key, because a slice would keep the whole page in memory.
                item.key = Bytes::copy_from_slice(&kv.key);
                entries.insert(item.key.clone(), (kv.mod_revision, spool.keep(&kv.value)));
                items.push(item);
                growth += growth_by([kv]);
            }
        }
        Ok((items, entries, growth))
    }

    /// Reads the synchronizer's knowledge from the time when this cluster was the standby, and the objects that were
    /// omitted since the promotion.
    async fn decider(&self) -> Result<Decider<'_>> {
        let PromotedPair { etcd, encryption, keys, scope, has_settings } = self;
        let entries = scope.ranges_below(CLAIMS).into_iter();
        let entries = Vec::from_iter(entries.map(|range| KeyRange::prefix(&keys.local_entry(&range.start))));
        let omitted_prefix = AbsentOwners::saved_prefix(keys);
        let (local_claims, filtered, mut omitted, (role, _), (paused, _)) = tokio::try_join!(
            Scan::keys(etcd, entries, KEYS_PAGE).filter_map(|entry| keys.local_key(&entry.key)),
            filtered_owners(etcd, keys),
            values(etcd, &omitted_prefix),
            etcd.get(&keys.role),
            etcd.get(&keys.paused_kinds),
        )
        .context("cannot read the pair's record")?;
        let promoted_at = role.map(|role| role.mod_revision);
        omitted.retain(|kv| kv.mod_revision > promoted_at.unwrap_or(0));
        encryption.unwrap_keys(&omitted).await;
        let mut kinds = Kinds::default();
        kinds.filtered_owners = filtered;
        Ok(Decider {
            scope,
            keyring: &encryption.keyring,
            has_settings: *has_settings,
            promoted_at,
            local_claims,
            kinds,
            paused: paused.and_then(|kv| serde_json::from_slice(&kv.value).ok()).unwrap_or_default(),
            absent: AbsentOwners::new(&encryption.keyring, &omitted),
        })
    }

    /// Reads those of the objects with these live keys that still wait.
    async fn read_waiting(&self, keys: &[Bytes]) -> Result<Vec<KeyValue>> {
        let entries = keys.iter().map(|key| self.keys.waiting_entry(key)).collect();
        let found = get_existing(self.etcd, entries, 0).await.context("cannot read the waiting objects")?;
        Ok(self.with_live_keys(found).await)
    }
}

impl Activation<'_> {
    async fn move_all(&mut self, mut waiting: Vec<KeyValue>) -> Result<()> {
        if waiting.len() > FEW_OBJECTS && self.space.is_none() {
            waiting = self.move_to_free_keys(waiting).await?;
        }
        let mut tries = 0;
        while !waiting.is_empty() {
            if tries == TRIES {
                bail!("the waiting objects keep changing during activation; run the command again");
            }
            let before = waiting.len();
            let moved = self.prepare(waiting).await?;
            waiting = self.write(&moved).await?;
            tries = if waiting.len() < before { 0 } else { tries + 1 };
        }
        Ok(())
    }

    /// Assumes that the live keys are free instead of reading them, because the transactions compare that anyway. A taken
    /// key fails its lane, and with it the dependents. Returns the objects that still wait.
    async fn move_to_free_keys(&mut self, waiting: Vec<KeyValue>) -> Result<Vec<KeyValue>> {
        let candidates = Vec::from_iter(waiting.iter().map(|kv| self.decider.candidate(kv.clone())));
        let live = self.read_live(candidates.iter().flat_map(Candidate::related_keys).cloned().collect()).await?;
        let absent = self.decider.absent.clone();
        let decided = self.decider.decide_all(candidates, &live);
        if decided.iter().all(|one| one.decision == ActivationDecision::Activate) {
            return self.write(&decided).await;
        }
        // No transaction checks the assumption behind any other decision.
        self.decider.absent = absent;
        Ok(waiting)
    }

    async fn read_live(&self, keys: Vec<Bytes>) -> Result<Live> {
        let found = get_objects(self.pair.etcd, self.pair.encryption, keys).await;
        Ok(found.context("cannot read the live objects")?.into_iter().map(|kv| (kv.key.clone(), kv)).collect())
    }

    /// Decides, checks the space, and saves the live objects that will be replaced. Returns the objects that stop waiting.
    async fn prepare(&mut self, waiting: Vec<KeyValue>) -> Result<Vec<Decided>> {
        let PromotedPair { etcd, keys, .. } = self.pair;
        let mut candidates = Vec::from_iter(waiting.into_iter().map(|kv| self.decider.candidate(kv)));
        let live = self.read_live(candidates.iter().flat_map(Candidate::keys).cloned().collect()).await?;
        // Another activation may have moved an object since its entry was read.
        let taken =
            Vec::from_iter(candidates.iter().map(|one| &one.kv.key).filter(|key| live.contains_key(*key)).cloned());
        let left: HashSet<Bytes> = self.pair.read_waiting(&taken).await?.into_iter().map(|kv| kv.key).collect();
        candidates.retain(|one| !live.contains_key(&one.kv.key) || left.contains(&one.kv.key));
        let decided = self.decider.decide_all(candidates, &live);
        let (kept, moved): (Vec<_>, Vec<_>) =
            decided.into_iter().partition(|one| matches!(one.decision, ActivationDecision::KeepWaiting(_)));
        self.count(&kept);
        if let Some(space) = &self.space {
            space.admit(growth_by(moved.iter().map(|one| &one.kv))).await.context(NOT_ACTIVATED)?;
        }
        match commit_each(etcd, &[is_primary(keys)], save_replaced(keys, &moved, &live)).await {
            Ok(true) => Ok(moved),
            // The role is the only condition of these writes.
            Ok(false) | Err(GuardError::Fenced) => bail!(NOT_PRIMARY),
            Err(error) => Err(error).context(NOT_ACTIVATED),
        }
    }

    /// Returns the current values of the objects that still wait.
    async fn write(&mut self, moved: &[Decided]) -> Result<Vec<KeyValue>> {
        let pair = self.pair;
        let mut unconfirmed = Vec::new();
        let mut unanswered = Vec::new();
        for (some, outcome) in write_lanes(pair.etcd, lanes(moved), |some| activation_txn(&pair.keys, some)).await {
            if matches!(outcome, Some(Err(WriteError::Unknown(_)))) {
                unanswered.push(some);
            }
            if outcome.map_or(Ok(false), is_committed)? {
                self.count(some);
            } else {
                unconfirmed.extend(some.iter().map(|one| one.kv.key.clone()));
            }
        }
        let left = pair.read_waiting(&unconfirmed).await?;
        // If a reply was lost, the entries show whether the transaction was applied.
        let left_keys: HashSet<&[u8]> = left.iter().map(|kv| &kv.key[..]).collect();
        for some in unanswered {
            if !some.iter().any(|one| left_keys.contains(&one.kv.key[..])) {
                self.count(some);
            }
        }
        Ok(left)
    }

    fn count(&mut self, some: &[Decided]) {
        some.iter().for_each(|one| self.done.count(&one.kv, one.decision));
    }
}

/// Returns `false` if a compare failed or the outcome is unknown.
fn is_committed(outcome: Result<TxnReply, WriteError>) -> Result<bool> {
    let reply = match outcome {
        Ok(reply) => reply,
        // A retry cannot help if etcd is out of space.
        Err(WriteError::Unknown(error)) if error.is_transient() && !matches!(error, Error::NoSpace { .. }) => {
            return Ok(false);
        }
        Err(failure) => return Err(failure).context(NOT_ACTIVATED),
    };
    let role = reply.gets.first().and_then(Option::as_ref).map(|kv| &kv.value[..]);
    if !reply.succeeded && role != Some(ROLE_PRIMARY) {
        bail!(NOT_PRIMARY);
    }
    Ok(reply.succeeded)
}
