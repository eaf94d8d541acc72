//! `etcd-sync prune`: saves and then deletes surplus keys of the standby.

pub mod flags;
pub mod plan;

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::WriteError;
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use common_runtime::retry;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyValue, Revision, from_printable, printable};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::scope::{self, Scope, content};
use etcd_sync_model::compare::check::{CheckReport, Difference, Finding, SurplusReason};
use etcd_sync_model::saved::{Location, SavedBy};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::space::{SpaceEstimate, growth, growth_by};
use etcd_sync_pair::compare::timed::compare;
use etcd_sync_pair::dependents::{Dependents, Removal};
use etcd_sync_pair::migrate::move_roles;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;
use futures_util::stream::{StreamExt, TryStreamExt, iter};
use serde::Serialize;
use serde_json::Value;

use self::flags::PruneArgs;
use self::plan::{Candidate, PlannedAt, PrunePlan, PruneRefusal, PruneResult, PruneTally, deletion_txn, may_prune};
use crate::commands::change::{Operation, perform};
use crate::output::{
    Answers, CommandOutcome, CommandReport, Decision, Ending, Next, OnRefusal, Question, SetOnFailure, Stop,
    dependents, refuse, to_json,
};
use crate::saved::backup::Backup;
use crate::write_back::primary::on_primary;

/// The maximum number of concurrent deletions.
const DELETES_AT_ONCE: usize = 128;

/// The attempts for a deletion that fails with a transient error.
const TRIES: usize = 5;
const RETRY_DELAY: Duration = Duration::from_millis(500);

const NOT_DELETED: &str = "nothing was deleted";

/// Saves and deletes the selected keys. Exits with code 1 if refused, or if any remain.
pub async fn run(config: Config, options: PruneArgs) -> Result<Ending> {
    let backup = Backup::new(SavedBy::Prune, &config.link, options.backup.clone(), options.in_pod);
    if !options.confirm.dry_run {
        backup.check_terminal().on_refusal(NOT_DELETED)?;
    }
    let pair = Pair::new(&config)?;
    let command = Prune { encryption: config.encryption()?, config: &config, options: &options, pair, backup };
    Ok(perform(&command, options.confirm).await)
}

struct Prune<'a> {
    config: &'a Config,
    options: &'a PruneArgs,
    pair: Pair,
    encryption: Encryption,
    backup: Backup,
}

/// The standby's record, and its selected surplus keys.
struct SurplusFacts {
    record: ClusterSnapshot,
    /// The phase before the comparison.
    phase: Option<Phase>,
    /// The reason for a pause that the comparison observed.
    paused: Option<String>,
    /// `None` if the record rules out a prune.
    plan: Option<PrunePlan>,
    dependents: Vec<KeyValue>,
    space: Option<SpaceEstimate>,
}

impl SurplusFacts {
    fn check_standby(&self, link: &str) -> Result<(), PruneRefusal> {
        let paused = self.paused.as_ref().or(self.record.condition.as_ref().map(|condition| &condition.paused));
        may_prune(link, self.record.role_value(), paused.map(String::as_str), self.phase)
    }
}

impl Operation for Prune<'_> {
    type Facts = SurplusFacts;
    type Plan = PruneReport;

    async fn read(&self) -> Result<SurplusFacts> {
        let Prune { config, options, pair, encryption, backup } = self;
        let Config { scope, link, .. } = config;
        let read_record =
            async || read_snapshot(&pair.standby, &pair.keys).await.context("the standby's record cannot be read");
        let record = read_record().await?;
        let phase = record.checkpoint.get()?.map(|checkpoint| checkpoint.phase);
        let mut facts = SurplusFacts { record, phase, paused: None, plan: None, dependents: Vec::new(), space: None };
        if facts.check_standby(link).is_err() {
            return Ok(facts);
        }
        let error_context = "cannot determine which keys are surplus";
        let report = compare(pair, scope, encryption, false, None, options.timeout, error_context).await?;
        // The standby may have been promoted or paused during the comparison.
        facts.record = read_record().await?;
        facts.paused.clone_from(&report.at.paused);
        let at = PlannedAt {
            link: link.clone(),
            primary_revision: report.at.primary_revision,
            standby_revision: report.at.standby_revision,
            surplus: report.surplus.count,
            now_s: (now_ms().0 / 1_000).cast_signed(),
        };
        let candidates = read_candidates(pair, encryption, scope, &report).await?;
        let surplus = candidates.iter().map(|candidate| candidate.key.clone()).collect();
        let plan = facts.plan.insert(PrunePlan::new(candidates, &options.selection, scope, at));
        let removed = plan.keys.iter().map(|row| row.candidate.key.clone()).collect();
        let removal = Removal { removed, surplus, ..Removal::default() };
        facts.dependents = Dependents { pair, scope, encryption }.without_copy(&removal).await?;
        plan.dependents = dependents::keys(&facts.dependents);
        let saved_growth = growth(plan.keys.iter().map(|row| row.candidate.size_bytes)) + growth_by(&facts.dependents);
        facts.space = backup.estimate_space(pair, saved_growth).await?;
        Ok(facts)
    }

    fn decide(&self, facts: &SurplusFacts, _: &Answers) -> Result<Decision<PruneReport>> {
        facts.check_standby(&self.config.link).or_else(refuse)?;
        let PruneArgs { limit, deletion_limit, accept_deletions, .. } = *self.options;
        let plan = facts.plan.clone().context("the clusters were not compared")?;
        let count = plan.selected;
        let text = plan.text(limit);
        let report = PruneReport { plan, refused: SetOnFailure, error: SetOnFailure, result: None };
        Ok(Decision::new(report, text, |_, text| {
            if count > deletion_limit.max(accept_deletions.unwrap_or(0)) {
                return Stop::refuse(PruneRefusal::TooMany { count, limit: deletion_limit });
            }
            text.push(Backup::space_text(facts.space.as_ref()));
            self.backup.check_space(facts.space.as_ref())?;
            let loss = "It loses the selected surplus keys; they are saved first.";
            let question = Question::for_keys(count, "delete them").changing(&self.config.standby.label(), loss);
            Ok(if count > 0 { Next::Confirm(question) } else { Next::Nothing })
        }))
    }

    async fn execute(&self, facts: SurplusFacts, report: &mut PruneReport) -> Result<CommandOutcome> {
        move_roles(&self.pair.standby).await?;
        let done = report.result.insert(PruneTally::default());
        let saved = self.save(&report.plan, &facts.dependents, done).await?;
        if !saved.is_empty() {
            let location = self.backup.location();
            done.saved_in = Some(location.clone());
            delete_all(&self.pair, self.config, saved, &location, done).await?;
        }
        Ok(CommandOutcome::success_if(done.is_complete()))
    }

    fn refusal_effect(_: &Self::Plan) -> Option<&'static str> {
        Some(NOT_DELETED)
    }
}

impl Prune<'_> {
    /// Saves the keys that are unchanged since the plan, and returns them with their revisions. Also saves `dependents`.
    async fn save(
        &self,
        plan: &PrunePlan,
        dependents: &[KeyValue],
        done: &mut PruneTally,
    ) -> Result<Vec<(Bytes, Revision)>> {
        let Prune { pair, backup, .. } = self;
        let mut file = backup.begin_for(&pair.standby, plan.selected + dependents.len() as u64).await?;
        let planned = plan.keys.iter().map(|row| &row.candidate);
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

#[derive(Serialize)]
struct PruneReport {
    plan: PrunePlan,
    refused: SetOnFailure,
    error: SetOnFailure,
    /// `None` unless the plan was confirmed.
    result: Option<PruneTally>,
}

impl CommandReport for PruneReport {
    fn text(&self) -> String {
        self.result.as_ref().map(PruneTally::text).unwrap_or_default()
    }

    fn json(&self) -> Value {
        to_json(self)
    }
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
        if scope.decide_kv(&kv) != scope::Decision::InScope && reason != SurplusReason::Orphan {
            continue;
        }
        encryption.unwrap_keys(std::slice::from_ref(&kv)).await;
        let header = scope.split(&kv.key).and_then(|_| content::header(&encryption.keyring, &kv));
        candidates.push(Candidate::new(&kv, reason, header));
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
    let has_failed = Cell::new(false);
    let delete = async |(key, mod_revision): (Bytes, Revision)| {
        let result = delete(pair, &config.scope, &key, mod_revision).await;
        has_failed.set(has_failed.get() || result.is_err());
        (key, result)
    };
    let keys = saved.into_iter().take_while(|_| !has_failed.get());
    let mut deletions = iter(keys.map(&delete)).buffered(DELETES_AT_ONCE);
    let mut first_error = None;
    while let Some((key, result)) = deletions.next().await {
        match result {
            Ok(result) => {
                if config.log.detail {
                    tracing::info!(key = %printable(&key), fate = ?result, "pruned");
                }
                done.add(&key, result);
            }
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    let Some(error) = first_error else { return Ok(()) };
    let message = format!(
        "prune stopped after deleting {}. Every key that may have been deleted is saved in {}. Run \
         `etcd-sync prune` again to continue",
        common_text::count(done.deleted, "key"),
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
