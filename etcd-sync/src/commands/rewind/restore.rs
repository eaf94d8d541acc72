//! `etcd-sync rewind restore`: plans, asks, saves the values that it replaces, and writes the earlier ones to the primary.

use std::sync::Arc;

use anyhow::{Context, Result};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use common_text::{count, wrap};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::object::key_value;
use etcd_sync_model::saved::{Location, SavedBy};
use etcd_sync_pair::cluster::space::{SpaceEstimate, SpaceGuard, growth_by};
use etcd_sync_undo_log::Moment;
use serde::Serialize;
use serde_json::Value;

use super::earlier::read_offer;
use super::flags::{RestoreArgs, SectionAction};
use super::snapshot::OpenSnapshot;
use super::source::{Offer, SnapshotFacts, resolve_kinds};
use super::target::{Peer, Target};
use super::write::write;
use super::{from_saved, from_snapshot};
use crate::output::{
    CommandOutcome, CommandReport, Confirmation, Ending, OnRefusal, Question, SetOnFailure, Unconfirmed, confirm,
    refuse, show, to_json,
};
use crate::saved::backup::Backup;
use crate::write_back::Selection;
use crate::write_back::plan::{
    ItemJson, NO_ADMISSION, Options, PrimaryFacts, Section, State, WriteBackPlan, WriteBackRefusal,
};
use crate::write_back::target::Primary;

const UNREADABLE: &str = "the primary cannot be read";

#[derive(Debug, thiserror::Error)]
enum RewindRestoreRefusal {
    #[error("no selected key is known to have changed in that time. Check the selection with `etcd-sync rewind list`")]
    NoChanges,
    #[error("no selected key is among the saved values. --dry-run without a selection lists them")]
    NotSaved,
    #[error("the plan has {}: {}. Pass --{flag}=restore or --{flag}=skip", count(*objects, "object"), section.text(), flag = section.flag())]
    Undecided { section: Section, objects: u64 },
    #[error("the other cluster cannot be read, and may have taken over. If users work on {0}, pass --accept-unchecked")]
    Unchecked(String),
    #[error("the snapshot is not known to be of this cluster. If it is the right file, pass --accept-other-cluster")]
    OtherCluster,
    #[error(
        "no live value shows that the API servers can read {0} as it would be written. Pass their present \
         EncryptionConfiguration as --encryption-config, and that of the snapshot as --snapshot-encryption-config. If no \
         object of that resource has the present key yet, first create one with kubectl. Only if every API server has \
         that very key, pass --allow-unproved-encryption. With a wrong key, the whole resource becomes unreadable"
    )]
    UnprovedEncryption(String),
    #[error(
        "{key} cannot be decrypted ({why}). Pass the EncryptionConfiguration of the snapshot's time as \
         --snapshot-encryption-config, and the present one as --encryption-config"
    )]
    Undecryptable { key: String, why: String },
}

#[derive(Default)]
struct RestoreReport {
    /// The endpoints of the cluster that is written to.
    target: Option<String>,
    moment: Option<Moment>,
    snapshot: Option<SnapshotFacts>,
    notes: Vec<String>,
    paused_kinds: Vec<String>,
    /// The commands that keep the disks of terminating claims.
    protect_disks: Vec<String>,
    /// The plan before any section was declined. It is encoded, because the restore changes it.
    plan: Option<Vec<ItemJson>>,
    space: Option<SpaceEstimate>,
    saved_in: Option<Location>,
    /// The plan, with the result for each object.
    result: Option<(WriteBackPlan, Arc<Scope>)>,
    /// The number of keys per outcome in the text.
    limit: Option<usize>,
}

impl CommandReport for RestoreReport {
    fn text(&self) -> String {
        let text = |(plan, scope): &(WriteBackPlan, Arc<Scope>)| format!("\nResult:\n{}", plan.text(scope, self.limit));
        self.result.as_ref().map(text).unwrap_or_default()
    }

    fn json(&self) -> Value {
        let RestoreReport { target, moment, notes, paused_kinds, protect_disks, plan, saved_in, result, .. } = self;
        to_json(RestoreJson {
            target: target.as_deref(),
            moment: moment.as_ref(),
            snapshot: self.snapshot.as_ref(),
            notes,
            paused_kinds,
            protect_disks,
            plan: plan.as_deref(),
            space: self.space,
            refused: SetOnFailure,
            error: SetOnFailure,
            saved_in: saved_in.as_ref(),
            result: result.as_ref().map(|(plan, _)| plan.json()),
        })
    }
}

/// Exits with code 1 if refused, if a selected object was not restored, or if the source has a gap.
pub(super) async fn run(config: &Config, options: &RestoreArgs) -> Result<Ending> {
    let mut report = RestoreReport { limit: options.limit, ..RestoreReport::default() };
    let result = Box::pin(restore(config, options, &mut report)).await.on_refusal("nothing was restored");
    Ok(Ending::new(report, result))
}

async fn restore(config: &Config, options: &RestoreArgs, report: &mut RestoreReport) -> Result<CommandOutcome> {
    let encryption = config.encryption()?;
    let keyring = &encryption.keyring;
    let target = Target::find(config).await?;
    report.target = Some(target.endpoints.clone());
    let (mut offer, scope, selection) = Box::pin(read_source(config, &encryption, &target, options)).await?;
    show_title(&target, &mut offer, report);
    let scope = &scope;
    let primary = Primary { etcd: &target.pair.primary, scope, encryption: &encryption };
    let mut plan = select(primary, &mut offer, selection, options).await?;
    let facts = primary.check(&mut plan, PrimaryFacts::default()).await.context(UNREADABLE)?;
    for (section, _) in sections(options).into_iter().filter(|(_, action)| *action == Some(SectionAction::Skip)) {
        plan.decline(section, scope, keyring, &facts);
    }
    show_plan(&plan, scope, report);
    let check_safety = |plan: &WriteBackPlan, facts: &PrimaryFacts| match plan.refusal(
        scope,
        keyring,
        facts,
        options.allow_unproved_encryption,
    ) {
        Some(WriteBackRefusal::KeyNotInUse { key }) if offer.snapshot.is_some() => {
            refuse(RewindRestoreRefusal::UnprovedEncryption(key))
        }
        Some(WriteBackRefusal::Undecryptable { key, why }) if offer.snapshot.is_some() => {
            refuse(RewindRestoreRefusal::Undecryptable { key, why })
        }
        harm => harm.map_or(Ok(()), refuse),
    };
    check_safety(&plan, &facts)?;
    if !options.confirm.dry_run {
        confirm_sections(&mut plan, primary, &facts, options)?;
    }
    let outcome = |plan: &WriteBackPlan| CommandOutcome::success_if(plan.is_complete() && !offer.is_incomplete);
    let planned = plan.planned().count() as u64;
    if planned == 0 {
        show("Nothing to restore.\n");
        return Ok(outcome(&plan));
    }
    let space = SpaceGuard::new(&target.pair.primary);
    let estimate = report.space.insert(space.estimate(planned_growth(&plan, &target, options)).await);
    show(&wrap(&estimate.text(), "", ""));
    estimate.check().or_else(refuse)?;
    if options.confirm.dry_run {
        return Ok(outcome(&plan));
    }
    confirm_target(&target, options)?;
    confirm_other_cluster(&offer, options)?;
    let loss = match plan.planned().filter(|item| item.state == State::ToRevert).count() {
        0 => "Nothing is deleted or overwritten.".to_owned(),
        values => format!("It loses {} that the plan reverts, saved first.", count(values as u64, "value")),
    };
    let question = Question::for_keys(planned, "write them to the primary").changing(&target.label, &loss);
    options.confirm.ask_question(&question)?.or_refuse()?;
    // The clusters may have changed while the prompts waited.
    if !options.confirm.yes {
        target.verify(config).await?;
    }
    let facts = primary.check(&mut plan, facts).await.context(UNREADABLE)?;
    check_safety(&plan, &facts)?;
    space.estimate(planned_growth(&plan, &target, options)).await.check().or_else(refuse)?;
    report.saved_in = save_replaced(config, &target, &plan, options).await?;
    let (plan, _) = report.result.insert((plan, Arc::clone(scope)));
    write(&target, &space, scope, keyring, plan).await?;
    if let Err(error) = from_saved::delete_restored(&offer.entries, plan).await {
        tracing::warn!(error = format!("{error:#}"), "the restored values also stay among the saved ones");
    }
    Ok(outcome(plan))
}

/// Returns the source's values, with the scope and the selection that apply to them.
async fn read_source(
    config: &Config,
    encryption: &Encryption,
    target: &Target,
    options: &RestoreArgs,
) -> Result<(Offer, Arc<Scope>, Selection)> {
    if let Some(mut snapshot) = OpenSnapshot::of_source(config, encryption, &options.source).await? {
        let offer = from_snapshot::read(&mut snapshot, target, encryption, options).await?;
        return Ok((offer, snapshot.scope, snapshot.selection));
    }
    let is_unattended = options.confirm.yes && !options.confirm.dry_run;
    let offer = read_offer(config, Some(target), &options.source, is_unattended).await?;
    Ok((offer, Arc::clone(&config.scope), Selection::from(&options.source.selection)))
}

/// Prints the title of the plan with all notes.
fn show_title(target: &Target, offer: &mut Offer, report: &mut RestoreReport) {
    if let Peer::Unreadable(error) = &target.other {
        offer.notes.push(format!("The other cluster cannot be read, so it may have taken over. {error}."));
    }
    if matches!(target.other, Peer::Read(Role::None | Role::Primary)) && target.role.is_some() {
        offer.notes.push("The old primary is up and has not rejoined. If users still work there, cancel now.".into());
    }
    show(&wrap(&format!("RESTORE on the primary {}, {}.", target.label, offer.description), "", ""));
    offer.notes.iter().for_each(|note| show(&wrap(note, "NOTE: ", "      ")));
    report.moment = offer.moment;
    report.snapshot = offer.snapshot.clone();
    report.notes = offer.notes.clone();
}

/// Takes the offer's candidates, and keeps the selected ones that differ from the primary.
async fn select(
    primary: Primary<'_>,
    offer: &mut Offer,
    mut selection: Selection,
    options: &RestoreArgs,
) -> Result<WriteBackPlan> {
    let Primary { etcd, scope, encryption } = primary;
    let mut candidates = std::mem::take(&mut offer.candidates);
    primary.add_current(&mut candidates).await.context(UNREADABLE)?;
    let earlier = candidates.iter().filter_map(|one| Some(key_value(&one.key, one.earlier.as_ref()?)));
    resolve_kinds(&mut selection, etcd, scope, encryption, earlier).await.context(UNREADABLE)?;
    if !candidates.iter().any(|one| selection.matches(scope, &one.key)) && !offer.paused.lacks_objects() {
        match options.source.from {
            None => return refuse(RewindRestoreRefusal::NoChanges),
            Some(_) if !selection.is_empty() => return refuse(RewindRestoreRefusal::NotSaved),
            Some(_) => {}
        }
    }
    let options = Options {
        scope,
        keyring: &encryption.keyring,
        selection: &selection,
        revert_edits: options.revert_edits,
        paused: &offer.paused,
        now_ms: now_ms(),
    };
    let plan = WriteBackPlan::new(options, candidates);
    // A snapshot offers only some of its other keys, so their number would mislead.
    Ok(if offer.snapshot.is_some() { WriteBackPlan { unselected: 0, ..plan } } else { plan })
}

fn show_plan(plan: &WriteBackPlan, scope: &Scope, report: &mut RestoreReport) {
    if plan.planned().any(|item| scope.split(&item.earlier.key).is_some()) {
        show(&wrap(NO_ADMISSION, "NOTE: ", "      "));
        report.notes.push(NO_ADMISSION.to_owned());
    }
    show(&plan.text(scope, report.limit));
    report.plan = Some(plan.json());
    report.paused_kinds = plan.paused_kinds.clone();
    report.protect_disks = plan.protecting_commands();
}

/// The growth of the target by the planned values, and by the replaced ones if they are saved there.
fn planned_growth(plan: &WriteBackPlan, target: &Target, options: &RestoreArgs) -> u64 {
    let saves_in_target = options.in_pod && options.backup.is_none() && !target.has_standby();
    let saved = plan.planned().filter_map(|item| item.current.as_ref()).filter(|_| saves_in_target);
    growth_by(plan.planned().map(|item| &item.earlier).chain(saved))
}

/// Saves the present values of the planned keys. In a pod, they go to the standby's etcd, or else to the target's.
async fn save_replaced(
    config: &Config,
    target: &Target,
    plan: &WriteBackPlan,
    options: &RestoreArgs,
) -> Result<Option<Location>> {
    let replaced: Vec<&KeyValue> = plan.planned().filter_map(|item| item.current.as_ref()).collect();
    if replaced.is_empty() {
        return Ok(None);
    }
    let (pair, role) = if target.has_standby() {
        (target.pair.clone(), is_standby(&target.pair.keys))
    } else {
        (target.pair.reversed(), target.fence())
    };
    let backup = Backup::new(SavedBy::Rewind, &config.link, options.backup.clone(), options.in_pod);
    backup.check_room(&pair, &replaced, growth_by(plan.planned().map(|item| &item.earlier))).await?;
    // A second `--from saved` must not swap the values back.
    let reason = if options.source.from.is_some() { Reason::Replaced } else { Reason::Rewound };
    let location = backup.save_all(&pair, &target.pair.primary, &replaced, reason, &role).await?;
    show(&wrap(&format!("The replaced values are saved in {}.", location.describe()), "", ""));
    Ok(Some(location))
}

/// Asks whether users work on the target, if the other cluster cannot be read. `--yes` does not answer for the operator.
fn confirm_target(target: &Target, options: &RestoreArgs) -> Result<()> {
    if !target.is_unchecked() || options.accept_unchecked {
        return Ok(());
    }
    let prompt = format!("Type primary if users work on {}, or press Enter to cancel: ", target.label);
    if !options.confirm.yes && confirm(&prompt, "primary", false)? == Confirmation::Yes {
        Ok(())
    } else {
        refuse(RewindRestoreRefusal::Unchecked(target.label.clone()))
    }
}

/// Asks about a snapshot of another cluster. `--yes` does not answer for the operator.
fn confirm_other_cluster(offer: &Offer, options: &RestoreArgs) -> Result<()> {
    if offer.snapshot.as_ref().is_none_or(|snapshot| snapshot.other_cluster != Some(true))
        || options.accept_other_cluster
    {
        return Ok(());
    }
    let prompt = "Type other-cluster to restore from another cluster's snapshot, or press Enter to cancel: ";
    if !options.confirm.yes && confirm(prompt, "other-cluster", false)? == Confirmation::Yes {
        Ok(())
    } else {
        refuse(RewindRestoreRefusal::OtherCluster)
    }
}

fn sections(options: &RestoreArgs) -> [(Section, Option<SectionAction>); 4] {
    [
        (Section::UnprovedVersions, options.unproved_versions),
        (Section::OtherValues, options.other_values),
        (Section::Credentials, options.credentials),
        (Section::Jobs, options.jobs),
    ]
}

/// Asks about each section that no flag has decided. `--yes` does not answer for the operator.
fn confirm_sections(
    plan: &mut WriteBackPlan,
    primary: Primary<'_>,
    facts: &PrimaryFacts,
    options: &RestoreArgs,
) -> Result<()> {
    for (section, _) in sections(options).into_iter().filter(|(_, action)| action.is_none()) {
        let objects = plan.count(section);
        if objects == 0 {
            continue;
        }
        if options.confirm.yes {
            return refuse(RewindRestoreRefusal::Undecided { section, objects });
        }
        let word = section.flag();
        let prompt = wrap(&format!("The plan has {}: {}.", count(objects, "object"), section.text()), "", "")
            + &format!("Type {word} to restore them, or press Enter to skip them: ");
        match confirm(&prompt, word, false)? {
            Confirmation::Yes => {}
            Confirmation::No(Unconfirmed::OtherAnswer { .. }) => {
                plan.decline(section, primary.scope, &primary.encryption.keyring, facts)
            }
            Confirmation::No(Unconfirmed::JsonOutput | Unconfirmed::NoTerminal) => {
                return refuse(RewindRestoreRefusal::Undecided { section, objects });
            }
        }
    }
    Ok(())
}

/// The JSON document of `rewind restore`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RestoreJson<'a> {
    target: Option<&'a str>,
    moment: Option<&'a Moment>,
    snapshot: Option<&'a SnapshotFacts>,
    notes: &'a [String],
    paused_kinds: &'a [String],
    protect_disks: &'a [String],
    plan: Option<&'a [ItemJson]>,
    space: Option<SpaceEstimate>,
    refused: SetOnFailure,
    error: SetOnFailure,
    saved_in: Option<&'a Location>,
    result: Option<Vec<ItemJson>>,
}
