//! The plan of a discard.

use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{Revision, printable};
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::role::Promotion;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::journal::{Action, Command, PlannedStep, SkipReason};
use serde::Serialize;

use crate::commands::rejoin::plan::{self, KeyClass, KeysJson, Origin, keys_json};

/// One cluster's writes since the promotion. They do not prove user activity, because controllers write too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WritesSincePromotion {
    /// The number of keys written since the promotion whose value the other cluster lacks.
    pub keys: u64,
    /// The most recently written key.
    pub latest_key: Option<String>,
    pub latest_revision: Revision,
}

/// The changes that a discard would make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscardPlan {
    /// The differences. The discarded cluster is the *old* one, and the kept cluster is the *new* one.
    pub differences: plan::RejoinPlan,
    /// The writes of the discarded cluster.
    pub discarded_cluster_writes: WritesSincePromotion,
    /// The writes of the kept cluster.
    pub original_primary_writes: WritesSincePromotion,
    /// The number of live objects that will be deferred again until the next promotion.
    pub objects_to_defer: u64,
    /// Whether the original primary is marked as demoted.
    pub original_primary_is_demoted: bool,
    /// The unfinished runs of other commands, which will be abandoned.
    pub abandoned_runs: Vec<(String, Command)>,
    /// The cluster's other links whose differing values are not backed up yet.
    pub other_links: Vec<String>,
}

impl WritesSincePromotion {
    fn add(&mut self, key: &[u8], revision: Revision) {
        self.keys += 1;
        if revision > self.latest_revision {
            self.latest_key = Some(printable(key));
            self.latest_revision = revision;
        }
    }
}

impl DiscardPlan {
    /// Creates an empty plan. `differences` must not contain keys yet.
    pub fn new(differences: plan::RejoinPlan) -> DiscardPlan {
        DiscardPlan {
            differences,
            discarded_cluster_writes: WritesSincePromotion::default(),
            original_primary_writes: WritesSincePromotion::default(),
            objects_to_defer: 0,
            original_primary_is_demoted: false,
            abandoned_runs: Vec::new(),
            other_links: Vec::new(),
        }
    }

    /// Counts a key. `discarded` and `kept` are its mod revisions, or `None` where it is absent.
    pub fn add(&mut self, key: &[u8], found: KeyClass, discarded: Option<Revision>, kept: Option<Revision>) {
        let origin = if found == KeyClass::NeverActivated { Origin::Waited } else { Origin::Unknown };
        self.differences.add(key, found, discarded.or(kept).unwrap_or(0), origin);
        if let (KeyClass::Unreplicated { .. }, Some(revision)) = (found, discarded) {
            self.discarded_cluster_writes.add(key, revision);
        }
        let differs = !matches!(found, KeyClass::Same { .. } | KeyClass::KeptLocal | KeyClass::Ignored);
        if let Some(revision) =
            kept.filter(|revision| differs && PrimaryRevision(*revision) > self.differences.divergence.promoted)
        {
            self.original_primary_writes.add(key, revision);
        }
    }

    /// The steps for the journal. `file` is where the values are saved, and `stop_command` is the redacted command that
    /// stops the writers.
    pub fn steps(&self, file: &str, stop_command: Option<&str>) -> Vec<PlannedStep> {
        let DiscardPlan { differences, .. } = self;
        let [discarded, kept] = &differences.endpoints;
        let demotion = if self.original_primary_is_demoted {
            Action::ClearDemotion { endpoints: Some(kept.clone()) }
        } else {
            SkipReason::NotDemoted.into()
        };
        planned([
            Action::StopDiscardedWriters { endpoints: discarded.clone(), command: stop_command.map(str::to_owned) },
            Action::SaveDiscarded { values: differences.to_save(), file: file.to_owned() },
            Action::ReturnToWaiting { objects: Some(self.objects_to_defer) },
            Action::ReversePromotion { discarded: discarded.clone(), kept: kept.clone() },
            demotion,
            differences.copy_action(),
        ])
    }

    pub fn json(&self) -> PlanJson<'_> {
        let DiscardPlan { differences, .. } = self;

        let cluster = |side: usize, id: ClusterId, writes: &WritesSincePromotion| ClusterJson {
            cluster_id: id,
            endpoints: &differences.endpoints[side],
            writes_since_promotion: writes.clone(),
        };
        PlanJson {
            link: &differences.link,
            discarded: cluster(0, differences.old_cluster, &self.discarded_cluster_writes),
            kept: cluster(1, differences.new_cluster, &self.original_primary_writes),
            promotion: &differences.promotion,
            written: keys_json(&differences.unreplicated),
            deleted: keys_json(&differences.deleted_here),
            older: keys_json(&differences.only_here),
            dependents: &differences.dependents,
            to_save: differences.to_save(),
            deletions: differences.deletions(),
            overwrites: differences.overwrites(),
            creations: differences.creations(),
            same: differences.same,
            local: differences.kept_local,
            to_wait: self.objects_to_defer,
            abandoned_runs: self.abandoned_runs.iter().map(|(run, _)| run).collect::<Vec<_>>(),
            other_links: &self.other_links,
        }
    }
}

/// The steps of a new run that finds the role already changed.
pub fn planned_after_role_change(rejoining: &Rejoining) -> Vec<PlannedStep> {
    planned([
        Action::AwaitIdle,
        Action::SaveReplaced,
        Action::ReturnToWaiting { objects: None },
        Action::BecomeStandby { cluster: None, primary: rejoining.primary },
        Action::ClearDemotion { endpoints: None },
        Action::ResumeCopy,
    ])
}

/// Pairs the actions with the steps, and adds the final comparison.
fn planned(actions: [Action; 6]) -> Vec<PlannedStep> {
    let actions = actions.into_iter().chain([Action::Compare]);
    Command::Discard.steps().iter().zip(actions).map(|(&step, action)| PlannedStep { step, action }).collect()
}

/// A [`DiscardPlan`] in a JSON document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PlanJson<'a> {
    link: &'a str,
    discarded: ClusterJson<'a>,
    kept: ClusterJson<'a>,
    promotion: &'a Promotion,
    written: KeysJson<'a>,
    deleted: KeysJson<'a>,
    older: KeysJson<'a>,
    dependents: &'a [String],
    to_save: u64,
    deletions: u64,
    overwrites: u64,
    creations: u64,
    same: u64,
    local: u64,
    to_wait: u64,
    abandoned_runs: Vec<&'a String>,
    other_links: &'a [String],
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ClusterJson<'a> {
    cluster_id: ClusterId,
    endpoints: &'a str,
    writes_since_promotion: WritesSincePromotion,
}
