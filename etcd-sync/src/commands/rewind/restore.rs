//! `etcd-sync rewind restore`: plans, asks, saves the values that it replaces, and writes the earlier ones to the primary.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use common_text::{count, wrap};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, Phase, cluster_id_text};
use etcd_sync_planner::rejoin;
use etcd_sync_planner::rewind::Selection;
use etcd_sync_planner::rewind::brake::UnrelatedDeletions;
use etcd_sync_planner::rewind::list::before_deletions_since;
use etcd_sync_planner::rewind::restore::{Options, Plan, PrimaryFacts, Section};
use etcd_sync_planner::saved::{Location, SavedBy};
use etcd_sync_session::BRAKE_WINDOW_MS;
use etcd_sync_store::link::compare::CheckError;
use etcd_sync_store::link::pair::Pair;
use etcd_sync_store::link::record::Record;
use etcd_sync_store::link::undo_log::LoadedLog;
use etcd_sync_undo_log::{Moment, Target};
use serde_json::{Value, json};

use super::facts::Clusters;
use super::flags::{RestoreArgs, SectionAction};
use super::write::Writer;
use crate::executor::save_to::SaveTo;
use crate::executor::undo_log;
use crate::output::{Confirmation, Ending, OnRefusal, Outcome, Report, Unconfirmed, confirm, is_refusal, refuse, show};

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the cluster at --standby-endpoints is not a standby with a complete copy, so it has no earlier values")]
    NoCopy,
    #[error("the cluster at --primary-endpoints ({found}) is not this standby's primary ({recorded})")]
    OtherPrimary { recorded: String, found: String },
    #[error("the cluster at --primary-endpoints is no longer the primary")]
    NotPrimary,
    #[error("--to is missing. `etcd-sync rewind list` shows the moments")]
    NoMoment,
    #[error(
        "no selected key was deleted or changed after that moment. Check the selection with `etcd-sync rewind list`"
    )]
    NoChanges,
    #[error("the plan has {}: {}. Pass --{flag}=restore or --{flag}=skip", count(*objects, "object"), section.text(), flag = section.flag())]
    Undecided { section: Section, objects: u64 },
}

#[derive(Default)]
struct RestoreReport {
    moment: Option<Moment>,
    notes: Vec<String>,
    paused_kinds: Vec<String>,
    /// The plan before any section was declined. It is encoded, because the restore changes it.
    plan: Option<Value>,
    saved_in: Option<Location>,
    /// The plan, with the result for each object.
    result: Option<Plan>,
    /// The number of keys per outcome in the text.
    limit: usize,
}

impl Report for RestoreReport {
    fn text(&self) -> String {
        self.result.as_ref().map(|result| format!("\nResult:\n{}", result.text(self.limit))).unwrap_or_default()
    }

    fn json(&self) -> Value {
        let RestoreReport { moment, notes, paused_kinds, plan, saved_in, result, .. } = self;
        json!({
            "moment": moment, "notes": notes, "pausedKinds": paused_kinds, "plan": plan, "refused": null,
            "error": null, "savedIn": saved_in, "result": result.as_ref().map(Plan::json),
        })
    }
}

struct Planned {
    moment: Moment,
    plan: Plan,
    /// Warnings about objects that the plan may lack, or should not have.
    notes: Vec<String>,
}

/// Exits with code 1 if refused, or if a selected object was not restored.
pub(super) async fn run(config: &Config, options: &RestoreArgs) -> Result<Ending> {
    let mut report = RestoreReport { limit: options.limit, ..RestoreReport::default() };
    let result = restore(config, options, &mut report).await.on_refusal("nothing was restored");
    Ok(Ending::new(report, result))
}

async fn restore(config: &Config, options: &RestoreArgs, report: &mut RestoreReport) -> Result<Outcome> {
    let (pair, encryption) = (Pair::new(config)?, config.encryption()?);
    let clusters = Clusters { pair: &pair, scope: &config.scope, encryption: &encryption };
    let (scope, keyring) = (clusters.scope, &*encryption.keyring);
    let role = pair.primary.get(&pair.keys.role).await.context("the primary cannot be read")?.0;
    let Planned { moment, mut plan, notes } = make_plan(config, &clusters, options, role.as_ref()).await?;
    let primary = clusters.primary_facts(&plan).await.context("the primary cannot be read")?;
    plan.check(scope, keyring, &primary);
    for (section, _) in sections(options).into_iter().filter(|(_, action)| *action == Some(SectionAction::Skip)) {
        plan.decline(section, scope, keyring, &primary);
    }
    (report.moment, report.plan) = (Some(moment), Some(plan.json()));
    let values = if options.to.is_some() { "to the values of" } else { "of the objects deleted after" };
    show(&wrap(&format!("RESTORE on the primary, {values} {moment}."), "", ""));
    for note in &notes {
        show(&wrap(note, "NOTE: ", "      "));
    }
    (report.notes, report.paused_kinds) = (notes, plan.paused_kinds.clone());
    show(&plan.text(options.limit));
    if let Some(refusal) = plan.refusal(scope, keyring, &primary, options.allow_unproved_encryption) {
        return refuse(refusal);
    }
    if !options.confirm.dry_run {
        confirm_sections(&mut plan, &clusters, &primary, options)?;
    }
    let planned = plan.planned().count() as u64;
    if planned == 0 {
        show("Nothing to restore.\n");
    } else if !options.confirm.dry_run {
        options.confirm.ask_count(planned, "write them to the primary")?.or_refuse()?;
        // The primary may have changed while the prompts waited.
        let now = clusters.primary_facts(&plan).await.context("the primary cannot be read")?;
        // The samples of a declined resource can still prove an encryption key.
        let (seen_before, samples) = (primary.objects.into_keys().collect(), [primary.samples, now.samples].concat());
        let now = PrimaryFacts { seen_before, samples, ..now };
        plan.check(scope, keyring, &now);
        if let Some(refusal) = plan.refusal(scope, keyring, &now, options.allow_unproved_encryption) {
            return refuse(refusal);
        }
        let replaced: Vec<&KeyValue> = plan.planned().filter_map(|item| item.current.as_ref()).collect();
        if !replaced.is_empty() {
            let place = SaveTo::for_rewind(options.backup.clone(), options.in_pod, &config.link);
            let location = place
                .save((SavedBy::Rewind, &config.link, &pair.primary), &replaced, &pair, rejoin::Refusal::InPod)
                .await?;
            show(&wrap(&format!("The replaced values are saved in {}.", location.describe()), "", ""));
            report.saved_in = Some(location);
        }
        let role = (pair.keys.role.clone(), role.map_or(0, |kv| kv.mod_revision));
        let written = Writer { primary: &pair.primary, scope, keyring, role }.write(&mut plan).await;
        let outcome = Outcome::success_if(plan.is_complete());
        report.result = Some(plan);
        return written.map(|()| outcome);
    }
    Ok(Outcome::success_if(plan.is_complete()))
}

/// Finds the moment and the selected objects that differ from it. `role` is the primary's role key.
async fn make_plan(
    config: &Config,
    clusters: &Clusters<'_>,
    options: &RestoreArgs,
    role: Option<&KeyValue>,
) -> Result<Planned> {
    let Clusters { pair, scope, encryption } = *clusters;
    let mut record = Record::read(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")?;
    check_pair(clusters, &record, role).await?;
    let request = record.approval_request().ok().flatten();
    let brake = request.as_ref().filter(|request| request.topic == Topic::Brake);
    let mut notes = Vec::new();
    let (moment, loaded) = match (&options.to, brake) {
        (Some(to), _) => {
            let loaded = undo_log::load(config, pair).await?;
            (Some(undo_log::resolve(to, &loaded.log)?), Some(loaded))
        }
        // The brake lets the first deletions pass. Without an undo log, only the ones that it stopped can be restored.
        (None, Some(brake)) => match undo_log::load(config, pair).await {
            Ok(loaded) => {
                let since_ms = brake.asked_ms.saturating_sub(BRAKE_WINDOW_MS);
                let revision = before_deletions_since(&loaded.log, since_ms)?;
                if loaded.log.earliest.at_ms > since_ms {
                    notes.push(format!("Deletions before {} are not in the undo log.", loaded.log.earliest));
                }
                (Some(loaded.log.resolve(Target::Revision(revision.unwrap_or(loaded.log.latest)))?), Some(loaded))
            }
            Err(error) if is_refusal(&error) => {
                notes.push(format!("Deletions that reached the standby before the brake are not restored: {error}."));
                (None, None)
            }
            Err(error) => return Err(error),
        },
        (None, None) => return refuse(Refusal::NoMoment),
    };
    let mut logged = BTreeMap::new();
    if let Some((moment, LoadedLog { log, record: newer, .. })) = moment.zip(loaded) {
        let replayed =
            if options.to.is_some() { log.replay(moment.revision) } else { log.replay_deletions(moment.revision) };
        (logged, record) = (replayed.or_else(refuse)?, newer);
    }
    let selection = &Selection::from(&options.selection);
    if let (Some(brake), None) = (brake, &options.to)
        && *selection == Selection::default()
        && let Some(unrelated) = UnrelatedDeletions::find(scope, &brake.evidence, &logged)
    {
        // `--yes` does not answer for the operator.
        if options.confirm.yes && !options.confirm.dry_run {
            return refuse(unrelated);
        }
        notes.push(format!("{unrelated}."));
    }
    let checkpoint = streaming_checkpoint(&record)?;
    let unapplied = clusters.unapplied_keys(checkpoint.applied(), request.is_none() || brake.is_some()).await?;
    if logged.values().all(|value| value.is_displaced) && !unapplied.is_empty() {
        notes.push(
            "The standby has not applied the primary's later changes, so it lacks later edits and new objects.".into(),
        );
    }
    let candidates = clusters.candidates(logged, &unapplied, record.revision).await?;
    let paused = &record.paused_kinds;
    let has_changes = candidates.iter().any(|candidate| selection.matches(scope, &candidate.key));
    if !has_changes && !paused.lacks_objects() {
        return refuse(Refusal::NoChanges);
    }
    let moment = moment.unwrap_or(Moment { revision: checkpoint.applied(), at_ms: checkpoint.at_ms });
    let plan = Plan::new(
        Options { scope, keyring: &encryption.keyring, selection, revert_edits: options.revert_edits, paused },
        candidates,
    );
    Ok(Planned { moment, plan, notes })
}

/// Refuses unless the standby has a complete copy of this primary.
async fn check_pair(clusters: &Clusters<'_>, record: &Record, role: Option<&KeyValue>) -> Result<()> {
    let checkpoint = streaming_checkpoint(record)?;
    let found =
        cluster_id_text(clusters.pair.primary.identity().await.context("the primary cannot be read")?.cluster_id);
    match Role::of_key(role) {
        _ if found != checkpoint.primary => refuse(Refusal::OtherPrimary { recorded: checkpoint.primary, found }),
        _ if !clusters.scope.matches(&checkpoint.scope) => refuse(CheckError::OtherScope),
        Role::None | Role::Primary => Ok(()),
        Role::Standby | Role::Demoted { .. } | Role::Other(_) => refuse(Refusal::NotPrimary),
    }
}

fn streaming_checkpoint(record: &Record) -> Result<Checkpoint> {
    let is_standby = Role::of_key(record.role.as_ref()) == Role::Standby;
    let checkpoint = record.checkpoint()?.filter(|checkpoint| is_standby && checkpoint.phase == Phase::Streaming);
    checkpoint.map_or_else(|| refuse(Refusal::NoCopy), Ok)
}

fn sections(options: &RestoreArgs) -> [(Section, Option<SectionAction>); 2] {
    [(Section::Credentials, options.credentials), (Section::Jobs, options.jobs)]
}

/// Asks about each section that no flag has decided. `--yes` does not answer for the operator.
fn confirm_sections(
    plan: &mut Plan,
    clusters: &Clusters<'_>,
    primary: &PrimaryFacts,
    options: &RestoreArgs,
) -> Result<()> {
    for (section, _) in sections(options).into_iter().filter(|(_, action)| action.is_none()) {
        let objects = plan.count(section);
        if objects == 0 {
            continue;
        }
        if options.confirm.yes {
            return refuse(Refusal::Undecided { section, objects });
        }
        let word = section.flag();
        let prompt = wrap(&format!("The plan has {}: {}.", count(objects, "object"), section.text()), "", "")
            + &format!("Type {word} to restore them, or press Enter to skip them: ");
        match confirm(&prompt, word, false)? {
            Confirmation::Yes => {}
            Confirmation::No(Unconfirmed::OtherAnswer { .. }) => {
                plan.decline(section, clusters.scope, &clusters.encryption.keyring, primary)
            }
            Confirmation::No(Unconfirmed::JsonOutput | Unconfirmed::NoTerminal) => {
                return refuse(Refusal::Undecided { section, objects });
            }
        }
    }
    Ok(())
}
