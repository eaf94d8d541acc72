//! Finds and saves the standby's own values that a session will replace, and the dependents that go with them.

use std::collections::{BTreeSet, HashSet};

use crate::saved::write::SaveError;
use bytes::Bytes;
use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::approval::{Losses, Topic};
use etcd_sync_core::link::provenance::{Origin, OriginBounds};
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::link::waiting::{belongs_to_deferred, waits};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_session::{SessionRefusal, Start, StartMode, directory_of};
use tracing::info;

use crate::cluster::read::{Scan, get_existing, get_objects};
use crate::dependents::Dependents;
use crate::pair::Pair;
use crate::saved::write::{SYNCHRONIZER, save_all};

const KEYS_PAGE: i64 = 5_000;

/// The values that are in memory at once.
const VALUES_AT_ONCE: usize = 256;

/// The standby's own objects that a session will remove.
#[derive(Debug, Default)]
pub struct Replacements {
    /// The keys whose values the primary's replace.
    keys: BTreeSet<Bytes>,
    /// The keys of replaced objects that need no saving, because the standby's controllers made them for copies.
    duplicates: Vec<Bytes>,
    /// The pause that is needed first, if there is one.
    pub refusal: Option<SessionRefusal>,
    /// The objects under the names of waiting ones, which a resuming session does not delete itself.
    displacing: Vec<KeyValue>,
    dependents: Vec<Bytes>,
}

/// The search for one start of a session.
#[derive(Clone, Copy)]
pub struct ReplacementSearch<'a> {
    pub pair: &'a Pair,
    /// The scope as the session applies it.
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
    pub start: &'a Start,
    /// Search the whole scope, even if the session resumes and has reported no collision.
    pub is_full: bool,
}

impl ReplacementSearch<'_> {
    /// Reads the primary only for keys that the standby may have made itself.
    pub async fn run(self, mode: &StartMode) -> Result<Replacements, Error> {
        let mut found = Replacements::default();
        let is_copy = matches!(mode, StartMode::Copy { .. });
        let mut kinds = Kinds::with_platform(self.start.platform.clone());
        let local: HashSet<&Bytes> = self.start.local_keys.iter().collect();
        let (StartMode::Resume(checkpoint) | StartMode::Copy { begin: checkpoint, .. }) = mode;
        let Start { last_write, standby_revision: session_start, .. } = *self.start;
        let bounds = OriginBounds { base: checkpoint.base, seen: checkpoint.seen, last_write, session_start };
        let origin = |kv: &KeyValue| bounds.origin(local.contains(&kv.key), kv);
        // The ledger does not cover the objects that have just entered the scope.
        let is_new_scope = checkpoint.phase == Phase::Resync && checkpoint.seen == StandbyRevision::ZERO;
        if !is_new_scope {
            kinds.filtered_owners = self.start.filtered_owners.clone();
        }
        let may_be_own = |kv: &KeyValue| {
            let is_listed = origin(kv) == Origin::Local || self.start.carried.collisions.contains(&kv.key);
            let is_unlisted = is_new_scope || StandbyRevision(kv.create_revision) <= checkpoint.base;
            (is_listed || is_unlisted && self.scope.object_key(&kv.key).is_some())
                && self.scope.decide_kv(kv) == Decision::InScope
        };
        let mut pages = Scan::keys(&self.pair.standby, self.ranges(is_copy), KEYS_PAGE);
        while let Some(page) = pages.next().await? {
            let keys: Vec<Bytes> = page.kvs.into_iter().filter(may_be_own).map(|kv| kv.key).collect();
            for keys in keys.chunks(VALUES_AT_ONCE) {
                let of_primary = get_objects(&self.pair.primary, self.encryption, keys.to_vec()).await?;
                let original = |key: &Bytes| of_primary.iter().find(|kv| kv.key == key);
                // The primary may have deleted the object again since the change that collides.
                let collides = |key: &Bytes| self.start.carried.collisions.contains(key);
                let shared = keys.iter().filter(|key| original(key).is_some() || collides(key));
                let of_standby = get_objects(&self.pair.standby, self.encryption, shared.cloned().collect()).await?;
                for own in of_standby {
                    let is_local = origin(&own) == Origin::Local;
                    if self.start.own_claims.contains(&own.key)
                        || original(&own.key)
                            .is_some_and(|original| !self.replaces(&mut kinds, original, &own, is_local))
                    {
                        continue;
                    }
                    if checkpoint.phase != Phase::FirstSync && self.is_duplicate(&own) {
                        found.duplicates.push(Bytes::copy_from_slice(&own.key));
                        continue;
                    }
                    found.keys.insert(Bytes::copy_from_slice(&own.key));
                    if !is_copy && self.scope.is_removable(&own.key) {
                        found.displacing.push(own);
                    }
                }
            }
        }
        self.add_dependents(&mut found).await?;
        Ok(found)
    }

    /// The ranges that can have such objects. A resuming session reports each collision, so that it needs no full search.
    fn ranges(self, is_copy: bool) -> Vec<KeyRange> {
        let ReplacementSearch { scope, start, .. } = self;
        if is_copy || self.is_full || !start.carried.collisions.is_empty() {
            return scope.scanned_ranges();
        }
        let removable = start.waiting.keys().filter(|key| scope.is_removable(key));
        let directories: BTreeSet<&[u8]> = removable.filter_map(|key| directory_of(scope, key)).collect();
        directories.into_iter().map(KeyRange::prefix).collect()
    }

    /// Whether one of Kubernetes' controllers has made the object by itself, as it does for a copied owner.
    fn is_duplicate(self, own: &KeyValue) -> bool {
        let plain = self.encryption.keyring.decrypt(&own.key, &own.value);
        !self.scope.is_removable(&own.key) && plain.is_ok_and(|plain| content::is_made_by_kubernetes(&plain))
    }

    /// Whether the primary's value takes the place of another object. Values without a UID count only if the key is local.
    fn replaces(self, kinds: &mut Kinds, original: &KeyValue, own: &KeyValue, is_local: bool) -> bool {
        let ReplacementSearch { scope, encryption, start, .. } = self;
        let key = &original.key;
        if original.value == own.value
            || scope.decide_kv(original) != Decision::InScope
            || content::learn_if_filtered(scope, kinds, &encryption.keyring, original)
            || start.skew.paused.keeps_definition(scope, key)
        {
            return false;
        }
        let header = |kv| content::header(&encryption.keyring, kv).filter(|header| !header.uid.is_empty());
        let original = header(original);
        let stays = waits(scope, key, original.as_ref())
            || original.as_ref().is_some_and(|header| belongs_to_deferred(scope, kinds, key, header));
        let is_other = original.zip(header(own)).map_or(is_local, |(original, own)| original.uid != own.uid);
        is_other && (!stays || scope.is_removable(key))
    }

    async fn add_dependents(self, found: &mut Replacements) -> Result<(), Error> {
        let ReplacementSearch { pair, scope, encryption, start, .. } = self;
        let approval = start.history.approval_for(Topic::Deletions, start.primary_cluster, start.now.unix_ms);
        let orphans = Dependents { pair, scope, encryption }.of_replaced(&found.keys).await?;
        let mut owners = Losses::default();
        for key in orphans.owners.iter().filter(|key| !approval.is_some_and(|given| given.covers(scope, key))) {
            owners.add_overwrite(scope, key);
        }
        if owners.count() > 0 {
            let with_finalizers = orphans.dependents.iter().filter(|object| object.has_finalizers);
            let dependents = with_finalizers.map(|object| printable(&object.key)).collect();
            found.refusal = Some(SessionRefusal::Orphans { owners: Box::new(owners), dependents });
        }
        found.dependents = orphans.dependents.into_iter().map(|object| object.key).collect();
        Ok(())
    }
}

impl Replacements {
    /// The keys that the session may write without another search.
    pub fn examined(&self) -> impl Iterator<Item = Bytes> {
        self.keys.iter().chain(&self.duplicates).cloned()
    }

    /// Saves the values that the session does not save itself, and removes the objects in the place of waiting ones. Writes
    /// only while `role` holds.
    pub async fn prepare(&self, pair: &Pair, role: &Compare, checkpoint: &Checkpoint) -> Result<(), SaveError> {
        // A first sync saves all that it counts, which leaves the objects of a new standby's installation.
        let is_saved_by_session = checkpoint.phase == Phase::FirstSync && checkpoint.installed_until.is_none();
        let own: Vec<Bytes> = if is_saved_by_session { Vec::new() } else { self.keys.iter().cloned().collect() };
        for (keys, reason) in [(&own, Reason::Own), (&self.dependents, Reason::Dependent)] {
            for some in keys.chunks(VALUES_AT_ONCE) {
                let values = get_existing(&pair.standby, some.to_vec(), 0).await?;
                let values = Vec::from_iter(values.iter().map(|kv| (kv, reason)));
                save_all(pair, role, SYNCHRONIZER, &values).await?;
            }
        }
        if own.len() + self.dependents.len() > 0 {
            let dependents = self.dependents.len();
            info!(values = own.len(), dependents, "saved the standby's own values that copies will replace");
        }
        for KeyValue { key, create_revision, .. } in &self.displacing {
            let compares = vec![role.clone(), Compare::CreateRevision { key: key.clone(), revision: *create_revision }];
            let removal = Txn { compares, success: vec![Op::Delete { key: key.clone() }], failure: Vec::new() };
            pair.standby.txn(removal).await.map_err(SaveError::Removal)?;
        }
        Ok(())
    }
}
