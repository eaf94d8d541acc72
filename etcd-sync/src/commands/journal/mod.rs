//! `etcd-sync journal`: shows or abandons runs.

pub mod flags;

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::journal::{Command, Run, State, Step, StepStatus};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::record::snapshot::read_snapshot;
use serde_json::{Value, json};

use self::flags::JournalArgs;
use crate::checks::liveness::PRIMARY_TIMEOUT;
use crate::kubernetes::volumes;
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::output::text::paragraph;
use crate::output::{CommandOutcome, CommandReport, Ending, palette, refuse};
use crate::switch::journal::{Journal, is_out_of_space};
use crate::switch::lock::{RunLock, held_text};
use crate::switch::plan::enable_api_servers_task;
use crate::switch::plan::run_report::{self, table};
use crate::switch::role::DemotedPrimary;
use crate::switch::run_json;
use crate::switch::steps::{Released, clear_demoted, demoted_by, release_rewind};

/// Shows all runs, or one. Exits with code 1 if a run is unfinished or not found.
pub async fn run(config: Config, options: JournalArgs) -> Result<Ending> {
    if options.abandon {
        return abandon(&config, &options).await;
    }
    let keys = StateKeys::new(&config.link);
    let mut runs = Journal::all(&config.standby.etcd()?, &keys).await?;
    // Read the other cluster's journal too, because each run is stored in the cluster that was the standby then.
    let mut unreadable = None;
    if config.follow_roles {
        match read_within(PRIMARY_TIMEOUT, Journal::all(&config.primary.etcd()?, &keys)).await {
            Ok(others) => runs.extend(others),
            Err(error) => unreadable = Some(format!("{error:#}")),
        }
        runs.sort_by(|one, other| one.id.cmp(&other.id));
        runs.dedup_by(|one, other| one.id == other.id);
    }
    let Some(id) = options.run else {
        let outcome = CommandOutcome::success_if(runs.iter().all(|run| run.state != State::Open));
        return Ok(Ending::new(JournalReport::all(&config.link, &runs, unreadable), Ok(outcome)));
    };
    let Some(run) = runs.into_iter().find(|run| run.id == id) else {
        return refuse(match unreadable {
            Some(error) => {
                format!("this cluster's journal has no run {id}, and the other cluster cannot be read: {error}")
            }
            None => format!("the journal of pair {} has no run {id}. `etcd-sync journal` lists all runs", config.link),
        });
    };
    let outcome = CommandOutcome::success_if(run.state != State::Open);
    Ok(Ending::new(JournalReport { text: run_report::text(&run, palette()), json: run_json(&run) }, Ok(outcome)))
}

struct JournalReport {
    text: String,
    json: Value,
}

impl JournalReport {
    /// `unreadable` is the error from reading the other cluster's journal.
    fn all(link: &str, runs: &[Run], unreadable: Option<String>) -> JournalReport {
        let note = |error| paragraph(&format!("The other cluster cannot be read, so its runs are not listed: {error}"));
        JournalReport {
            text: table(runs, link) + &unreadable.as_ref().map(note).unwrap_or_default(),
            json: json!({"runs": Vec::from_iter(runs.iter().map(run_json)), "otherClusterError": unreadable}),
        }
    }
}

impl CommandReport for JournalReport {
    fn text(&self) -> String {
        self.text.clone()
    }

    fn json(&self) -> Value {
        self.json.clone()
    }
}

/// Abandons the unfinished run, and clears the demotion mark of an abandoned run.
async fn abandon(config: &Config, options: &JournalArgs) -> Result<Ending> {
    let pair = Pair::new(config)?;
    // Fail early on a wrong endpoint, because taking the lock would retry for minutes.
    pair.standby.identity().await?;
    let abandon = Box::pin(abandon_open_run(config, &pair, options));
    let (run, message) = match RunLock::acquire(&pair.standby, &pair.keys, &options.by).await {
        Ok(run_lock) => {
            let abandoned = run_lock.while_locked(abandon).await;
            run_lock.release().await;
            abandoned?
        }
        // A full etcd grants no lock, and accepts no further step of the run.
        Err(error) if is_out_of_space(&error) => match RunLock::holder(&pair.standby, &pair.keys).await? {
            Some(holder) => return refuse(held_text(&holder)),
            None => abandon.await?,
        },
        Err(error) => return Err(error),
    };
    let json = json!({"run": run.as_ref().map(run_json), "said": message});
    Ok(Ending::new(JournalReport { text: message, json }, Ok(CommandOutcome::Success)))
}

/// Returns the abandoned run and a message for the operator. Refuses if there is nothing to abandon.
async fn abandon_open_run(config: &Config, pair: &Pair, options: &JournalArgs) -> Result<(Option<Run>, String)> {
    let folder = options.journal_folder.as_deref();
    let primary = Site::primary(config);
    let standby = Site::standby(config);
    let out_of_space = format!(
        "Replication stays stopped, because {} is out of space. Compact and defragment it, run `etcdctl alarm \
         disarm`, and then run `etcd-sync journal --abandon` again.",
        standby.or("the standby")
    );
    // This comes first, so that an interruption cannot leave replication stopped without a run to abandon.
    let rewind_note = match release_rewind(pair).await {
        Ok(None) => None,
        Ok(Some(Released::Unchanged)) => Some("No key was rewound, so replication continues and the undo log stays."),
        Ok(Some(Released::PartlyRewound)) => Some(
            "The standby is partly rewound, so it needs a resync from the primary. Until that ends, it matches no \
             revision.",
        ),
        Err(error) if is_out_of_space(&error) => Some(out_of_space.as_str()),
        Err(error) => return Err(error),
    };
    let Some(mut journal) = Journal::open(&pair.standby, &pair.keys, folder).await? else {
        if let Some(note) = rewind_note {
            return Ok((None, paragraph(note)));
        }
        return clear_stale_mark(config, pair).await;
    };
    // The run cannot promote after this write, because its next journal update fails.
    journal.abandon().await?;
    let run = journal.run().clone();
    let record = read_snapshot(&pair.standby, &pair.keys).await?;
    let promoted_by = record.promotion.known().map(|promotion| promotion.run);
    let mut message = format!("Run {} was abandoned.\n", run.id);
    let mut append = |text: &str| message += &paragraph(text);
    let subject = standby.or("This cluster");
    let cluster = standby.or("this cluster");
    let old_primary = primary.or("the old primary");
    if run.command == Command::Discard {
        append(&match record.role() {
            Role::Standby => {
                format!("{subject} is already the standby. Run `etcd-sync discard` again to finish the copy.")
            }
            _ if run.last(Step::ReturnToWaiting).is_some() => format!(
                "{subject} is still promoted, but its volumes may be waiting. To keep using it, run `etcd-sync \
                 activate` before you start its API servers."
            ),
            _ => format!("{subject} is still promoted, and its data is unchanged."),
        });
    } else if run.command == Command::Undo {
        append(&match record.role() {
            Role::Standby => format!(
                "{subject} is already the standby. Make sure that your domain points at {old_primary}, and that its \
                 API servers run. The synchronizer restores the guards."
            ),
            _ if run.last(Step::ClearDemotion).is_some_and(|step| step.status() != Some(StepStatus::Skipped)) => {
                format!(
                    "{subject} is still promoted, but {old_primary} may have lost its demotion mark and its guards. \
                 Keep {}'s API servers stopped until `etcd-sync rejoin` or `etcd-sync discard`.",
                    primary.or("that cluster")
                )
            }
            _ => format!("{subject} is still promoted, and its data is unchanged."),
        });
    } else if promoted_by.as_ref() == Some(&run.id) {
        let remaining = run.plan.iter().map(|planned| planned.step).filter(|step| !run.is_finished(*step));
        let remaining: Vec<&str> = remaining.map(Step::name).collect();
        append(&format!(
            "The run promoted {cluster}, and it stays the primary. Do the remaining steps yourself: {}. Use \
             `etcd-sync dns switch` and `etcd-sync restart-services`, or see docs/runbook.md.",
            remaining.join(", ")
        ));
    } else if run.last(Step::TakeRole).is_some() {
        append(&format!(
            "The run may have made {cluster} a standby. Run `etcd-sync rejoin` or `etcd-sync run` to finish the copy."
        ));
    } else if run.command == Command::Rejoin && run.last(Step::Promote).is_some() {
        append(&format!("The run may have promoted {}. Check `etcd-sync status`.", primary.or("the other cluster")));
    } else if run.command == Command::Rejoin {
        append("Nothing was changed.");
    } else if record.role() == Role::Primary {
        let run_suffix = promoted_by.map(|by| format!(" (by run {by})")).unwrap_or_default();
        append(&format!(
            "This run promoted nothing, but {cluster} is already the primary{run_suffix}. Do not use {}. Keep its API \
             servers stopped until `etcd-sync rejoin` makes it the standby.",
            primary.or("the other cluster")
        ));
    } else {
        let writers = if run.without_kubernetes { "clients" } else { "API servers" };
        append(&format!(
            "Nothing was promoted. Start {}'s {writers}, if they were stopped.",
            primary.or("the primary")
        ));
        if let Some(note) = rewind_note {
            append(note);
        }
        if run.last(Step::MarkPrimaryDemoted).is_some_and(|step| step.status() != Some(StepStatus::Skipped)) {
            append(&clear_mark(config, pair, &run.id, run.last(Step::Promote).is_some()).await);
        }
        if run.last(Step::StopWriters).is_some() && !run.without_kubernetes {
            let uncordon = volumes::cordons(config, &pair.primary).await.uncordon_task(primary.or("the primary"));
            let distribution = run.primary_distribution.unwrap_or(run.distribution);
            let enable = enable_api_servers_task(distribution, primary.or("the primary"));
            message += &ManualTask::text(&Vec::from_iter(enable.into_iter().chain(uncordon)), palette());
        }
    }
    Ok((Some(run), message))
}

/// Clears the demotion mark of a run that was abandoned while the primary was down.
async fn clear_stale_mark(config: &Config, pair: &Pair) -> Result<(Option<Run>, String)> {
    const FINISHED: &str = "every run is finished, so there is nothing to abandon";
    let token = match read_within(PRIMARY_TIMEOUT, demoted_by(pair)).await {
        Ok(Some(token)) => token,
        Ok(None) => return refuse(FINISHED),
        Err(error) => {
            return refuse(format!(
                "{FINISHED}. The primary cannot be read, so it may keep a demotion mark. Run this command again when \
                 it answers: {error:#}"
            ));
        }
    };
    let record = read_snapshot(&pair.standby, &pair.keys).await?;
    let runs = Journal::all(&pair.standby, &pair.keys).await?;
    let run = runs.into_iter().find(|run| run.id == token);
    let abandoned = run.as_ref().map_or(Promotion::is_unjournaled(&token), |run| run.state == State::Abandoned);
    if record.role() != Role::Standby || !abandoned {
        return refuse(format!(
            "{FINISHED}. The primary keeps the demotion mark of run {token}, because that run switched over from it or \
             belongs to another cluster"
        ));
    }
    let may_have_guards = run.as_ref().is_some_and(|run| run.last(Step::Promote).is_some());
    Ok((run, paragraph(&clear_mark(config, pair, &token, may_have_guards).await)))
}

/// Clears a run's demotion mark on the primary, and describes the result.
async fn clear_mark(config: &Config, pair: &Pair, run: &str, may_have_guards: bool) -> String {
    let clear = async {
        read_within(PRIMARY_TIMEOUT, demoted_by(pair)).await?;
        clear_demoted(DemotedPrimary { config, pair, encryption: &config.encryption_or_none() }, run).await
    };
    let reason = match Box::pin(clear).await {
        Ok(Role::Demoted { token }) => return format!("The primary keeps the demotion mark of another run, {token}."),
        Ok(_) => return "The primary is no longer marked as demoted.".to_owned(),
        Err(error) => format!("{error:#}"),
    };
    let site = Site::primary(config);
    let primary = site.or("the primary");
    let not_cleared = format!("{}'s demotion mark could not be cleared ({reason}).", site.or("The primary"));
    if may_have_guards {
        return format!(
            "{not_cleared} Its pods may be blocked and its controllers held. Run `etcd-sync journal --abandon` again \
             before you start its API servers."
        );
    }
    format!(
        "{not_cleared} It is harmless now, but it blocks the next switchover. When {primary} is up, run `etcd-sync \
         journal --abandon` again, or run this on {primary}: etcdctl del {}",
        printable(&pair.keys.role)
    )
}
