//! The part of the decision that `rejoin` and `discard` share. It does no I/O.

use anyhow::{Context, Result};
use etcd_sync_core::link::guards::Readers;
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::state::Phase;
use etcd_sync_model::journal::{PlannedStep, Run, Step};
use etcd_sync_pair::cluster::space::{NEGLIGIBLE_GROWTH_BYTES, SpaceEstimate, least_growth};

use super::plan::{Clusters, Differences, PairRefusal, StartingPoint, Terms};
use super::report::Report;
use crate::output::guards::pods::ending_text;
use crate::output::text::labelled;
use crate::output::{Next, Stop, palette, refuse};
use crate::saved::backup::Backup;
use crate::switch::plan::{SwitchRefusal, run_report};
use crate::switch::space;

/// The facts that both commands read.
#[derive(Clone)]
pub struct PairState {
    pub terms: Terms,
    pub clusters: Clusters,
    /// The command's unfinished run if `is_resumed`, and otherwise a new one without a plan.
    pub run: Run,
    pub is_resumed: bool,
    /// The refusal because of another command's unfinished run in the old cluster.
    pub other_run: Option<SwitchRefusal>,
    /// The runs of all links in the old cluster, oldest first.
    pub runs: Vec<Run>,
    pub is_dry_run: bool,
    /// The failure of the preflight before the copy.
    pub preflight: Option<String>,
    /// `None` unless the clusters have diverged.
    pub changes: Option<Changes>,
}

/// The changes to the old cluster, and their consequences.
#[derive(Clone)]
pub struct Changes {
    pub differences: Differences,
    pub backup: Backup,
    /// The reason why the values must not go there.
    pub unusable_backup: Option<String>,
    pub ending_pods: PodList,
    /// The running programs that would miss the objects which wait.
    pub readers: Readers,
    /// The space for the values that are saved in etcd, and the most that the whole command needs.
    pub saved_space: Option<SpaceEstimate>,
    pub space: Option<SpaceEstimate>,
}

impl PairState {
    /// The report before anything is decided.
    pub fn report(&self) -> Report {
        let old = &self.clusters.old;
        let cluster = if self.terms.is_discard() { old.label() } else { "The old primary" };
        Report { terms: self.terms, standby: old.site.clone(), cluster: cluster.to_owned(), ..Report::default() }
    }

    /// The earlier attempts, or nothing for a new run.
    pub fn history_text(&self) -> String {
        if self.is_resumed { run_report::history_text(&self.run, palette()) + "\n" } else { String::new() }
    }

    /// Returns the changes, unless the copy would pause at once.
    pub fn checked_changes(&self) -> Result<&Changes> {
        match &self.preflight {
            Some(failure) => refuse(PairRefusal::Preflight(failure.clone())),
            None => self.changes.as_ref().context("the clusters were not compared"),
        }
    }

    pub fn check_no_other_run(&self) -> Result<()> {
        self.other_run.clone().map_or(Ok(()), refuse)
    }

    /// Plans a run, and adds it to the report. `repeated` are the steps whose effect is missing, even if an earlier
    /// attempt has recorded them.
    pub fn plan(&self, start: StartingPoint, plan: Vec<PlannedStep>, repeated: &[Step], report: &mut Report) -> Run {
        let mut run = Run { plan, ..self.run.clone() };
        repeated.iter().for_each(|step| run.repeat(*step));
        report.run = self.is_dry_run.then(|| run.clone());
        report.work = Some((start, run.clone()));
        run
    }

    /// Plans the steps after the role change. `plan` applies if the run that changed the role was abandoned.
    pub fn resume(&self, rejoining: Rejoining, plan: Vec<PlannedStep>, report: &mut Report) -> Result<Run> {
        self.check_no_other_run()?;
        let plan = if self.is_resumed { self.run.plan.clone() } else { plan };
        Ok(self.plan(StartingPoint::RoleChanged(rejoining), plan, &[], report))
    }

    /// Decides for a `cluster` that is already the standby. Only the end of an interrupted run remains to be recorded.
    pub fn nothing_to_do(&self, cluster: &str, phase: Phase, report: &mut Report) -> Next {
        let new = self.clusters.new.id;
        report.skipped = Some(format!("{cluster} is already the standby of cluster {new} ({})", phase.name()));
        report.run =
            self.runs.iter().rfind(|run| run.command == self.run.command && run.link == self.run.link).cloned();
        report.work = Some((StartingPoint::Standby(phase), self.run.clone()));
        if self.is_resumed { Next::Resume } else { Next::Nothing }
    }

    /// Adds the pods that end and the space that the run needs to the plan's text. Refuses a run whose values could not
    /// be saved, or whose waiting objects a running program would miss.
    pub fn check_consequences(&self, changes: &Changes, text: &mut Vec<String>) -> Result<(), Stop> {
        let old = &self.clusters.old;
        text.push(ending_text(old.label(), &changes.ending_pods));
        if !changes.readers.0.is_empty() {
            return Stop::refuse(changes.readers.to_string());
        }
        text.push(Backup::space_text(changes.saved_space.as_ref()));
        changes.backup.check_space(changes.saved_space.as_ref())?;
        if let Some(most) = changes.space {
            if changes.differences.copy_growth > NEGLIGIBLE_GROWTH_BYTES {
                text.push(space::text(Some(&most)));
            }
            // A copy in key order usually needs much less than the estimate, and it pauses before it fills the database.
            // So a copy that may fit is tried. Even the smallest one pauses if the file has reached the reserve.
            let mut least = most;
            least.growth_bytes = least_growth(most.growth_bytes).max(1);
            space::check(Some(&least), &old.site)?;
            if most.check().is_err() {
                let note = format!(
                    "The copy may not fit. It then pauses before etcd reaches its quota. To avoid that, first raise \
                     etcd's --quota-backend-bytes{}, or compact and defragment it.",
                    old.site.after("on")
                );
                text.push(labelled("NOTE: ", &note));
            }
        }
        changes.unusable_backup.clone().filter(|_| !self.is_dry_run).map_or(Ok(()), Stop::refuse)
    }
}
