//! The plan and the refusals of `etcd-sync undo --reclaim`.

use common_text::{UnixMs, moment, wrap};
use etcd_sync_model::promotion::{LOSE_ITS_WRITES, Objection, SERVES_NOTHING};
use serde::Serialize;

use crate::kubernetes::volumes::plan::Cordons;
use crate::output::task::ManualTask;
use crate::output::text::paragraph;
use crate::output::{CommandReport, palette, to_json};

/// A demoted cluster that becomes the primary again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReclaimPlan {
    /// The endpoints of the demoted cluster.
    pub reclaimed: String,
    /// The endpoints of the promoted cluster.
    pub lost: String,
    /// The names of the demoted and of the promoted cluster.
    pub names: [Option<String>; 2],
    /// The run whose promotion is overridden.
    pub run: String,
    /// The time of an earlier reclaim that is still in effect.
    pub reclaimed_at_ms: Option<UnixMs>,
    /// The nodes of the demoted cluster.
    pub cordons: Cordons,
    pub is_done: bool,
}

/// The reason why nothing is reclaimed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReclaimRefusal {
    #[error("no cluster that answers is demoted, so there is nothing to reclaim. See `etcd-sync status`")]
    NotDemoted,
    #[error("{endpoints} answers, so it is not lost. `etcd-sync status` shows how to go back without a reclaim")]
    OtherAnswers { endpoints: String },
    #[error(
        "{0}. A reclaim is only for a cluster that is lost. To continue anyway, pass --despite-live-primary \"{words}\"",
        words = if matches!(.0, Objection::Serving(_)) { LOSE_ITS_WRITES } else { SERVES_NOTHING }
    )]
    MayBeUp(Objection),
    #[error("another client changed the role of the demoted cluster. Check `etcd-sync status`")]
    Changed,
}

impl ReclaimPlan {
    /// The demoted and the promoted cluster, each by its name or else by its endpoints.
    pub fn labels(&self) -> [&str; 2] {
        let [reclaimed, lost] = &self.names;
        [reclaimed.as_ref().unwrap_or(&self.reclaimed), lost.as_ref().unwrap_or(&self.lost)]
    }

    /// The loss and the effect, shown before the confirmation.
    pub fn plan_text(&self) -> String {
        let [reclaimed, lost] = self.labels();
        let run = &self.run;
        let loss = format!(
            "LOSS: everything that was written to {lost} since the switchover (run {run}). How much that is cannot be \
             known from here."
        );
        let heading = format!("RECLAIM: {reclaimed} becomes the primary again.");
        let caution = format!("Only {lost} is checked. Cancel if the switchover went to another standby.");
        paragraph(&heading) + &wrap(&loss, "", "      ") + &paragraph(&caution)
    }

    fn result_text(&self) -> String {
        let status = match self.reclaimed_at_ms {
            None => format!("{} is the primary again, and has no standby.", self.labels()[0]),
            Some(at_ms) => format!(
                "{} was already reclaimed at {}, so nothing was checked or changed. Do the steps below only if no \
                 other cluster was promoted since.",
                self.labels()[0],
                moment(at_ms)
            ),
        };
        format!("\n{}{}", paragraph(&status), ManualTask::text(&self.tasks(), palette()))
    }

    fn tasks(&self) -> Vec<ManualTask> {
        let [reclaimed, lost] = self.labels();
        let mut tasks = vec![
            ManualTask::urgent(format!("Start the API servers of {reclaimed} if they were stopped.")),
            ManualTask::urgent(format!("Point your domain and clients at the cluster of {reclaimed}.")),
            ManualTask::later(format!(
                "Restart the clients that connected to {lost}. They may wait for revisions that {reclaimed} has not \
                 reached."
            )),
            ManualTask::later(format!(
                "Set up a new standby. If {lost} returns, keep its API servers stopped and run `etcd-sync rejoin`."
            )),
        ];
        tasks.extend(self.cordons.uncordon_task(reclaimed).map(ManualTask::into_urgent));
        tasks.sort_by_key(|task| !task.urgent);
        tasks
    }
}

impl CommandReport for ReclaimPlan {
    fn text(&self) -> String {
        if self.is_done { self.result_text() } else { String::new() }
    }

    fn json(&self) -> serde_json::Value {
        to_json(PlanJson {
            reclaimed: self.is_done,
            primary: &self.reclaimed,
            reclaimed_earlier_at_ms: self.reclaimed_at_ms,
            overridden_run: &self.run,
            loss: LossJson { cluster: &self.lost, since_run: &self.run, known: false },
            left_to_you: if self.is_done { self.tasks() } else { Vec::new() },
        })
    }
}

/// The JSON document of `undo --reclaim`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PlanJson<'a> {
    reclaimed: bool,
    primary: &'a str,
    reclaimed_earlier_at_ms: Option<UnixMs>,
    overridden_run: &'a str,
    loss: LossJson<'a>,
    left_to_you: Vec<ManualTask>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LossJson<'a> {
    cluster: &'a str,
    since_run: &'a str,
    known: bool,
}
