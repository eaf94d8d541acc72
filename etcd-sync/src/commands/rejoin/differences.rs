//! Compares both clusters key by key, to count and save the values that the old primary would lose.

use std::collections::HashSet;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_etcd::Error;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision, successor};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::provenance::LOCAL_KEYS_MAX;
use etcd_sync_core::link::rejoining::role_unchanged;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::waiting::{CLAIMS, VOLUMES, bound_claim, value_waits};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::content::{self, CRDS, Kinds};
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_core::walk::{Chunk, Joined, Walk, WalkOptions, join};
use etcd_sync_model::saved::{Location, SavedBy};
use etcd_sync_pair::cluster::space::growth_by;
use etcd_sync_pair::cluster::workload_clusters;
use etcd_sync_pair::dependents::{Dependents, Removal};
use etcd_sync_pair::record::ledgers::{filtered_owners, local_keys, waiting_values};
use futures_util::TryStreamExt;

use super::context::Rejoin;
use super::late_writes::WriteRecorder;
use super::plan::{Divergence, KeyClass, Origin, Pair, RejoinPlan, ReplicatedKeys, classify_key, may_be_superseded};
use super::space::Growth;
use super::state::RejoinState;
use crate::saved::backup::Backup;

/// Keys read from the new primary at once, without values.
const KEYS_PAGE: i64 = 5_000;

/// The result of saving values.
#[derive(Debug)]
pub struct SaveResult {
    /// The old primary's revision before the first page was read. The watch covers later writes.
    pub from: StandbyRevision,
    /// The file; `None` when there was nothing to save.
    pub file: Option<String>,
    /// The number of saved values.
    pub keys: u64,
    /// The keys that the old primary keeps. They are added to the ledger of local keys.
    pub kept_local_keys: Vec<Bytes>,
    /// Saves the writes after the revision `from`.
    pub recorder: WriteRecorder,
}

pub struct ClassifiedKey {
    pub class: KeyClass,
    pub key: Bytes,
    revision: Revision,
    /// The old primary's value.
    pub old: Option<KeyValue>,
    /// The revision that wrote the new primary's value, if it has one.
    pub new_revision: Option<PrimaryRevision>,
    /// The old primary's value is superseded, and is not saved. Only set if the values are saved in etcd.
    pub is_superseded: bool,
    /// The most that the database grows by the copy of this key.
    copy_growth: u64,
    /// The new primary's value will wait, so the old primary's object disappears.
    is_hidden: bool,
}

impl ClassifiedKey {
    /// A value that only the old primary has, and that the comparison does not find.
    fn only_old(class: KeyClass, kv: KeyValue) -> ClassifiedKey {
        ClassifiedKey {
            class,
            key: kv.key.clone(),
            revision: kv.mod_revision,
            old: Some(kv),
            new_revision: None,
            is_superseded: false,
            copy_growth: 0,
            is_hidden: false,
        }
    }

    /// Adds the key if the old primary's object disappears, or may do so.
    fn add_to(&self, removal: &mut Removal) {
        let key = || Bytes::copy_from_slice(&self.key);
        if self.is_hidden || (self.class.is_lost() && !self.class.is_copied()) {
            removal.removed.insert(key());
        } else if self.class.is_lost() {
            removal.replaced.insert(key());
        }
    }

    /// The old primary's value, if it must be saved.
    pub fn value_to_save(&self) -> Option<&KeyValue> {
        self.old.as_ref().filter(|_| self.class.is_lost() && !self.is_superseded)
    }

    pub fn growth(&self) -> Growth {
        Growth { saved: growth_by(self.value_to_save()), written: self.copy_growth }
    }
}

/// The input for classifying keys.
struct Classifier {
    /// The scope as the copy will apply it.
    scope: Scope,
    divergence: Divergence,
    old_kinds: Kinds,
    new_kinds: Kinds,
    /// The new primary's own keys from the time it was the standby.
    local: HashSet<Bytes>,
    /// Superseded values are dropped, because etcd would keep offering them. A file gets every value.
    drops_superseded: bool,
    replicated: Option<ReplicatedKeys>,
}

impl Classifier {
    /// Whether the old primary's object is a bound claim that one of the clusters made for itself, or the volume of such a
    /// claim. Each cluster has its own replica of the data then. `is_listed` says that the object is a local one.
    fn has_own_data(&self, keyring: &Keyring, old: &KeyValue, new: Option<&KeyValue>, is_listed: bool) -> bool {
        let relative = self.scope.split(&old.key).map_or(&[][..], |(_, relative)| relative);
        let is_storage = [CLAIMS, VOLUMES].iter().any(|directory| relative.starts_with(directory.as_bytes()));
        let Some(header) = is_storage.then(|| content::header(keyring, old)).flatten() else { return false };
        let is_same = new.and_then(|new| content::header(keyring, new)).is_some_and(|new| new.uid == header.uid);
        let claim = bound_claim(&self.scope, &old.key, &header);
        !is_same && claim.is_some_and(|claim| is_listed || self.local.contains(&claim))
    }
}

impl Rejoin<'_> {
    /// Computes the plan, and the space that it needs. Writes nothing.
    pub async fn plan(&self, state: &RejoinState, divergence: Divergence) -> Result<(RejoinPlan, Growth)> {
        let mut plan = self.empty_plan(state, divergence).await?;
        let mut growth = Growth::default();
        self.compare(state, divergence, async |classified| {
            let origins = self.origins(&classified, divergence).await?;
            for (ClassifiedKey { class: found, key, revision, .. }, origin) in classified.iter().zip(origins) {
                plan.add(key, *found, *revision, origin);
            }
            plan.superseded += classified.iter().filter(|one| one.is_superseded).count() as u64;
            classified.iter().for_each(|key| growth.add(key.growth()));
            Ok(())
        })
        .await?;
        Ok((plan, growth))
    }

    pub async fn empty_plan(&self, state: &RejoinState, divergence: Divergence) -> Result<RejoinPlan> {
        let Some(promotion) = state.promotion.clone() else { bail!("the record of the promotion is missing") };
        let mut plan = RejoinPlan::new(&self.config.link, state.clusters, divergence, promotion);
        plan.compared_revision = StandbyRevision(self.pair.standby.identity().await?.revision);
        plan.now_ms = now_ms();
        plan.endpoints = [&self.config.standby, &self.config.primary].map(|cluster| cluster.endpoints().join(", "));
        plan.names = [self.config.names().standby, self.config.names().primary];
        plan.has_handed_over =
            matches!(state.old.role(), Role::Demoted { .. } | Role::Standby) || self.options.loser.is_some();
        Ok(plan)
    }

    /// Classifies the keys of both clusters, page by page. Writes nothing.
    pub async fn compare(
        &self,
        state: &RejoinState,
        divergence: Divergence,
        each: impl AsyncFnMut(Vec<ClassifiedKey>) -> Result<()>,
    ) -> Result<()> {
        let classifier = self.load_classifier(state, divergence).await.context("the clusters cannot be compared")?;
        self.walk(state, &classifier, each).await.context("the clusters cannot be compared")
    }

    /// Saves the current values that the old primary will lose. `to_save` is their number in the plan. `observe` is
    /// called for every key of both clusters.
    pub async fn save(
        &self,
        state: &RejoinState,
        divergence: Divergence,
        backup: &Backup,
        to_save: u64,
        mut observe: impl FnMut(&ClassifiedKey),
    ) -> Result<SaveResult> {
        let classifier = self.load_classifier(state, divergence).await?;
        let identity = self.pair.standby.identity().await?;
        let from = identity.revision;
        let mut file = backup.begin(state.clusters[0], from, to_save)?;
        // Start the watch before the first page, so that no later write is missed.
        let recorder = self.record_writes(backup, state.clusters[0], StandbyRevision(from + 1));
        let mut kept_local_keys = Vec::new();
        let walked = self.walk(state, &classifier, async |classified| {
            classified.iter().for_each(&mut observe);
            let origins = self.origins(&classified, divergence).await?;
            for (one, origin) in classified.iter().zip(origins) {
                if let Some(kv) = one.value_to_save() {
                    let reason = match self.file_kind() {
                        SavedBy::Rejoin => one.class.reason_to_save(origin, &divergence),
                        _ if one.class == KeyClass::Dependent => Reason::Dependent,
                        other => other.reason(),
                    };
                    file.add(kv, reason)?;
                } else if one.class == KeyClass::KeptLocal && !one.is_superseded {
                    kept_local_keys.push(Bytes::copy_from_slice(&one.key));
                }
            }
            if kept_local_keys.len() > LOCAL_KEYS_MAX {
                let target = self.display_names().target;
                bail!("more than {LOCAL_KEYS_MAX} keys on the {target} are filtered by content. Narrow the scope");
            }
            Ok(())
        });
        walked.await.context("the keys cannot be saved, so nothing was changed")?;
        let keys = file.keys();
        let role = role_unchanged(&self.pair.keys, state.old.role_entry.as_ref());
        let file = backup.finish(file, &self.pair, &role).await?.map(|location| location.name().to_owned());
        Ok(SaveResult { from: StandbyRevision(from), file, keys, kept_local_keys, recorder })
    }

    async fn load_classifier(&self, state: &RejoinState, divergence: Divergence) -> Result<Classifier> {
        let before_rejoin = self.pair.reversed();
        let read_platform = |pair| workload_clusters::read_pair(pair, &self.config.scope, &self.encryption);
        let mut old_kinds = Kinds::with_platform(read_platform(&before_rejoin).await?);
        let mut new_kinds = Kinds::with_platform(read_platform(&self.pair).await?);
        // Each cluster has recorded the other's filtered owners, if it has been its standby.
        let Rejoin { pair, .. } = self;
        (old_kinds.filtered_owners, new_kinds.filtered_owners) =
            tokio::try_join!(filtered_owners(&pair.primary, &pair.keys), filtered_owners(&pair.standby, &pair.keys))?;
        self.pages(&self.config.scope.ranges_below(CRDS), async |chunk| {
            let load_crd_kinds = |kvs: &[KeyValue], kinds: &mut Kinds| {
                let open = kvs.iter().filter_map(|kv| self.encryption.keyring.decrypt(&kv.key, &kv.value).ok());
                open.for_each(|plain| kinds.learn(&plain));
            };
            load_crd_kinds(&chunk.lead, &mut old_kinds);
            load_crd_kinds(&chunk.follow, &mut new_kinds);
            Ok(())
        })
        .await?;
        let drops_superseded = divergence.is_known() && self.backup(None).location() == Location::Etcd;
        Ok(Classifier {
            scope: state.rules.apply(&self.config.scope),
            divergence,
            drops_superseded,
            replicated: if drops_superseded { self.replicated_keys(state).await? } else { None },
            old_kinds,
            new_kinds,
            local: local_keys(&self.pair.primary, &self.pair.keys).await?,
        })
    }

    /// Passes the classified keys of both clusters to `each`, page by page.
    async fn walk(
        &self,
        state: &RejoinState,
        classifier: &Classifier,
        mut each: impl AsyncFnMut(Vec<ClassifiedKey>) -> Result<()>,
    ) -> Result<()> {
        let scope = &self.config.scope;
        let mut removal = Removal::default();
        self.pages(scope.ranges(), async |mut chunk| {
            chunk.lead.retain(|kv| scope.decide_kv(kv) == Decision::InScope);
            chunk.follow.retain(|kv| scope.decide_kv(kv) == Decision::InScope);
            let classified = join(chunk).map(|joined| {
                let (old, new) = match joined {
                    Joined::Both(old, new) => (Some(old), Some(new)),
                    Joined::Lead(old) => (Some(old), None),
                    Joined::Follow(new) => (None, Some(new)),
                };
                self.classify(state, classifier, old, new)
            });
            let mut page: Vec<ClassifiedKey> = classified.collect();
            self.prove_superseded(&mut page, classifier.divergence, classifier.replicated.as_ref()).await?;
            page.iter().for_each(|one| one.add_to(&mut removal));
            each(page).await
        })
        .await?;
        // Add the objects that were never activated while this cluster was the primary.
        let mut never_activated = Vec::new();
        let waiting = waiting_values(&self.pair.standby, &self.pair.keys).await?;
        let keys: Vec<Bytes> = waiting.iter().map(|kv| kv.key.clone()).collect();
        let mut found = self.pair.primary.get_many(keys, 0);
        for kv in waiting {
            if found.try_next().await?.flatten().is_none_or(|new| new.value != kv.value) {
                never_activated.push(ClassifiedKey::only_old(KeyClass::NeverActivated, kv));
            }
        }
        each(never_activated).await?;
        let search = Dependents { pair: &self.pair, scope, encryption: &self.encryption };
        let dependents = search.without_copy(&removal).await?.into_iter();
        each(dependents.map(|kv| ClassifiedKey::only_old(KeyClass::Dependent, kv)).collect()).await
    }

    fn classify(
        &self,
        state: &RejoinState,
        classifier: &Classifier,
        old: Option<KeyValue>,
        new: Option<KeyValue>,
    ) -> ClassifiedKey {
        let keyring = &self.encryption.keyring;
        let filtered = |kv: &Option<KeyValue>, kinds: &Kinds| {
            kv.as_ref().is_some_and(|kv| content::is_filtered(&self.config.scope, kinds, keyring, kv))
        };
        let is_listed = old.as_ref().zip(state.local.as_ref()).is_some_and(|(kv, local)| local.contains(kv));
        let has_own_data =
            old.as_ref().is_some_and(|old| classifier.has_own_data(keyring, old, new.as_ref(), is_listed));
        let is_local = is_listed || has_own_data || filtered(&old, &classifier.old_kinds);
        let waits = has_own_data || new.as_ref().is_some_and(|kv| value_waits(&classifier.scope, keyring, kv));
        let is_hidden = waits && old.is_some() && !is_local;
        let pair = Pair {
            old: old.as_ref(),
            // Ignore a value that is deferred until promotion, because it does not replace a local object.
            new: new.as_ref().filter(|_| !(is_local && waits)),
            old_filtered: is_local,
            new_filtered: filtered(&new, &classifier.new_kinds),
            new_is_local: new.as_ref().is_some_and(|kv| {
                let created = kv.create_revision;
                // A key that existed before the link began (`base`) was not written by a synchronizer, so it is local.
                let predates_link =
                    state.new_checkpoint.as_ref().is_some_and(|record| StandbyRevision(created) <= record.base);
                classifier.local.contains(&kv.key) || predates_link || created > state.new_last_write
            }),
        };
        let found = classify_key(pair, &classifier.divergence);
        let (key, revision) =
            old.as_ref().or(new.as_ref()).map_or_else(Default::default, |kv| (kv.key.clone(), kv.mod_revision));
        let new_revision = new.as_ref().map(|kv| kv.mod_revision);
        let is_superseded = classifier.drops_superseded
            && !pair.old_filtered
            && may_be_superseded(found, new_revision.map(PrimaryRevision), &classifier.divergence);
        ClassifiedKey {
            class: found,
            key,
            revision,
            old,
            new_revision: new_revision.map(PrimaryRevision),
            is_superseded,
            copy_growth: growth_by(new.as_ref().filter(|_| found.is_copied())),
            is_hidden,
        }
    }

    /// Reads both clusters in lockstep at their latest revisions. The old primary is the lead side of each chunk.
    async fn pages(&self, ranges: &[KeyRange], mut each: impl AsyncFnMut(Chunk) -> Result<()>) -> Result<()> {
        let mut walk = Walk::new(ranges, WalkOptions { prefetch: true, ..WalkOptions::new(Side::Standby) });
        let mut chunks = self.pair.chunks(&mut walk);
        while let Some(chunk) = chunks.next().await? {
            self.encryption.unwrap_keys(&chunk.lead).await;
            self.encryption.unwrap_keys(&chunk.follow).await;
            each(chunk).await?;
        }
        Ok(())
    }

    /// Determines why only the old primary has a key, by reading the new primary at the revision of its promotion.
    async fn origins(&self, classified: &[ClassifiedKey], divergence: Divergence) -> Result<Vec<Origin>> {
        let only_old = || classified.iter().filter(|one| one.class == KeyClass::OnlyOld).map(|one| &one.key);
        // The keys that the new primary had at its promotion; `None` if that revision is compacted.
        let mut keys_at_promotion = Some(HashSet::new());
        if let Some((first, last)) = only_old().min().zip(only_old().max()) {
            let wanted: HashSet<&Bytes> = only_old().collect();
            let range = KeyRange { start: first.clone(), end: successor(last) };
            let request = ReadRange { range, limit: KEYS_PAGE, keys_only: true, revision: divergence.promoted.get() };
            let mut pages = self.pair.primary.pages(request);
            while let Some(keys) = &mut keys_at_promotion {
                match pages.next().await {
                    Ok(Some(page)) => keys.extend(page.kvs.iter().filter_map(|kv| wanted.get(&kv.key).copied())),
                    Ok(None) => break,
                    Err(Error::Compacted { .. }) => keys_at_promotion = None,
                    Err(error) => return Err(error.into()),
                }
            }
        }
        let origin = |one: &ClassifiedKey| match (one.class, &keys_at_promotion) {
            (KeyClass::OnlyOld, Some(keys_at_promotion)) if keys_at_promotion.contains(&one.key) => {
                Origin::DeletedThere
            }
            (KeyClass::OnlyOld, Some(_)) => Origin::Missed,
            (KeyClass::NeverActivated, _) => Origin::Waited,
            _ => Origin::Unknown,
        };
        Ok(classified.iter().map(origin).collect())
    }
}
