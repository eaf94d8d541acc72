//! Reads the state of both clusters. Nothing here writes to them.

use anyhow::{Context, Result};
use common_etcd::Etcd;
use common_runtime::clock::now_ms;
use etcd_sync_config::{Config, Connection};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::history::{HistoryComparison, compare_with_record, unchanged_keys};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Decision;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::findings::refusal;
use etcd_sync_model::journal::{Run, Step};
use etcd_sync_model::saved::Location;
use etcd_sync_pair::cluster::read::{Scan, link_names};
use etcd_sync_pair::cluster::space::SpaceBudget;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::Clients;
use etcd_sync_pair::record::ledgers::{read_recorded_keys, verify_witness};
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::Rejoin;
use super::decide::{Changes, PairState};
use super::plan::{Cluster, Clusters, Differences, History};
use crate::checks::before_copy;
use crate::output::site::Site;
use crate::switch::PreparedRun;
use crate::switch::journal::Journal;
use crate::switch::lock::RunLock;
use crate::switch::plan::SwitchRefusal;
use crate::switch::role::ending_pods;

/// Values in the first page of the search for a key to synchronize. One usually suffices.
const PAGE: i64 = 4;

/// Reads the old and the new cluster.
pub async fn read_clusters(config: &Config, pair: &Pair) -> Result<[Cluster; 2]> {
    let read = async |etcd: &Etcd, connection: &Connection| {
        let endpoints = connection.endpoints();
        let (identity, record) =
            tokio::try_join!(etcd.identity(), read_snapshot(etcd, &pair.keys)).with_context(|| {
                format!("this command needs both clusters, and {} cannot be read", endpoints.join(", "))
            })?;
        Cluster::new(endpoints, Site::new(connection.name()), identity.cluster_id, record)
            .with_context(|| format!("the record in {} cannot be used", endpoints.join(", ")))
    };
    let old = Box::pin(read(&pair.standby, &config.standby));
    let new = Box::pin(read(&pair.primary, &config.primary));
    Ok(tokio::try_join!(old, new)?.into())
}

/// Reads the runs of all links in a cluster, oldest first.
pub async fn all_runs(etcd: &Etcd) -> Result<Vec<Run>> {
    let mut runs = Vec::new();
    for name in link_names(etcd, 0).await.context("the journal cannot be read")? {
        runs.extend(Journal::all(etcd, &StateKeys::new(&name)).await?);
    }
    runs.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(runs)
}

impl Rejoin<'_> {
    /// Reads what decides where the command starts, and the run that it would begin or continue.
    pub async fn read_state(&self, [old, new]: [Cluster; 2]) -> Result<(PairState, PreparedRun)> {
        let Rejoin { config, pair: Pair { standby, keys, .. }, terms, .. } = self;
        let (promoted, original) = if terms.is_discard() { (&old, &new) } else { (&new, &old) };
        let (history, open, runs) = tokio::join!(
            Box::pin(read_history(self.pair.etcd(terms.original_primary), original, promoted)),
            Box::pin(Journal::open(standby, keys, self.options.journal_folder.as_deref())),
            Box::pin(all_runs(standby)),
        );
        let history = history.with_context(|| format!("{} cannot be read", original.label()))?;
        let checkpoint = promoted.checkpoint.as_ref();
        let same_scope = checkpoint.is_none_or(|checkpoint| config.accepts_scope(&checkpoint.scope));
        let rules = match &old.checkpoint {
            Some(own) if old.role == Role::Standby => own.pods.clone(),
            _ => PodRules::of_new_standby(&config.scope, checkpoint),
        };
        let mut open = open?;
        let mut other_run = None;
        if let Some(journal) = open.take_if(|journal| journal.run().command != terms.command) {
            let Run { id, command, .. } = journal.run().clone();
            let holder = RunLock::holder(standby, keys).await?;
            other_run = Some(SwitchRefusal::OtherCommand { run: id, command, holder });
        }
        let is_resumed = open.is_some();
        let plan = open.as_ref().map(|journal| journal.run().plan.clone()).unwrap_or_default();
        let prepared = self.executor().prepare(open, plan)?;
        let state = PairState {
            terms: *terms,
            clusters: Clusters { old, new, history, same_scope, rules, read_ms: now_ms() },
            run: prepared.run.clone(),
            is_resumed,
            other_run,
            runs: runs?,
            is_dry_run: self.options.confirm.dry_run,
            preflight: None,
            changes: None,
        };
        Ok((state, prepared))
    }

    /// Like [`Rejoin::read_state`], for a command that reverses the old cluster's promotion.
    pub async fn read_promoted(&self) -> Result<(PairState, PreparedRun)> {
        let clusters = read_clusters(self.config, &self.pair).await?;
        Box::pin(self.read_state(clusters.map(Cluster::with_unrecorded_promotion))).await
    }

    /// Whether a cluster has anything to synchronize. A new control plane has keys, but they are filtered.
    pub async fn has_data(&self, etcd: &Etcd) -> Result<bool> {
        let Rejoin { config: Config { scope, .. }, encryption, .. } = self;
        let kinds = Kinds::default();
        let is_data = |kv: &KeyValue| {
            scope.decide_kv(kv) == Decision::InScope && !content::is_filtered(scope, &kinds, &encryption.keyring, kv)
        };
        Ok(Scan::objects(etcd, encryption, scope.scanned_ranges(), PAGE).any(is_data).await?)
    }

    /// Returns the preflight failure that would pause the copy, so that it is reported before the role changes.
    pub async fn read_preflight(&self) -> Result<Option<String>> {
        let clients = Clients::new(self.config, &self.pair, &self.encryption, false);
        let report = Box::pin(before_copy(clients, self.options.allow_unproved_encryption)).await;
        Ok(refusal(&report.context("the preflight is incomplete")?.findings))
    }

    /// Reads the consequences of removing the differences that `compare` finds.
    pub async fn read_changes(
        &self,
        state: &PairState,
        compare: impl Future<Output = Result<Differences>>,
    ) -> Result<Changes> {
        let Rejoin { config, pair, encryption, .. } = self;
        let rules = &state.clusters.rules;
        let operation = self.become_standby(rules);
        let ending_pods = ending_pods(&config.scope, pair, encryption, rules);
        let compare = async { Box::pin(compare).await.context("the clusters cannot be compared") };
        let (differences, ending_pods, readers) = tokio::try_join!(compare, ending_pods, operation.readers())?;
        let backup =
            if state.run.last(Step::Save).is_some() { self.backup().with_unused_file() } else { self.backup() };
        let saved_in_etcd = if backup.location() == Location::Etcd { differences.saved_growth } else { 0 };
        let growth = differences.copy_growth + saved_in_etcd;
        Ok(Changes {
            ending_pods,
            readers,
            saved_space: backup.estimate_space(pair, differences.saved_growth).await?,
            space: Some(SpaceBudget::for_new_standby(&pair.standby).estimate(growth).await),
            unusable_backup: backup.check_terminal().err().map(|refusal| refusal.to_string()),
            backup,
            differences,
        })
    }
}

/// Compares the history of the `original` primary, in `etcd`, with the one that the `promoted` cluster has recorded.
async fn read_history(etcd: &Etcd, original: &Cluster, promoted: &Cluster) -> Result<History> {
    let Some((promotion, _)) = &promoted.promotion else { return Ok(History::default()) };
    let witness = match promoted.checkpoint.as_ref().and_then(|checkpoint| checkpoint.witness.as_ref()) {
        Some(witness) => verify_witness(etcd, witness).await?.map(|is_found| (witness, is_found)),
        None => None,
    };
    let mut comparison = HistoryComparison::Unknown;
    let mut has_recorded_keys = false;
    if let Some(recorded) = promoted.record.history.known().filter(|recorded| recorded.primary == promotion.primary) {
        let sightings = read_recorded_keys(etcd, &recorded).await?;
        let (changed, created) = unchanged_keys(&recorded, &sightings);
        comparison = compare_with_record(&recorded, &sightings);
        has_recorded_keys = changed.len() + created.len() > 0;
    }
    Ok(History::of(original, promotion, witness, &comparison, has_recorded_keys))
}
