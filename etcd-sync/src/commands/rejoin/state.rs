//! Reads the state of both clusters, before their keys are compared.

use anyhow::{Context, Result};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyValue, Revision, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::history::unchanged_keys;
use etcd_sync_core::link::rejoining::Resync;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_model::findings::refusal;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_model::status::GuardStatus;
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::preflight::{Clients, before_copy};
use etcd_sync_pair::record::ledgers::{read_recorded_keys, verify_witness};
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::context::Rejoin;
use super::plan::{Facts, LocalKeys, RejoinRefusal, StartingPoint, decide_start};
use crate::output::refuse;
use crate::output::site::Site;

/// Values read at once in the search for a key to synchronize.
const PAGE: i64 = 100;

/// The state of both clusters when the command started.
#[derive(Debug)]
pub struct RejoinState {
    pub start: StartingPoint,
    /// The ids of the old primary and the new one.
    pub clusters: [ClusterId; 2],
    /// The new primary's promotion. Always set if the clusters have diverged.
    pub promotion: Option<Promotion>,
    /// The old primary as it was read. It fences the role change.
    pub old: ClusterSnapshot,
    /// The write counter of the old primary's checkpoint.
    pub writes: u64,
    /// The rules for pods with which the standby begins.
    pub rules: PodRules,
    /// The new primary's last checkpoint as a standby.
    pub new_checkpoint: Option<Checkpoint>,
    pub new_last_write: Revision,
    /// The local keys that stay on the cluster that becomes the standby. Only a discard has them.
    pub local: Option<LocalKeys>,
}

impl RejoinState {
    /// The settings of the resync that follows the role change. `deletions` is their approved number.
    pub fn resync(&self, scope: &Scope, deletions: u64) -> Resync {
        Resync { scope: scope.fingerprint(), writes: self.writes, deletions, pods: self.rules.clone() }
    }

    /// The rules of the new standby. `promoted` is the link's last checkpoint before the promotion, and `own` the
    /// checkpoint of this cluster, which has the rules once its role has changed.
    pub fn rules_for(
        scope: &Scope,
        start: &StartingPoint,
        promoted: Option<&Checkpoint>,
        own: Option<&Checkpoint>,
    ) -> PodRules {
        match (start, own) {
            (StartingPoint::Diverged(_), _) | (_, None) => PodRules::of_new_standby(scope, promoted),
            (StartingPoint::RoleChanged(_) | StartingPoint::Standby(_), Some(own)) => own.pods.clone(),
        }
    }
}

impl Rejoin<'_> {
    /// Reads the records of both clusters, and decides where to start. May fail with a [`RejoinRefusal`].
    pub async fn load_state(&self) -> Result<RejoinState> {
        let old = &self.pair.standby;
        let new = &self.pair.primary;
        let keys = &self.pair.keys;
        let new_identity = new.identity().await.context("the new primary cannot be read")?;
        let new_record = read_snapshot(new, keys).await.context("the new primary's record cannot be read")?;
        let old_identity = old.identity().await.context("the old primary cannot be read")?;
        let old_record = read_snapshot(old, keys).await.context("the old primary's record cannot be read")?;
        let new_checkpoint = new_record.checkpoint.get().context("the new primary's record cannot be used")?;
        // The checkpoint of a cluster that is no standby is left from an earlier period, and is replaced unread.
        let old_checkpoint = match old_record.role() {
            Role::Standby => old_record.checkpoint.get().context("the standby's record cannot be used")?,
            _ => old_record.checkpoint.known(),
        };
        let promotion = new_record.link_promotion()?.map(|(promotion, promoted)| (promotion, promoted.reversed()));
        let witness = new_checkpoint.as_ref().and_then(|checkpoint| checkpoint.witness.as_ref());
        let witness_recognized = match witness {
            Some(witness) => verify_witness(old, witness).await.context("the old primary cannot be read")?,
            None => None,
        };
        let recorded = new_record.history.known();
        let keys_recognized = match &recorded {
            Some(history) => {
                let sightings = read_recorded_keys(old, history).await.context("the old primary cannot be read")?;
                let (changed, created) = unchanged_keys(history, &sightings);
                !(changed.is_empty() && created.is_empty())
            }
            None => false,
        };
        let scope = &self.config.scope;
        let same_scope = new_checkpoint.as_ref().is_none_or(|checkpoint| self.config.accepts_scope(&checkpoint.scope));
        let old_is_empty = old_record.role_entry.is_none()
            && !keys_recognized
            && self.is_empty().await.context("the old primary cannot be read")?;
        let facts = Facts {
            old_cluster: old_identity.cluster_id,
            new_cluster: new_identity.cluster_id,
            old_revision: StandbyRevision(old_identity.revision),
            old_role: old_record.role(),
            new_role: new_record.role(),
            old_checkpoint,
            rejoining: old_record.rejoin.known(),
            promotion,
            new_checkpoint,
            witness_recognized,
            keys_recognized,
            same_scope,
            accept_other_history: self.options.accept_other_history,
            accept_other_cluster: self.options.accept_other_cluster,
            old_is_empty,
        };
        let start = decide_start(&facts, &printable(&keys.role), &printable(&keys.promotion)).or_else(refuse)?;
        // Refuse while the switch is unfinished. The domain changes after the promotion, so users may still be on the
        // old primary.
        if matches!(start, StartingPoint::Diverged(_))
            && let Some(run) = &new_record.open_run
        {
            return refuse(RejoinRefusal::UnfinishedRun { run: printable(&run.value) });
        }
        // After the rejoin, no command would look for guards on the new primary.
        if matches!(start, StartingPoint::Diverged(_)) {
            let guards = Guards::new(new, keys, &self.encryption, scope).read().await;
            // An operator may set the gate by hand.
            let GuardStatus { holds, has_pod_block, has_gate: _ } = guards.context("the guards cannot be read")?;
            if !holds.is_empty() {
                return refuse(RejoinRefusal::HoldsLeft { site: Site::primary(self.config), holds });
            }
            if has_pod_block {
                return refuse(RejoinRefusal::PodBlockLeft { site: Site::primary(self.config) });
            }
        }
        if matches!(start, StartingPoint::Diverged(_))
            && let Some(why) = self.preflight().await?
        {
            return refuse(RejoinRefusal::Preflight(why));
        }
        let rules = RejoinState::rules_for(scope, &start, facts.new_checkpoint.as_ref(), facts.old_checkpoint.as_ref());
        Ok(RejoinState {
            start,
            rules,
            clusters: [facts.old_cluster, facts.new_cluster],
            promotion: facts.promotion.map(|(promotion, _)| promotion),
            old: old_record,
            writes: facts.old_checkpoint.map_or(0, |checkpoint| checkpoint.writes),
            new_last_write: new_record.last_write().get(),
            new_checkpoint: facts.new_checkpoint,
            local: None,
        })
    }

    /// Whether the old primary has nothing to synchronize. A new control plane has keys, but they are filtered.
    async fn is_empty(&self) -> Result<bool> {
        let scope = &self.config.scope;
        let keyring = &self.encryption.keyring;
        let kinds = Kinds::default();
        let is_data = |kv: &KeyValue| {
            scope.decide_kv(kv) == Decision::InScope && !content::is_filtered(scope, &kinds, keyring, kv)
        };
        let bulk = scope.bulk_out_of_scope();
        for range in scope.ranges().iter().flat_map(|range| range.without(&bulk)) {
            let mut pages = self.pair.standby.pages(ReadRange { range, limit: PAGE, keys_only: false, revision: 0 });
            while let Some(page) = pages.next().await? {
                self.encryption.unwrap_keys(&page.kvs).await;
                if page.kvs.iter().any(is_data) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Whether the old primary is a complete standby without a running synchronizer.
    pub async fn is_idle_standby(&self) -> Result<bool> {
        let record = read_snapshot(&self.pair.standby, &self.pair.keys).await;
        let record = record.context("the standby's record cannot be read")?;
        let streams = record.checkpoint.get()?.is_some_and(|checkpoint| checkpoint.phase == Phase::Streaming);
        Ok(streams && record.candidates.is_empty())
    }

    /// Returns the preflight failure that would pause the copy, so that it is reported before the role changes.
    pub async fn preflight(&self) -> Result<Option<String>> {
        let clients = Clients::new(self.config, &self.pair, &self.encryption, false);
        let report = before_copy(clients, self.options.allow_unproved_encryption).await;
        Ok(refusal(&report.context("the preflight is incomplete")?.findings))
    }
}
