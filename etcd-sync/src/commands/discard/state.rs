//! Reads the state of both clusters, before their keys are compared.

use anyhow::{Context, Result};
use common_etcd::Etcd;
use etcd_sync_config::Connection;
use etcd_sync_core::link::history::{self, HistoryComparison, unchanged_keys};
use etcd_sync_core::link::role::{Promotion, PromotionKind, Role};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::journal::{Run, State as RunState};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::record::ledgers::{local_keys, read_recorded_keys, verify_witness};
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::plan::{Cluster, Facts, History, classify_history, decide};
use super::runs;
use crate::commands::rejoin::context::Rejoin;
use crate::commands::rejoin::plan::{LocalKeys, StartingPoint};
use crate::commands::rejoin::state::RejoinState;
use crate::output::refuse;

/// One cluster and its record of the link.
pub struct Observed {
    pub cluster: Cluster,
    pub record: ClusterSnapshot,
}

/// The state of the pair when the command started.
pub struct State {
    pub discarded: Cluster,
    pub kept: Cluster,
    /// The input of the steps that are shared with `rejoin`.
    pub rejoin_state: RejoinState,
    /// Whether the kept cluster still has the history that was synchronized.
    pub history: History,
    /// The runs of all links in the discarded cluster's journal.
    pub runs: Vec<Run>,
}

impl Observed {
    pub async fn read(etcd: &Etcd, keys: &StateKeys, connection: &Connection) -> Result<Observed> {
        let endpoints = connection.endpoints().to_vec();
        let (identity, record) = tokio::try_join!(etcd.identity(), read_snapshot(etcd, keys)).with_context(|| {
            format!("this command needs both clusters, and {} cannot be read", endpoints.join(", "))
        })?;
        let role = record.role();
        let unusable = || format!("the record in {} cannot be used", endpoints.join(", "));
        let checkpoint = record.checkpoint.get().with_context(unusable)?;
        let promotion = match (record.link_promotion().with_context(unusable)?, &record.role_entry, &checkpoint) {
            // Only the role key was changed, by hand. The checkpoint has not moved since.
            (None, Some(stored), Some(checkpoint)) if role == Role::Primary => {
                let promotion = Promotion {
                    format: Promotion::FORMAT,
                    run: Promotion::BY_HAND.to_owned(),
                    how: PromotionKind::Failover,
                    primary: checkpoint.primary,
                    revision: checkpoint.revision,
                    offset: checkpoint.offset,
                    at_ms: checkpoint.at_ms,
                    promoted_revision: None,
                };
                Some((promotion, StandbyRevision(stored.mod_revision)))
            }
            (promotion, ..) => promotion,
        };
        let rejoining = record.rejoin.known();
        let id = identity.cluster_id;
        let revision = identity.revision;
        Ok(Observed { cluster: Cluster { endpoints, id, revision, role, promotion, checkpoint, rejoining }, record })
    }
}

impl State {
    /// Decides where the command starts, or refuses.
    pub async fn load(shared: &Rejoin<'_>, discarded: Observed, kept: Observed) -> Result<State> {
        let Observed { cluster: discarded, record } = discarded;
        let kept = kept.cluster;
        let runs = runs::all(&shared.pair).await?;
        let checkpoint = discarded.checkpoint.as_ref();
        let start = decide(Facts {
            discarded: &discarded,
            kept: &kept,
            is_own_demotion: runs::own_demotion(&kept.role, &runs).is_some(),
            same_scope: checkpoint.is_none_or(|checkpoint| shared.config.accepts_scope(&checkpoint.scope)),
        })
        .or_else(refuse)?;
        let mut history = History::Unknown;
        let mut local = None;
        if let (StartingPoint::Diverged(_), Some((promotion, promoted_at))) = (&start, &discarded.promotion) {
            history = kept_history(shared, &record, &kept, promotion).await.context("the primary cannot be read")?;
            let ledger = local_keys(&shared.pair.standby, &shared.pair.keys).await;
            local = Some(LocalKeys {
                ledger: ledger.context("the record of local keys cannot be read")?,
                base: checkpoint.map_or(StandbyRevision::ZERO, |checkpoint| checkpoint.base),
                last_write: record.last_write(),
                promoted_at: *promoted_at,
            });
        }
        let rules = RejoinState::rules_for(&shared.config.scope, &start, checkpoint, checkpoint);
        let rejoin_state = RejoinState {
            start,
            clusters: [discarded.id, kept.id],
            promotion: discarded.promotion.clone().map(|(promotion, _)| promotion),
            old: record,
            writes: checkpoint.map_or(0, |checkpoint| checkpoint.writes),
            // The kept cluster is the origin of the data, so none of its keys counts as local.
            new_checkpoint: None,
            rules,
            new_last_write: kept.revision,
            local,
        };
        Ok(State { discarded, kept, rejoin_state, history, runs })
    }

    /// The run that promoted the discarded cluster, if a run did.
    pub fn promotion_run(&self) -> Option<&Run> {
        match &self.rejoin_state.promotion {
            Some(promotion) => self.runs.iter().find(|run| run.id == promotion.run),
            // After the role change, the promotion record is gone, and its run is marked as undone.
            None => self.runs.iter().rfind(|run| run.command.is_switch()).filter(|run| run.state == RunState::Undone),
        }
    }
}

/// Compares the kept cluster's history with the one in the discarded cluster's `record`.
async fn kept_history(
    shared: &Rejoin<'_>,
    record: &ClusterSnapshot,
    kept: &Cluster,
    promotion: &Promotion,
) -> Result<History> {
    let primary = &shared.pair.primary;
    let witness = match record.checkpoint.get()?.and_then(|checkpoint| checkpoint.witness) {
        Some(witness) => verify_witness(primary, &witness).await?,
        None => None,
    };
    let mut verdict = HistoryComparison::Unknown;
    let mut has_recorded_keys = false;
    if let Some(recorded) = record.history.known().filter(|recorded| recorded.primary == promotion.primary) {
        let sightings = read_recorded_keys(primary, &recorded).await?;
        let (changed, created) = unchanged_keys(&recorded, &sightings);
        verdict = history::compare_with_record(&recorded, &sightings);
        has_recorded_keys = changed.len() + created.len() > 0;
    }
    Ok(classify_history(kept, promotion, witness, &verdict, has_recorded_keys))
}
