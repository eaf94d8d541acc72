//! `etcd-sync undo`: reverses a promotion, so that the promoted cluster is the old primary's standby again.

mod dns;
pub mod flags;
mod history;
mod old_primary;
pub mod plan;
mod reclaim;
mod report;
mod steps;

use anyhow::{Context, Error, Result};
use common_kms::Encryption;
use common_text::{count, moment, wrap};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::fence::{is_standby, other_role};
use etcd_sync_core::link::passive::Guards;
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::journal::{Run, State, VolumePods};
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::space::SpaceEstimate;
use etcd_sync_pair::compat::{plans, records};
use etcd_sync_pair::direction::{FIRST_TIMEOUT, observe};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links::others;
use etcd_sync_pair::record::role_change::Committed;
use etcd_sync_pair::record::snapshot::read_snapshot;

use self::dns::{DnsRestore, restore_dns};
use self::flags::UndoConfig;
use self::history::HistorySincePromotion;
use self::old_primary::{check_data, is_superseded, old_primary};
use self::plan::{ChangedKey, UndoRefusal, text};
use self::report::{UndoReport, Undone};
use crate::commands::change::{self, Change};
use crate::kubernetes::volumes;
use crate::output::task::ManualTask;
use crate::output::{CommandOutcome, Ending, Question, refuse, show};
use crate::switch::journal::Journal;
use crate::switch::lock::RunLock;
use crate::switch::role::{BecomeStandby, DemotedPrimary, ending_pods};
use crate::switch::space;
use crate::switch::steps::clear_without_waking;

/// The maximum number of keys that are listed.
const SHOWN: usize = 20;

/// Lists the writes since the promotion, saves them after a confirmation, and restores the role. Exits with 3, because
/// manual tasks remain.
pub async fn run(config: Config, options: UndoConfig) -> Result<Ending> {
    if let Some(reclaim) = &options.reclaim {
        return Box::pin(reclaim::run(config, reclaim, options.confirm)).await;
    }
    let pair = Pair::new(&config)?;
    let encryption = match config.encryption() {
        Ok(encryption) => encryption,
        Err(error) => return Ok(Undo::ending_without_plan(error.into())),
    };
    let command = Undo { pair, encryption, config: &config, options: &options };
    change::run(&command, options.confirm).await
}

struct Undo<'a> {
    config: &'a Config,
    options: &'a UndoConfig,
    /// The standby of this pair is the promoted cluster.
    pair: Pair,
    encryption: Encryption,
}

/// The promotion, and the writes since then.
struct Promoted {
    record: ClusterSnapshot,
    promotion: Promotion,
    /// The promoted cluster's revision at that moment.
    revision: StandbyRevision,
    checkpoint: Checkpoint,
    /// The guards with which it becomes the standby again, and the pods that end then.
    guards: Guards,
    ending: PodList,
    written: Vec<ChangedKey>,
    space: Option<SpaceEstimate>,
    /// The role of the old primary.
    old_role: Role,
    /// The journal's entry of the promotion.
    run: Option<Run>,
}

impl Change for Undo<'_> {
    type Facts = Promoted;
    type Plan = UndoReport;

    async fn read(&self) -> Result<Promoted> {
        let Undo { config, pair, .. } = self;
        let record = read_record(config, pair).await?;
        let promotion = record.promotion.get()?.zip(record.promoted_at());
        let (Role::Primary, Some((promotion, revision)), Some(checkpoint)) =
            (record.role(), promotion, record.checkpoint.get()?)
        else {
            return refuse(UndoRefusal::NotPromoted(
                other_role(record.role_value()).unwrap_or_else(|| "standby".into()),
            ));
        };
        let old_role = old_primary(pair, promotion.primary).await?;
        if old_role == Role::Primary && is_superseded(pair, &record).await? {
            return refuse(UndoRefusal::Superseded);
        }
        let others = others(&pair.standby, &pair.keys).await.context("the links of this cluster cannot be read")?;
        if !others.is_empty() {
            let names: Vec<String> = others.into_iter().map(|link| link.name).collect();
            return refuse(UndoRefusal::OtherLinks(names.join(", ")));
        }
        Box::pin(check_data(config, self.options.confirm)).await?;
        let written = self.history_since(revision).written().await?;
        let space = self.history_since(revision).estimate_space(&written).await?;
        let run = self.read_run(&promotion).await?;
        let guards = Guards::of(&checkpoint).restarting();
        let ending = ending_pods(config, &pair.standby, &self.encryption, &guards).await?;
        Ok(Promoted { record, promotion, revision, checkpoint, guards, ending, written, space, old_role, run })
    }

    fn decide(&self, promoted: &Promoted) -> Result<UndoReport> {
        let plan = Some((promoted.promotion.clone(), promoted.written.clone()));
        Ok(UndoReport { plan, steps: steps::plan(self, promoted), undone: None })
    }

    fn plan_text(&self, report: &UndoReport) -> String {
        let Some((Promotion { run, at_ms, .. }, written)) = &report.plan else { return String::new() };
        let cluster = self.config.standby.label();
        let when =
            format!("UNDO the promotion of {} (run {run}): {cluster} becomes the standby again.", moment(*at_ms));
        let labels = self.config.labels();
        let steps = (1..)
            .zip(&report.steps)
            .map(|(number, step)| wrap(&step.text(&labels), &format!("  {number:2}  "), "      "));
        format!("{}{}Plan\n{}", wrap(&when, "", ""), text(written, SHOWN), String::from_iter(steps))
    }

    async fn question(&self, promoted: &mut Promoted, _: &UndoReport) -> Result<Option<Question>> {
        show(&space::text(promoted.space.as_ref()));
        space::check(promoted.space.as_ref())?;
        let loss = match steps::replaced_values(promoted) {
            0 => "No value that users wrote there is replaced.".to_owned(),
            values => format!("It loses {} written since the promotion, saved first.", count(values, "value")),
        };
        Ok(Some(Question::for_word("undo").changing(&self.config.standby.label(), &loss)))
    }

    async fn execute(&self, promoted: Promoted, report: &mut UndoReport) -> Result<CommandOutcome> {
        let Undo { config, pair, encryption, .. } = self;
        let operation = BecomeStandby { config, pair, encryption, guards: &promoted.guards };
        let with_volumes = volumes::pods_with_volumes(config, pair).await;
        let run_lock = RunLock::acquire(&pair.standby, &pair.keys, "etcd-sync undo").await?;
        let reverted = run_lock.while_locked(self.revert(operation, &promoted)).await;
        run_lock.release().await;
        let (old_role, saved, run) = reverted?;
        let mut tasks = Vec::new();
        // Pods can take minutes to end, and users must not wait for that.
        let wake_old_primary = async {
            if matches!(old_role, Role::Demoted { .. }) && promoted.guards.mode.is_passive() {
                self.demoted_primary().wake_workloads().await;
            }
        };
        let (stopped, dns, ()) = tokio::join!(
            Box::pin(operation.stop_programs(is_standby(&pair.keys))),
            Box::pin(restore_dns(self.options.dns.clone(), run.as_ref())),
            wake_old_primary
        );
        if let Err(error) = stopped {
            tasks.push(ManualTask::urgent(format!(
                "This cluster still acts: {error:#}. The synchronizer tries again. Start it, and wait for \"Start Sync \
                 update\" in its log."
            )));
        }
        tasks.extend(self.remaining_tasks(&old_role, dns, with_volumes).await);
        report.undone = Some(Undone { run: promoted.promotion.run, saved, tasks });
        Ok(CommandOutcome::ActionRequired)
    }

    fn ending_without_plan(error: Error) -> Ending {
        Ending::new(UndoReport::default(), Err(error))
    }
}

impl Undo<'_> {
    fn demoted_primary(&self) -> DemotedPrimary<'_> {
        DemotedPrimary { config: self.config, pair: &self.pair, encryption: &self.encryption }
    }

    fn history_since(&self, promoted: StandbyRevision) -> HistorySincePromotion<'_> {
        HistorySincePromotion { config: self.config, pair: &self.pair, encryption: &self.encryption, promoted }
    }

    /// Reads the run of a promotion. An entry that this release cannot decode stays as it is, and gives `None`.
    async fn read_run(&self, promotion: &Promotion) -> Result<Option<Run>> {
        let key = self.pair.keys.journal_entry(&promotion.run);
        let (entry, _) = self.pair.standby.get(&key).await.context("the journal cannot be read")?;
        Ok(entry.and_then(|kv| records::run(&kv.value).ok()))
    }

    /// Saves the writes, and changes both roles. Returns the old primary's earlier role, the number of saved values,
    /// and the promoting run.
    async fn revert(&self, operation: BecomeStandby<'_>, promoted: &Promoted) -> Result<(Role, usize, Option<Run>)> {
        let Pair { standby, keys, .. } = &self.pair;
        // Keep an unfinished run from changing the roles later.
        if let Some(mut journal) = Journal::open(standby, keys, None).await? {
            journal.abandon().await?;
        }
        let history = self.history_since(promoted.revision);
        let written = history.written().await?;
        let is_by_user = |one: &&ChangedKey| !one.is_by_controller();
        if !written.iter().filter(is_by_user).eq(promoted.written.iter().filter(is_by_user)) {
            return refuse(UndoRefusal::WrittenMeanwhile);
        }
        // The old primary may have changed during the prompt.
        if !self.options.confirm.yes {
            Box::pin(check_data(self.config, self.options.confirm)).await?;
        }
        let prepared = operation.prepare(&promoted.record).await?;
        let saved = history.save(&written).await?;
        let old_role = old_primary(&self.pair, promoted.promotion.primary).await?;
        if let Role::Demoted { token } = &old_role {
            clear_without_waking(self.demoted_primary(), token).await?;
        }
        let key = keys.journal_entry(&promoted.promotion.run);
        let run = self.read_run(&promoted.promotion).await?.map(|run| Run { state: State::Undone, ..run });
        let mark_undone = run.as_ref().map(|run| Op::Put { key, value: plans::encode(run), lease: 0 });
        let change = RoleChange::revert_promotion(keys, &promoted.checkpoint).with_writes(mark_undone);
        match operation.commit(&prepared, &change).await? {
            Committed::Applied(_) => Ok((old_role, saved, run)),
            Committed::Outdated => refuse(UndoRefusal::Changed),
        }
    }

    /// The tasks that remain until the old primary serves the users again.
    async fn remaining_tasks(&self, old_role: &Role, dns: DnsRestore, with_volumes: VolumePods) -> Vec<ManualTask> {
        let Undo { config, pair, .. } = self;
        let mut tasks = Vec::new();
        if matches!(old_role, Role::Demoted { .. }) {
            tasks.push(ManualTask::urgent("Start the old primary's API servers if they were stopped."));
        }
        let stop_pods = volumes::new_standby_tasks(config, pair, with_volumes).await;
        let uncordon = volumes::cordons(config, &pair.primary).await.uncordon_task("the old primary");
        tasks.extend(stop_pods.into_iter().chain(uncordon).map(ManualTask::into_urgent));
        match dns {
            DnsRestore::Restored(addresses) => {
                show(&format!("\nThe domain points at the old primary again: {addresses}.\n"))
            }
            DnsRestore::Manual(what) => tasks.push(ManualTask::urgent(what)),
        }
        tasks.push(ManualTask::later(
            "Restart the clients that connected to this cluster after the promotion. They may wait for revisions that \
         the old primary has not reached.",
        ));
        tasks
    }
}

/// Reads the record of the promoted cluster. If that fails and the old primary is demoted, refuses, because a reclaim
/// is then the way back.
async fn read_record(config: &Config, Pair { standby, keys, .. }: &Pair) -> Result<ClusterSnapshot> {
    let error = match read_snapshot(standby, keys).await {
        Ok(record) => return Ok(record),
        Err(error) => error,
    };
    match observe(config, FIRST_TIMEOUT).await?.roles.stranded {
        Some(_) => refuse(UndoRefusal::NewPrimaryUnavailable(error.to_string())),
        None => Err(error).context("this cluster's record cannot be read"),
    }
}
