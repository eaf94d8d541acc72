//! `etcd-sync rewind restore`: plans, asks, saves the values that it replaces, and writes the earlier ones to the primary.

use std::cell::Cell;
use std::sync::Arc;

use anyhow::{Context, Result};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use common_text::count;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::object::key_value;
use etcd_sync_model::saved::{Location, SavedBy};
use etcd_sync_pair::cluster::space::{SpaceBudget, growth_by};

use super::earlier::read_offer;
use super::flags::{RestoreArgs, SectionAction};
use super::restore_report::RestoreReport;
use super::snapshot::OpenSnapshot;
use super::source::{Offer, resolve_kinds};
use super::target::{Peer, Target};
use super::write::write;
use super::{from_saved, from_snapshot};
use crate::commands::change::{self, Change};
use crate::output::text::{labelled, paragraph};
use crate::output::{
    CommandOutcome, Confirmation, Ending, OnRefusal, Question, Unconfirmed, confirm, refuse, show, show_paragraph,
    with_report,
};
use crate::saved::backup::Backup;
use crate::write_back::Selection;
use crate::write_back::plan::{
    Candidate, NO_ADMISSION, Options, PrimaryFacts, Section, State, WriteBackPlan, WriteBackRefusal,
};
use crate::write_back::target::Primary;

const NOT_RESTORED: &str = "nothing was restored";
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

/// Exits with code 1 if refused, if a selected object was not restored, or if the source has a gap.
pub(super) async fn run(config: &Config, options: &RestoreArgs) -> Result<Ending> {
    let ending = Box::pin(restore(config, options)).await.on_refusal(NOT_RESTORED);
    Ok(ending.unwrap_or_else(Ending::from).or_report(RestoreReport::default()))
}

/// Finds the cluster to write to, and opens the source.
async fn restore(config: &Config, options: &RestoreArgs) -> Result<Ending> {
    let encryption = &config.encryption()?;
    let target = &Target::find(config).await?;
    let source = Box::pin(read_source(config, encryption, target, options)).await.on_refusal(NOT_RESTORED);
    let with_target = RestoreReport { target: Some(target.endpoints.clone()), ..RestoreReport::default() };
    let (mut offer, scope, selection) = source.map_err(|error| with_report(error, with_target))?;
    show_title(target, &mut offer);
    let candidates = Cell::new(std::mem::take(&mut offer.candidates));
    let command = Restore { config, options, encryption, target, offer, candidates, scope, selection };
    Ok(change::run(&command, options.confirm).await.or_report(command.empty_report()))
}

struct Restore<'a> {
    config: &'a Config,
    options: &'a RestoreArgs,
    encryption: &'a Encryption,
    target: &'a Target,
    offer: Offer,
    /// The offer's values. The plan takes them, because they can be large.
    candidates: Cell<Vec<Candidate>>,
    scope: Arc<Scope>,
    selection: Selection,
}

impl Change for Restore<'_> {
    type Facts = (WriteBackPlan, PrimaryFacts);
    type Plan = RestoreReport;

    async fn read(&self) -> Result<Self::Facts> {
        let mut plan = self.select().await.on_refusal(NOT_RESTORED)?;
        let facts = self.primary().check(&mut plan, PrimaryFacts::default()).await.context(UNREADABLE)?;
        for (section, _) in
            sections(self.options).into_iter().filter(|(_, action)| *action == Some(SectionAction::Skip))
        {
            plan.decline(section, &self.scope, &self.encryption.keyring, &facts);
        }
        Ok((plan, facts))
    }

    fn decide(&self, (plan, _): &Self::Facts) -> Result<RestoreReport> {
        let mut report = RestoreReport { plan: Some(plan.clone()), ..self.empty_report() };
        report.notes.extend(self.admission_note(plan).map(str::to_owned));
        report.is_complete = self.is_complete(plan);
        Ok(report)
    }

    fn plan_text(&self, report: &RestoreReport) -> String {
        let Some(plan) = &report.plan else { return String::new() };
        let note = self.admission_note(plan).map(|note| labelled("NOTE: ", note));
        note.unwrap_or_default() + &plan.text(&self.scope, report.limit)
    }

    async fn question(&self, (plan, facts): &mut Self::Facts, report: &mut RestoreReport) -> Result<Option<Question>> {
        let Restore { options, target, .. } = *self;
        self.check_safety(plan, facts)?;
        if !options.confirm.dry_run {
            confirm_sections(plan, self.primary(), facts, options)?;
            report.is_complete = self.is_complete(plan);
        }
        let planned = plan.planned().count() as u64;
        if planned == 0 {
            show("Nothing to restore.\n");
            return Ok(None);
        }
        let estimate = SpaceBudget::new(&target.pair.primary).estimate(planned_growth(plan, target, options)).await;
        show_paragraph(&estimate.text());
        report.space.insert(estimate).check().or_else(refuse)?;
        if !options.confirm.dry_run {
            confirm_target(target, options)?;
            confirm_other_cluster(&self.offer, options)?;
        }
        let loss = match plan.planned().filter(|item| item.state == State::ToRevert).count() {
            0 => "Nothing is deleted or overwritten.".to_owned(),
            values => format!("It loses {} that the plan reverts, saved first.", count(values as u64, "value")),
        };
        Ok(Some(Question::for_keys(planned, "write them to the primary").changing(&target.label, &loss)))
    }

    async fn execute(&self, (mut plan, facts): Self::Facts, report: &mut RestoreReport) -> Result<CommandOutcome> {
        let Restore { config, options, target, .. } = *self;
        // The clusters may have changed while the prompts waited.
        if !options.confirm.yes {
            target.verify(config).await?;
        }
        let facts = self.primary().check(&mut plan, facts).await.context(UNREADABLE)?;
        self.check_safety(&plan, &facts)?;
        let space = SpaceBudget::new(&target.pair.primary);
        space.estimate(planned_growth(&plan, target, options)).await.check().or_else(refuse)?;
        report.saved_in = save_replaced(config, target, &plan, options).await?;
        let plan = report.result.insert(plan);
        write(target, &space, &self.scope, &self.encryption.keyring, plan).await?;
        if let Err(error) = from_saved::delete_restored(&self.offer.entries, plan).await {
            tracing::warn!(error = format!("{error:#}"), "the restored values also stay among the saved ones");
        }
        Ok(CommandOutcome::success_if(self.is_complete(plan)))
    }

    fn outcome_of_plan(&self, report: &RestoreReport) -> Result<CommandOutcome> {
        Ok(CommandOutcome::success_if(report.is_complete))
    }

    fn refusal_effect(_: &RestoreReport) -> Option<&'static str> {
        Some(NOT_RESTORED)
    }
}

impl Restore<'_> {
    fn primary(&self) -> Primary<'_> {
        Primary { etcd: &self.target.pair.primary, scope: &self.scope, encryption: self.encryption }
    }

    fn empty_report(&self) -> RestoreReport {
        RestoreReport {
            target: Some(self.target.endpoints.clone()),
            moment: self.offer.moment,
            snapshot: self.offer.snapshot.clone(),
            notes: self.offer.notes.clone(),
            scope: Some(Arc::clone(&self.scope)),
            limit: self.options.limit,
            ..RestoreReport::default()
        }
    }

    fn is_complete(&self, plan: &WriteBackPlan) -> bool {
        plan.is_complete() && !self.offer.is_incomplete
    }

    fn admission_note(&self, plan: &WriteBackPlan) -> Option<&'static str> {
        plan.planned().any(|item| self.scope.split(&item.earlier.key).is_some()).then_some(NO_ADMISSION)
    }

    fn check_safety(&self, plan: &WriteBackPlan, facts: &PrimaryFacts) -> Result<()> {
        match plan.refusal(&self.scope, &self.encryption.keyring, facts, self.options.allow_unproved_encryption) {
            Some(WriteBackRefusal::KeyNotInUse { key }) if self.offer.snapshot.is_some() => {
                refuse(RewindRestoreRefusal::UnprovedEncryption(key))
            }
            Some(WriteBackRefusal::Undecryptable { key, why }) if self.offer.snapshot.is_some() => {
                refuse(RewindRestoreRefusal::Undecryptable { key, why })
            }
            harm => harm.map_or(Ok(()), refuse),
        }
    }

    /// Takes the offer's candidates, and keeps the selected ones that differ from the primary.
    async fn select(&self) -> Result<WriteBackPlan> {
        let Restore { offer, options, .. } = self;
        let primary = self.primary();
        let mut selection = self.selection.clone();
        let Primary { etcd, scope, encryption } = primary;
        let mut candidates = self.candidates.take();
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
fn show_title(target: &Target, offer: &mut Offer) {
    if let Peer::Unreadable(error) = &target.other {
        offer.notes.push(format!("The other cluster cannot be read, so it may have taken over. {error}."));
    }
    if matches!(target.other, Peer::Read(Role::None | Role::Primary)) && target.role.is_some() {
        offer.notes.push("The old primary is up and has not rejoined. If users still work there, cancel now.".into());
    }
    show_paragraph(&format!("RESTORE on the primary {}, {}.", target.label, offer.description));
    offer.notes.iter().for_each(|note| show(&labelled("NOTE: ", note)));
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
    let values = Vec::from_iter(replaced.into_iter().map(|kv| (kv, reason)));
    let location = backup.save_all(&pair, &target.pair.primary, &values, &role).await?;
    show_paragraph(&format!("The replaced values are saved in {}.", location.describe()));
    Ok(Some(location))
}

/// Asks whether users work on the target, if the other cluster cannot be read. `--yes` does not answer for the operator.
fn confirm_target(target: &Target, options: &RestoreArgs) -> Result<()> {
    if !target.is_unchecked() || options.accept_unchecked {
        return Ok(());
    }
    let prompt = format!("Type primary if users work on {}, or press Enter to cancel: ", target.label);
    require_typed(options, &prompt, "primary", RewindRestoreRefusal::Unchecked(target.label.clone()))
}

/// Asks about a snapshot of another cluster. `--yes` does not answer for the operator.
fn confirm_other_cluster(offer: &Offer, options: &RestoreArgs) -> Result<()> {
    if offer.snapshot.as_ref().is_none_or(|snapshot| snapshot.other_cluster != Some(true))
        || options.accept_other_cluster
    {
        return Ok(());
    }
    let prompt = "Type other-cluster to restore from another cluster's snapshot, or press Enter to cancel: ";
    require_typed(options, prompt, "other-cluster", RewindRestoreRefusal::OtherCluster)
}

/// Refuses unless the operator types `word`. `--yes` does not cover this.
fn require_typed(options: &RestoreArgs, prompt: &str, word: &str, refusal: RewindRestoreRefusal) -> Result<()> {
    if !options.confirm.yes && confirm(prompt, word, false)? == Confirmation::Yes { Ok(()) } else { refuse(refusal) }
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
        let prompt = paragraph(&format!("The plan has {}: {}.", count(objects, "object"), section.text()))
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
