//! Executes one attempt of a run, and passes the result of each step to the next.

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_runtime::Shutdown;
use common_runtime::clock::now_ms;
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::provenance::LOCAL_KEYS_MAX;
use etcd_sync_core::link::rejoining::{Rejoining, Resync, role_unchanged};
use etcd_sync_model::journal::{Details, Step, StepOutcome};
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::distribution;
use etcd_sync_pair::record::role_change::Committed;
use serde_json::json;

use super::Rejoin;
use super::converge::Synchronizer;
use super::decide::PairState;
use super::late_writes::WriteRecorder;
use super::plan::{ClassifiedKey, Differences, KeyClass, RejoinResult, StartingPoint, recovered_outcome};
use super::report::Report;
use crate::kubernetes::volumes;
use crate::output::site::Site;
use crate::output::{CommandOutcome, is_refusal, show};
use crate::saved::backup::Backup;
use crate::switch::journal::Journal;
use crate::switch::plan::enable_api_servers_task;
use crate::switch::role::BecomeStandby;
use crate::switch::{AttemptResult, PreparedRun, Steps};

/// The steps in which the commands differ: all but the copy and the final comparison.
pub trait OwnSteps {
    async fn execute(&mut self, step: Step, attempt: &mut Attempt<'_>, journal: &mut Journal) -> Result<StepOutcome>;
}

/// The state of one attempt.
pub struct Attempt<'a> {
    pub rejoin: &'a Rejoin<'a>,
    pub state: &'a PairState,
    /// The old cluster as it was read. Every write requires its role to be unchanged.
    pub decided: ClusterSnapshot,
    pub done: RejoinResult,
    stop: Shutdown,
    backup: Backup,
    /// The keys that the old cluster keeps.
    local_keys: Vec<Bytes>,
    /// The record of the role change, from the moment at which the values are saved.
    rejoining: Option<Rejoining>,
    /// Saves the writes that follow the saved values.
    recorder: Option<WriteRecorder>,
    synchronizer: Option<Synchronizer>,
}

struct AllSteps<'a, S> {
    start: StartingPoint,
    /// The reason why there is nothing to do.
    skipped: Option<String>,
    attempt: Attempt<'a>,
    own: S,
}

impl Rejoin<'_> {
    /// Executes the work in `report`, and adds the result.
    pub async fn execute(
        &self,
        state: &PairState,
        mut prepared: PreparedRun,
        own: impl OwnSteps,
        report: &mut Report,
    ) -> Result<CommandOutcome> {
        let Rejoin { config, pair, terms, .. } = self;
        let (start, run) = report.work.take().context("no run is planned")?;
        prepared.run = run;
        state.changes.iter().try_for_each(|changes| changes.backup.check_later_values())?;
        let attempt = Attempt::new(self, state, &start)?;
        // A failure must not be reported as nothing to do.
        let mut steps = AllSteps { start, skipped: report.skipped.take(), attempt, own };
        let executor = self.executor();
        if steps.skipped.is_some() {
            show("An earlier run was interrupted before it recorded its end. Recording it now.\n");
            let AttemptResult { run, error } = Box::pin(executor.execute(prepared, &mut steps)).await?;
            show(&(executor.journal_copy(&run) + "\n"));
            error.map_or(Ok(()), Err)?;
            report.run = Some(run);
            report.skipped = steps.skipped;
            return Ok(report.outcome_of_plan());
        }
        let with_volumes = volumes::pods_with_volumes(config, pair).await;
        let (run, error) = match Box::pin(executor.execute(prepared, &mut steps)).await {
            Ok(AttemptResult { run, error }) => (Some(run), error),
            Err(error) if is_refusal(&error) => return Err(error),
            Err(error) => (None, Some(error)),
        };
        let mut done = std::mem::take(&mut steps.attempt.done);
        if error.is_none() {
            if config.follow_roles && done.proof.is_some() {
                done.synchronizer = self.hand_over().await;
            }
            // The report asks to start the API servers even without this command.
            if let Ok(distribution) = distribution::recognize(&pair.standby, &config.scope).await {
                report.manual_tasks.extend(enable_api_servers_task(distribution, report.standby.or("the standby")));
            }
            report.manual_tasks.extend(volumes::new_standby_tasks(config, pair, with_volumes).await);
            let cordoned = terms.original_primary;
            let cordons = volumes::cordons(config, pair.etcd(cordoned)).await;
            let site = Site::new(config.connection(cordoned).name());
            report.manual_tasks.extend(cordons.uncordon_task(site.or(&format!("the {cordoned}"))));
        }
        // Report even after an error, because the role may have changed and values may be saved.
        let outcome = CommandOutcome::success_if(done.is_good());
        report.journal_copy = run.as_ref().map(|run| executor.journal_copy(run)).unwrap_or_default();
        report.has_failed = error.is_some();
        report.result = Some(done);
        report.run = run;
        error.map_or(Ok(outcome), Err)
    }
}

impl<'a> Attempt<'a> {
    fn new(rejoin: &'a Rejoin<'a>, state: &'a PairState, start: &StartingPoint) -> Result<Self> {
        let mut attempt = Attempt {
            rejoin,
            state,
            decided: state.clusters.old.record.clone(),
            done: RejoinResult::default(),
            stop: Shutdown::on_signals().context("cannot listen for signals")?,
            backup: state.changes.as_ref().map_or_else(|| rejoin.backup(), |changes| changes.backup.clone()),
            local_keys: Vec::new(),
            rejoining: None,
            recorder: None,
            synchronizer: None,
        };
        if let StartingPoint::RoleChanged(rejoining) = start {
            attempt.done.saved = rejoining.saved;
            attempt.done.saved_in = (!rejoining.file.is_empty()).then(|| rejoining.file.clone());
            attempt.rejoining = Some(rejoining.clone());
        }
        Ok(attempt)
    }

    /// The differences that the operator has confirmed.
    pub fn planned(&self) -> Result<&'a Differences> {
        Ok(&self.state.changes.as_ref().context("this run has already changed the role")?.differences)
    }

    /// The operation that makes the old cluster a standby.
    pub fn become_standby(&self) -> BecomeStandby<'a> {
        self.rejoin.become_standby(&self.state.clusters.rules)
    }

    /// Compares the keys that differ or have changed since the plan, and saves the values that the old cluster will
    /// lose. `observe` is called for every key.
    pub async fn save(&mut self, mut observe: impl FnMut(&ClassifiedKey)) -> Result<Differences> {
        let planned = self.planned()?;
        let Attempt { rejoin, state: PairState { clusters, terms, .. }, backup, local_keys, .. } = self;
        let from = rejoin.standby_revision().await?;
        let mut file = backup.begin(clusters.old.id, from.get(), planned.to_save())?;
        // Start the watch before the first page, so that no later write is missed.
        let recorder = rejoin.record_writes(backup, clusters.old.id, from + 1);
        let walked = rejoin.compare(clusters, planned.divergence, |one| {
            observe(one);
            if let Some(kv) = one.value_to_save() {
                file.add(kv, one.reason_to_save(&planned.divergence, terms.is_discard()))?;
            } else if one.class == KeyClass::KeptLocal {
                local_keys.push(Bytes::copy_from_slice(&one.key));
            }
            if local_keys.len() > LOCAL_KEYS_MAX {
                let target = terms.target;
                bail!("more than {LOCAL_KEYS_MAX} keys on the {target} are filtered by content. Narrow the scope");
            }
            Ok(())
        });
        let differences = Box::pin(walked).await.context("the keys cannot be saved, so nothing was changed")?;
        let saved = file.keys();
        let role = role_unchanged(&rejoin.pair.keys, clusters.old.record.role_entry.as_ref());
        let saved_in = backup.finish(file, &rejoin.pair, &role).await?.map(|location| location.name().to_owned());
        self.rejoining = Some(Rejoining {
            format: Rejoining::FORMAT,
            primary: clusters.new.id,
            from,
            file: saved_in.clone().unwrap_or_default(),
            saved,
            at_ms: now_ms(),
            done: false,
        });
        self.recorder = Some(recorder);
        self.done.saved = saved;
        self.done.saved_in = saved_in;
        Ok(differences)
    }

    /// Records the keys that the old cluster keeps as its local keys.
    pub async fn record_local_keys(&self) -> Result<()> {
        self.rejoin.replace_ledger(self.decided.role_entry.as_ref(), &self.local_keys).await
    }

    /// The records that are stored with the role. `deletions` is the approved number of deletions.
    pub fn role_records(&mut self, deletions: u64) -> Result<(Rejoining, Resync)> {
        let rejoining = self.rejoining.as_mut().context("the values were not saved yet")?;
        rejoining.at_ms = now_ms();
        let clusters = &self.state.clusters;
        let writes = clusters.old.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.writes);
        let scope = self.rejoin.config.scope.fingerprint();
        Ok((rejoining.clone(), Resync { scope, writes, deletions, pods: clusters.rules.clone() }))
    }

    /// Changes the role, and returns the outcome for the `cluster` of that name. Fails if it is no longer as decided.
    pub async fn commit_role(&mut self, change: &RoleChange, cluster: &str) -> Result<StepOutcome> {
        if let Committed::Outdated = self.become_standby().commit(&self.decided, change).await? {
            bail!(
                "the role was not changed, because another client changed it first or the run was abandoned. Check \
                 `etcd-sync status`, then run this command again"
            );
        }
        self.done.role_changed = true;
        let primary = self.state.clusters.new.id;
        let message = format!("{cluster} is now the standby of cluster {primary}");
        Ok(StepOutcome::done(Details::BecameStandby { primary }, message))
    }

    async fn converge(&mut self, journal: &mut Journal) -> Result<StepOutcome> {
        let rejoin = self.rejoin;
        let stop = &self.stop;
        let saved_until = self.rejoining.as_ref().context("the role was not changed yet")?.from;
        let recorder = self.recorder.take();
        let recorder =
            recorder.unwrap_or_else(|| rejoin.record_writes(&self.backup, self.state.clusters.old.id, saved_until + 1));
        let operation = self.become_standby();
        let mut synchronizer = None;
        let hold_and_copy = async {
            operation.stop_programs(is_standby(&rejoin.pair.keys)).await?;
            rejoin.converge(synchronizer.insert(Synchronizer::start(rejoin, stop)?)).await
        };
        let copy = unless_interrupted(stop.clone(), Box::pin(hold_and_copy));
        // Report other clients' writes even if the copy fails.
        let (converged, late_writes) = match recorder.record_during(copy, || rejoin.standby_revision()).await {
            Ok(results) => results,
            Err(error) => {
                let others = rejoin.other_candidates().await?;
                if let Some(synchronizer) = synchronizer {
                    synchronizer.stop().await?;
                }
                return Err(if others.is_empty() {
                    error
                } else {
                    error.context(format!(
                        "the synchronizer {} is still copying{}, and overwrites values that cannot be saved. Stop it \
                         now (kubectl scale deployment etcd-sync --replicas=0 in its namespace, or stop its service)",
                        others.join(", "),
                        Site::standby(rejoin.config).after("to")
                    ))
                });
            }
        };
        let done = &mut self.done;
        if let Some(backup) = &late_writes.backup {
            let stored = backup.store(&rejoin.pair, &is_standby(&rejoin.pair.keys)).await;
            // If the values could not be moved into etcd, they are lost with the pod.
            done.is_later_file_ephemeral = stored.is_err();
            done.later_saved_in = Some(stored.unwrap_or_else(|_| backup.unstored_location()).name().to_owned());
        }
        done.later_saved = late_writes.written;
        done.later_deleted = late_writes.deleted;
        done.compacted = late_writes.compacted;
        if converged.is_err() && done.later_saved_in.is_some() {
            journal.note(json!({ "laterSavedIn": done.later_saved_in, "laterSaved": done.later_saved })).await?;
        }
        (done.revision, done.synchronizer) = converged?;
        self.synchronizer = synchronizer;
        Ok(self.done.converge_outcome(rejoin.terms))
    }

    async fn prove(&mut self, journal: &mut Journal) -> Result<StepOutcome> {
        let rejoining = self.rejoining.as_ref().context("the role was not changed yet")?;
        let comparison = self.rejoin.run_final_comparison().await?;
        let outcome = comparison.step_outcome(self.rejoin.terms);
        self.done.proof = Some(comparison);
        // A later attempt with nothing left to do reads the result from this note.
        journal.note(serde_json::to_value(&outcome)?).await?;
        self.rejoin.finish(rejoining).await?;
        Ok(outcome)
    }
}

impl<S: OwnSteps> Steps for AllSteps<'_, S> {
    async fn recover_outcome(&mut self, step: Step, journal: &mut Journal) -> Result<Option<StepOutcome>> {
        Ok(match &self.start {
            StartingPoint::Diverged(_) => None,
            StartingPoint::RoleChanged(rejoining) => recovered_outcome(rejoining, step),
            StartingPoint::Standby(_) if step == Step::Prove => {
                let stored_note = journal.run().note(step).cloned().and_then(|note| serde_json::from_value(note).ok());
                let unknown = "no comparison is recorded; run `etcd-sync check --deep`";
                Some(stored_note.unwrap_or_else(|| StepOutcome::warned(Details::EarlierAttempt, unknown)))
            }
            StartingPoint::Standby(_) => {
                self.skipped.clone().map(|reason| StepOutcome::skipped(Details::EarlierAttempt, reason))
            }
        })
    }

    async fn execute(&mut self, step: Step, journal: &mut Journal) -> Result<StepOutcome> {
        let AllSteps { attempt, own, .. } = self;
        let stop = attempt.stop.clone();
        match step {
            Step::Converge => Box::pin(attempt.converge(journal)).await,
            Step::Prove => unless_interrupted(stop, Box::pin(attempt.prove(journal))).await,
            _ => unless_interrupted(stop, Box::pin(own.execute(step, attempt, journal))).await,
        }
    }

    // Stops the embedded synchronizer, which releases its leadership.
    async fn close(&mut self) -> Result<()> {
        match self.attempt.synchronizer.take() {
            Some(synchronizer) => synchronizer.stop().await,
            None => Ok(()),
        }
    }
}

/// Runs `work`, and cancels it on a shutdown signal.
async fn unless_interrupted<T>(mut stop: Shutdown, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        () = stop.requested() => bail!("interrupted. Run this command again to continue"),
        done = work => done,
    }
}
