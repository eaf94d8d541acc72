//! Activates the waiting objects of a promoted cluster. An interrupted activation can safely
//! be repeated.

use std::collections::HashSet;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use common_etcd::{Error, WriteError};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Txn, TxnReply};
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::state::ROLE_PRIMARY;
use etcd_sync_core::link::waiting::{CLAIMS, WaitUntil, bound_claim, is_webhook_configuration, kind_of, volume_of};
use etcd_sync_core::migrate::autoscalers::is_in_place;
use etcd_sync_core::scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_model::recovery::families::{GENERATION_DELAY, Item, order};
use etcd_sync_pair::cluster::read::{Scan, get_existing};
use etcd_sync_pair::cluster::space::{SpaceBudget, growth_by};
use etcd_sync_pair::record::ledgers::{filtered_owners, values};
use futures_util::TryFutureExt;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::time::sleep;

use super::PromotedPair;
use super::activated::Activated;
use super::backends::Backend;
use etcd_sync_model::recovery::activation::{
    AbsentOwners, ActivationDecision, Blocker, activation_txn, decide, is_bound_elsewhere, required_claim, save_op,
};

/// Values read at once.
const PAGE: i64 = 250;
const READS_AT_ONCE: usize = 250;
/// The attempts for objects that change concurrently.
const TRIES: usize = 5;

const NOT_ACTIVATED: &str = "cannot activate the waiting objects (none are lost; run the command again)";

/// The state of one activation.
struct Progress<'a> {
    done: &'a mut Activated,
    space: SpaceBudget<'a>,
    absent: AbsentOwners,
    recorded: Recorded,
}

/// The synchronizer's knowledge from the time when this cluster was the standby.
struct Recorded {
    /// The keys of the claims that this cluster made itself.
    local_claims: HashSet<Bytes>,
    kinds: Kinds,
}

impl PromotedPair<'_> {
    /// Activates claims, then volumes, then deferred objects, dependents and finished Jobs. CRDs come last, so that no
    /// program lists a part of their objects. Fails unless the cluster is a primary. The webhook configurations that could
    /// keep the `unserved` backends from starting stay waiting.
    pub(super) async fn activate_except(&self, unserved: &[Backend], done: &mut Activated) -> Result<()> {
        let is_held =
            |kv: &KeyValue| unserved.iter().any(|one| one.configuration == kv.key && one.webhook.may_refuse_backends());
        let (absent, recorded) = tokio::try_join!(self.omitted(), self.recorded())?;
        let progress = &mut Progress { done, space: SpaceBudget::for_promotion(self.etcd), absent, recorded };
        let mut remaining = Vec::new();
        for volumes in [false, true] {
            let mut pages = Scan::values(self.etcd, [KeyRange::prefix(&self.keys.waiting_prefix)], PAGE);
            while let Some(page) = pages.next().await.context("cannot read the waiting objects")? {
                let mut page = self.with_live_keys(page.kvs).await;
                page.retain(|kv| !is_held(kv));
                let of_storage = |kv: &KeyValue| {
                    kind_of(&self.scope, &kv.key)
                        .is_some_and(|kind| matches!(kind.until, WaitUntil::Promotion | WaitUntil::Bound))
                };
                let (kinds, others): (Vec<_>, Vec<_>) = page.into_iter().partition(of_storage);
                let now = kinds.into_iter().filter(|kv| self.is_volume(kv) == volumes).collect();
                self.move_all(now, progress).await?;
                if volumes {
                    remaining.extend(others);
                }
            }
        }
        let definitions = remaining.extract_if(.., |kv| content::crd_name(&self.scope, &kv.key).is_some()).collect();
        self.move_by_generation(remaining, progress).await?;
        self.move_all(definitions, progress).await
    }

    /// Activates objects one ownership level at a time, because the garbage collector must see owners before their
    /// dependents.
    async fn move_by_generation(&self, waiting: Vec<KeyValue>, progress: &mut Progress<'_>) -> Result<()> {
        let items: Vec<Item> = waiting.iter().map(|kv| Item::new(&self.scope, &self.encryption.keyring, kv)).collect();
        let all: Vec<usize> = (0..waiting.len()).collect();
        let paused = self.live(&self.keys.paused_kinds).await?.and_then(|kv| serde_json::from_slice(&kv.value).ok());
        let paused: Paused = paused.unwrap_or_default();
        for generation in order(&items, &all).into_iter().filter(|generation| !generation.is_empty()) {
            sleep(GENERATION_DELAY).await;
            let mut now = Vec::new();
            let objects = generation.into_iter().flatten().map(|index| &waiting[index]);
            let checks =
                stream::iter(objects).map(|kv| self.lacks_owners(&paused, kv).map_ok(move |lacks| (kv, lacks)));
            for (kv, lacks_owners) in checks.buffered(READS_AT_ONCE).try_collect::<Vec<_>>().await? {
                if lacks_owners {
                    progress.done.count(kv, ActivationDecision::KeepWaiting(Blocker::OwnerWithheld))
                } else {
                    now.push(kv.clone())
                }
            }
            self.move_all(now, progress).await?;
        }
        Ok(())
    }

    /// Whether an object has owners, and each was withheld or is still waiting.
    async fn lacks_owners(&self, paused: &Paused, kv: &KeyValue) -> Result<bool> {
        let header = paused.has_unreadable_resource().then(|| content::header(&self.encryption.keyring, kv)).flatten();
        let owners = header.as_ref().map(content::owners).unwrap_or_default();
        for owner in &owners {
            let mut is_lacking = false;
            for key in Kinds::default().keys_of(&self.scope, owner, &kv.key) {
                let live = self.live(&key).await?.and_then(|live| content::header(&self.encryption.keyring, &live));
                if live.is_some_and(|live| live.uid == owner.uid) {
                    return Ok(false);
                }
                is_lacking |= paused.withholds_key(&self.scope, &key)
                    || self.live(&self.keys.waiting_entry(&key)).await?.is_some();
            }
            if !is_lacking {
                return Ok(false);
            }
        }
        Ok(!owners.is_empty())
    }

    fn is_volume(&self, kv: &KeyValue) -> bool {
        kind_of(&self.scope, &kv.key).is_some_and(|kind| kind.until == WaitUntil::Promotion)
    }

    /// The reason to keep an object waiting if its key has a different live value. `None` drops the object.
    fn conflict_reason(&self, kv: &KeyValue) -> Option<Blocker> {
        let Some(kind) = kind_of(&self.scope, &kv.key) else {
            let is_definition = content::crd_name(&self.scope, &kv.key).is_some();
            return (is_definition || !self.has_settings).then_some(Blocker::ObjectNameTaken);
        };
        match kind.until {
            WaitUntil::Promotion => Some(Blocker::VolumeNameTaken),
            WaitUntil::Deferred | WaitUntil::BackendRuns => Some(Blocker::ObjectNameTaken),
            WaitUntil::Bound => None,
        }
    }

    async fn move_all(&self, mut waiting: Vec<KeyValue>, progress: &mut Progress<'_>) -> Result<()> {
        let Progress { done, space, absent, recorded } = progress;
        for _ in 0..TRIES {
            let decided = stream::iter(waiting).map(|kv| self.decide(kv, recorded)).buffered(READS_AT_ONCE);
            let mut decided: Vec<(KeyValue, ActivationDecision)> = decided.try_collect().await?;
            absent.pass_on(&self.encryption.keyring, &mut decided);
            let (kept, moved): (Vec<_>, Vec<_>) =
                decided.into_iter().partition(|(_, decision)| matches!(decision, ActivationDecision::KeepWaiting(_)));
            kept.iter().for_each(|(kv, decision)| done.count(kv, *decision));
            waiting = Vec::new();
            let growth = growth_by(moved.iter().map(|(kv, _)| kv));
            space.admit(growth).await.context(NOT_ACTIVATED)?;
            let mut rest = &moved[..];
            while !rest.is_empty() {
                let (some, outcome) = self.etcd.txn_batch(&mut rest, |some| activation_txn(&self.keys, some)).await;
                let is_unknown = matches!(outcome, Err(WriteError::Unknown(_)));
                let is_confirmed = is_committed(outcome)?;
                let left = if is_confirmed { Vec::new() } else { self.still_waiting(some).await? };
                // If the reply was lost, the entries show whether the transaction was applied.
                if is_confirmed || is_unknown && left.is_empty() {
                    some.iter().for_each(|(kv, decision)| done.count(kv, *decision));
                }
                waiting.extend(left);
            }
            if waiting.is_empty() {
                return Ok(());
            }
        }
        bail!("the waiting objects keep changing during activation; run the command again")
    }

    async fn decide(&self, kv: KeyValue, recorded: &Recorded) -> Result<(KeyValue, ActivationDecision)> {
        let keyring = &self.encryption.keyring;
        // An earlier release stored this value before a profile made its resource local.
        if self.has_settings && self.scope.is_local_add_on(&kv.key) {
            return Ok((kv, ActivationDecision::Discard));
        }
        let live = self.live(&kv.key).await?;
        if self.has_filtered_owners(&kv, &recorded.kinds)
            || self.yields_to_own_claim(&kv, live.as_ref(), &recorded.local_claims).await?
        {
            return Ok((kv, ActivationDecision::Omit));
        }
        let decision = match required_claim(&self.scope, keyring, &kv) {
            Err(blocker) => ActivationDecision::KeepWaiting(blocker),
            Ok(None) if live.as_ref().is_some_and(|live| is_in_place(&self.scope, keyring, &kv, live)) => {
                ActivationDecision::Discard
            }
            Ok(None) if self.is_installed_by_backend(live.as_ref()).await? => ActivationDecision::Discard,
            // Keep the claim waiting, because it would bind to this cluster's own volume of the same name.
            Ok(None) if live.is_none() && self.has_volume_conflict(&kv).await? => {
                ActivationDecision::KeepWaiting(Blocker::VolumeNameTaken)
            }
            Ok(None) => decide(keyring, &kv, self.conflict_reason(&kv), live.as_ref(), None),
            Ok(Some((key, needed))) => {
                let claim = self.live(&key).await?;
                decide(keyring, &kv, Some(Blocker::VolumeNameTaken), live.as_ref(), Some((&needed, claim.as_ref())))
            }
        };
        let decision = match (decision, &live) {
            (ActivationDecision::KeepWaiting(Blocker::ObjectNameTaken), Some(live)) => {
                self.settle_name(&kv, live).await?
            }
            _ => decision,
        };
        Ok((kv, decision))
    }

    /// Decides for an object whose name this cluster has given to another.
    async fn settle_name(&self, kv: &KeyValue, live: &KeyValue) -> Result<ActivationDecision> {
        if self.has_settings && !self.scope.in_scope(&kv.key) {
            return Ok(ActivationDecision::Omit);
        }
        let uid = |kv| content::header(&self.encryption.keyring, kv).map(|header| header.uid);
        if !self.scope.is_removable(&kv.key) || uid(kv) == uid(live) || self.is_since_promotion(live).await? {
            return Ok(ActivationDecision::KeepWaiting(Blocker::ObjectNameTaken));
        }
        let success = vec![save_op(&self.keys, live, Reason::Own)];
        let saving = Txn { compares: vec![is_primary(&self.keys)], success, failure: Vec::new() };
        self.etcd.txn(saving).await.context(NOT_ACTIVATED)?;
        Ok(ActivationDecision::Replace(live.mod_revision))
    }

    /// Reads the objects that were omitted since the promotion.
    async fn omitted(&self) -> Result<AbsentOwners> {
        let saved = values(self.etcd, &AbsentOwners::saved_prefix(&self.keys)).await;
        let mut saved = saved.context("cannot read the saved values")?;
        if !saved.is_empty() {
            let promoted_at = self.live(&self.keys.role).await?.map_or(0, |role| role.mod_revision);
            saved.retain(|kv| kv.mod_revision > promoted_at);
            self.encryption.unwrap_keys(&saved).await;
        }
        Ok(AbsentOwners::new(&self.encryption.keyring, &saved))
    }

    async fn recorded(&self) -> Result<Recorded> {
        let entries = self.scope.ranges_below(CLAIMS).into_iter();
        let entries = Vec::from_iter(entries.map(|range| KeyRange::prefix(&self.keys.local_entry(&range.start))));
        let claims = Scan::keys(self.etcd, entries, PAGE).filter_map(|entry| self.keys.local_key(&entry.key));
        let mut kinds = Kinds::default();
        let local_claims;
        (local_claims, kinds.filtered_owners) = tokio::try_join!(claims, filtered_owners(self.etcd, &self.keys))
            .context("cannot read the pair's record")?;
        Ok(Recorded { local_claims, kinds })
    }

    /// Whether a copy stored the object before it found that its owners are filtered.
    fn has_filtered_owners(&self, kv: &KeyValue, kinds: &Kinds) -> bool {
        let may_have = self.has_settings && !kinds.filtered_owners.is_empty();
        let header = may_have.then(|| content::header(&self.encryption.keyring, kv)).flatten();
        let reason = header.and_then(|header| content::owner_reason(&self.scope, kinds, &kv.key, &header.owners));
        reason == Some(scope::Reason::OwnerIsLocal)
    }

    /// Whether the object is a bound claim or its volume, and this cluster has its own bound claim of that name.
    async fn yields_to_own_claim(
        &self,
        kv: &KeyValue,
        live: Option<&KeyValue>,
        local_claims: &HashSet<Bytes>,
    ) -> Result<bool> {
        let header = |kv: &KeyValue| content::header(&self.encryption.keyring, kv);
        let may_yield = !local_claims.is_empty() && live.is_none_or(|live| live.value != kv.value);
        let Some(object) = may_yield.then(|| header(kv)).flatten() else { return Ok(false) };
        let key = bound_claim(&self.scope, &kv.key, &object);
        let Some(key) = key.filter(|key| local_claims.contains(key)) else { return Ok(false) };
        let Some(own) = self.live(&key).await?.and_then(|own| header(&own)) else { return Ok(false) };
        let is_own_volume = live.is_none() && volume_of(&self.scope, &key, &own).is_some_and(|volume| volume == kv.key);
        Ok(own.is_claim_bound() && !is_own_volume)
    }

    /// Whether this is a webhook configuration from after the promotion. Some backends create theirs when they start.
    async fn is_installed_by_backend(&self, live: Option<&KeyValue>) -> Result<bool> {
        let Some(live) = live.filter(|live| is_webhook_configuration(&self.scope, &live.key)) else { return Ok(false) };
        self.is_since_promotion(live).await
    }

    async fn is_since_promotion(&self, live: &KeyValue) -> Result<bool> {
        Ok(self.live(&self.keys.role).await?.is_some_and(|role| role.mod_revision < live.create_revision))
    }

    async fn has_volume_conflict(&self, claim: &KeyValue) -> Result<bool> {
        let keyring = &self.encryption.keyring;
        let header = content::header(keyring, claim);
        let Some(volume) = header.and_then(|header| volume_of(&self.scope, &claim.key, &header)) else {
            return Ok(false);
        };
        let live = self.live(&volume).await?;
        Ok(live.is_some_and(|volume| is_bound_elsewhere(&self.scope, keyring, &volume, &claim.key)))
    }

    async fn live(&self, key: &Bytes) -> Result<Option<KeyValue>> {
        Ok(self.etcd.get(key).await.context("cannot read the live objects")?.0)
    }

    /// Reads the current waiting entries after a failed transaction.
    async fn still_waiting(&self, some: &[(KeyValue, ActivationDecision)]) -> Result<Vec<KeyValue>> {
        let entries: Vec<Bytes> = some.iter().map(|(kv, _)| self.keys.waiting_entry(&kv.key)).collect();
        let found = get_existing(self.etcd, entries, 0).await.context("cannot read the waiting objects")?;
        Ok(self.with_live_keys(found).await)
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
        bail!("this cluster is not the primary; waiting objects can be activated only after the promotion");
    }
    Ok(reply.succeeded)
}
