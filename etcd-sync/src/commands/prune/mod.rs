//! `etcd-sync prune`: saves and then deletes surplus keys of the standby.

pub mod flags;
pub mod plan;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::WriteError;
use common_kms::Encryption;
use common_runtime::retry;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyValue, Revision, from_printable, printable};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::scope::{Decision, Scope, content};
use etcd_sync_model::compare::check::{CheckReport, Difference, Finding, SurplusReason};
use etcd_sync_model::saved::{Location, SavedBy};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::space::{growth, growth_by};
use etcd_sync_pair::compare::timed::compare;
use etcd_sync_pair::dependents::{Dependents, Removal};
use etcd_sync_pair::migrate::move_roles;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;
use futures_util::stream::{StreamExt, TryStreamExt, iter};
use serde::Serialize;
use serde_json::Value;

use self::flags::PruneArgs;
use self::plan::{
    Candidate, OutcomeJson, PlanJson, PlannedAt, PrunePlan, PruneResult, PruneTally, deletion_txn, may_delete,
    may_prune,
};
use crate::commands::change::{self, Change};
use crate::output::{CommandOutcome, CommandReport, Ending, Question, SetOnFailure, dependents, refuse, to_json};
use crate::saved::backup::Backup;
use crate::write_back::primary::on_primary;

/// The maximum number of concurrent deletions.
const DELETES_AT_ONCE: usize = 128;

/// The attempts for a deletion that fails with a transient error.
const TRIES: usize = 5;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Saves and deletes the selected keys. Exits with code 1 if refused, or if any remain.
pub async fn run(config: Config, options: PruneArgs) -> Result<Ending> {
    let pair = Pair::new(&config)?;
    let command = Prune { encryption: config.encryption()?, config: &config, options: &options, pair };
    Ok(change::run(&command, options.confirm).await)
}

struct Prune<'a> {
    config: &'a Config,
    options: &'a PruneArgs,
    pair: Pair,
    encryption: Encryption,
}

impl Change for Prune<'_> {
    /// The plan, and the values of its dependents.
    type Facts = (PrunePlan, Vec<KeyValue>);
    type Plan = PruneReport;

    async fn read(&self) -> Result<Self::Facts> {
        let Prune { config, options, pair, encryption } = self;
        let record = read_snapshot(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")?;
        let checkpoint = record.checkpoint.get()?;
        ensure_prunable(&config.link, &record, checkpoint.as_ref(), None)?;
        let error_context = "cannot determine which keys are surplus";
        let report = compare(pair, &config.scope, encryption, false, options.timeout, error_context).await?;
        // The standby may have been promoted or paused during the comparison.
        let record = read_snapshot(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")?;
        ensure_prunable(&config.link, &record, checkpoint.as_ref(), report.at.paused.as_deref())?;
        let candidates = read_candidates(pair, encryption, &config.scope, &report).await?;
        let at = PlannedAt {
            link: config.link.clone(),
            primary_revision: report.at.primary_revision,
            standby_revision: report.at.standby_revision,
            surplus: report.surplus.count,
            now_s: i64::try_from(unix_time().as_secs()).unwrap_or(i64::MAX),
        };
        let plan = PrunePlan::new(candidates, &options.selection(), &config.scope, at);
        let removed = plan.selected.iter().map(|row| row.candidate.key.clone()).collect();
        let search = Dependents { pair, scope: &config.scope, encryption };
        Ok((plan, search.without_copy(&Removal { removed, ..Removal::default() }).await?))
    }

    fn decide(&self, (plan, dependents): &Self::Facts) -> Result<PruneReport> {
        let plan = PrunePlan { dependents: dependents::keys(dependents), ..plan.clone() };
        Ok(PruneReport { plan, done: None, saved_in: None })
    }

    fn plan_text(&self, report: &PruneReport) -> String {
        report.plan.text(self.options.limit)
    }

    async fn question(&self, (_, dependents): &mut Self::Facts, report: &mut PruneReport) -> Result<Option<Question>> {
        let count = report.plan.count();
        may_delete(count, self.options.deletion_limit, self.options.accept_deletions).or_else(refuse)?;
        let saved_growth = growth(report.plan.selected.iter().map(|row| row.candidate.size_bytes));
        self.backup().show_and_check_space(&self.pair, saved_growth + growth_by(&*dependents)).await?;
        if !self.options.confirm.dry_run {
            self.backup().check_terminal()?;
        }
        let loss = "It loses the selected surplus keys; they are saved first.";
        Ok((count > 0).then(|| Question::for_keys(count, "delete them").changing(&self.config.standby.label(), loss)))
    }

    async fn execute(&self, (_, dependents): Self::Facts, report: &mut PruneReport) -> Result<CommandOutcome> {
        move_roles(&self.pair.standby).await?;
        let done = report.done.insert(PruneTally::default());
        let backup = self.backup();
        let saved = self.save(&backup, &report.plan, &dependents, done).await?;
        if !saved.is_empty() {
            let location = report.saved_in.insert(backup.location());
            delete_all(&self.pair, self.config, saved, location, done).await?;
        }
        Ok(CommandOutcome::success_if(done.is_complete()))
    }

    fn refusal_effect(_: &Self::Plan) -> Option<&'static str> {
        Some("nothing was deleted")
    }
}

impl Prune<'_> {
    fn backup(&self) -> Backup {
        Backup::new(SavedBy::Prune, &self.config.link, self.options.backup.clone(), self.options.in_pod)
    }

    /// Saves the keys that are unchanged since the plan, and returns them with their revisions. Also saves `dependents`.
    async fn save(
        &self,
        backup: &Backup,
        plan: &PrunePlan,
        dependents: &[KeyValue],
        done: &mut PruneTally,
    ) -> Result<Vec<(Bytes, Revision)>> {
        let pair = &self.pair;
        let mut file = backup.begin_for(&pair.standby, plan.count() + dependents.len() as u64).await?;
        let planned = plan.selected.iter().map(|row| &row.candidate);
        let values = pair.standby.get_many(planned.clone().map(|planned| planned.key.clone()), 0);
        let mut reads = iter(planned).zip(values);
        let mut saved = Vec::new();
        while let Some((planned, read)) = reads.next().await {
            match read.context("a key cannot be read: nothing was deleted")? {
                None => done.add(&planned.key, PruneResult::Gone),
                Some(kv) if kv.mod_revision != planned.mod_revision => done.add(&planned.key, PruneResult::Changed),
                Some(kv) => {
                    file.add(&kv, Reason::Pruned)?;
                    saved.push((planned.key.clone(), kv.mod_revision));
                }
            }
        }
        if !saved.is_empty() {
            dependents.iter().try_for_each(|kv| file.add(kv, Reason::Dependent))?;
        }
        backup.finish(file, pair, &is_standby(&pair.keys)).await?;
        Ok(saved)
    }
}

struct PruneReport {
    plan: PrunePlan,
    /// `None` unless the plan was confirmed.
    done: Option<PruneTally>,
    saved_in: Option<Location>,
}

impl CommandReport for PruneReport {
    fn text(&self) -> String {
        self.done.as_ref().map(|done| done.text(self.saved_in.as_ref())).unwrap_or_default()
    }

    fn json(&self) -> Value {
        let result = self.done.as_ref().map(|done| done.json(self.saved_in.as_ref()));
        to_json(PruneJson { plan: self.plan.json(), refused: SetOnFailure, error: SetOnFailure, result })
    }
}

/// Refuses unless the standby can be pruned. `paused` is the reason for a pause that the comparison observed.
fn ensure_prunable(
    link: &str,
    record: &ClusterSnapshot,
    checkpoint: Option<&Checkpoint>,
    paused: Option<&str>,
) -> Result<()> {
    let role = record.role_value();
    let paused = paused.or(record.condition.as_ref().map(|condition| &condition.paused[..]));
    may_prune(link, role, paused, checkpoint.map(|checkpoint| checkpoint.phase)).or_else(refuse)
}

/// Reads the surplus keys, and keeps only the headers of their values.
async fn read_candidates(
    pair: &Pair,
    encryption: &Encryption,
    scope: &Scope,
    report: &CheckReport,
) -> Result<Vec<Candidate>> {
    let key_and_reason = |finding: &Finding| {
        let reason = match finding.difference {
            Difference::Surplus(reason) => reason,
            _ => SurplusReason::Leftover,
        };
        Some((from_printable(&finding.key)?, reason))
    };
    let (keys, reasons): (Vec<_>, Vec<_>) = report.surplus.first.iter().filter_map(key_and_reason).unzip();
    let mut values = pair.standby.get_many(keys, 0);
    let mut candidates = Vec::new();
    for reason in reasons {
        let Some(kv) = values.try_next().await.context("the surplus keys cannot be read")?.flatten() else { continue };
        if scope.decide_kv(&kv) != Decision::InScope && reason != SurplusReason::Orphan {
            continue;
        }
        // Copy the key, because a slice would keep the whole response in memory.
        let kv = KeyValue { key: Bytes::copy_from_slice(&kv.key), ..kv };
        encryption.unwrap_keys(std::slice::from_ref(&kv)).await;
        let header = scope.split(&kv.key).and_then(|_| content::header(&encryption.keyring, &kv));
        candidates.push(Candidate::new(&kv, reason, header.as_ref()));
    }
    Ok(candidates)
}

/// Deletes the keys that are saved in `location`, until the first error.
async fn delete_all(
    pair: &Pair,
    config: &Config,
    saved: Vec<(Bytes, Revision)>,
    location: &Location,
    done: &mut PruneTally,
) -> Result<()> {
    let failed = AtomicBool::new(false);
    let delete = |(key, mod_revision): (Bytes, Revision)| {
        let failed = &failed;
        async move {
            if failed.load(Ordering::Relaxed) {
                return None;
            }
            let result = delete(pair, &config.scope, &key, mod_revision).await;
            failed.fetch_or(result.is_err(), Ordering::Relaxed);
            Some((key, result))
        }
    };
    let mut deletions = iter(saved).map(delete).buffered(DELETES_AT_ONCE);
    let mut first_error = None;
    while let Some(deleted) = deletions.next().await {
        match deleted {
            Some((key, Ok(result))) => {
                if config.log.detail {
                    tracing::info!(key = %printable(&key), fate = ?result, "pruned");
                }
                done.add(&key, result);
            }
            Some((_, Err(error))) => first_error = first_error.or(Some(error)),
            None => {}
        }
    }
    let Some(error) = first_error else { return Ok(()) };
    let message = format!(
        "prune stopped after deleting {}. Every key that may have been deleted is saved in {}. Run \
         `etcd-sync prune` again to continue",
        common_text::count(done.count(PruneResult::Deleted), "key"),
        location.describe()
    );
    Err(error.context(message))
}

/// Deletes a key, unless it changed after it was saved or the primary has it now.
async fn delete(pair: &Pair, scope: &Scope, key: &Bytes, mod_revision: Revision) -> Result<PruneResult> {
    // A key is no longer an orphan if the primary has its namespace again.
    let namespace = content::namespace_key(scope, key).filter(|_| !scope.in_scope(key));
    if on_primary(&pair.primary, scope, namespace.as_ref().unwrap_or(key)).await? {
        return Ok(PruneResult::OnPrimary);
    }
    let mut tries = 1;
    let mut sent = false;
    loop {
        let error = match pair.standby.txn(deletion_txn(&pair.keys, key, mod_revision)).await {
            Ok(reply) => {
                // If the key is gone after an attempt with an unknown outcome, count it as deleted by this command.
                let result = PruneResult::from_reply(&reply)?;
                return Ok(if sent && result == PruneResult::Gone { PruneResult::Deleted } else { result });
            }
            Err(WriteError::NotApplied(error)) => error,
            Err(WriteError::Unknown(error)) => {
                sent = true;
                error
            }
        };
        // Read the key to learn the outcome. A retry uses the same revision compare.
        match pair.standby.get(key).await?.0 {
            None if sent => return Ok(PruneResult::Deleted),
            None => return Ok(PruneResult::Gone),
            Some(kv) if kv.mod_revision != mod_revision => return Ok(PruneResult::Changed),
            Some(_) if tries < TRIES && error.is_transient() => tries += 1,
            Some(_) => return Err(error.into()),
        }
        tokio::time::sleep(retry::jitter(RETRY_DELAY)).await;
    }
}

fn unix_time() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// The JSON document of `prune`.
#[derive(Serialize)]
struct PruneJson<'a> {
    plan: PlanJson<'a>,
    refused: SetOnFailure,
    error: SetOnFailure,
    result: Option<OutcomeJson<'a>>,
}
