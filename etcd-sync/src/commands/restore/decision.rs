//! Decides about a restore without I/O: it refuses, asks about a risk, or plans.

use std::collections::HashSet;
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use common_text::count;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::fence::ensure_standby;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::space::{self, SpaceEstimate, growth_by};
use etcd_sync_pair::compare::exact::CheckError;

use super::flags::{SectionAction, WriteBackArgs};
use super::report::{Command, RestoreReport, TargetName};
use crate::output::text::{labelled, paragraph};
use crate::output::{Answer, Answers, Decision, Next, Question, Stop, Unconfirmed, refuse};
use crate::saved::origins::SavedByRun;
use crate::write_back::plan::{NO_ADMISSION, PrimaryFacts, Section, State, WriteBackPlan, WriteBackRefusal};
use crate::write_back::source::Offer;

/// The operator's flags, and the link's settings.
pub(super) struct Request<'a> {
    pub command: Command,
    pub args: &'a WriteBackArgs,
    pub link: &'a str,
    pub keyring: &'a Keyring,
}

pub(super) struct RestoreFacts {
    pub target: Arc<TargetName>,
    pub offer: Arc<Offer>,
    pub scope: Arc<Scope>,
    /// The selected values beside the present ones, before any check against other objects.
    pub selected: WriteBackPlan,
    /// The source has no key that the selection matches.
    pub matches_nothing: bool,
    pub cluster: ClusterFacts,
    /// `None` if the growth needs no check.
    pub space: Option<SpaceEstimate>,
}

pub(super) enum ClusterFacts {
    Primary {
        objects: Box<PrimaryFacts>,
        /// The other cluster cannot be read, and may have taken over.
        is_unchecked: bool,
        /// The replaced values are saved in this cluster's etcd.
        stores_backup: bool,
    },
    Standby {
        record: Box<ClusterSnapshot>,
        /// The primary's ID, and the planned keys that it has.
        primary: Result<(ClusterId, HashSet<Bytes>), ReadError>,
    },
}

#[derive(Debug, thiserror::Error)]
enum RestoreRefusal {
    #[error("no selected key is known to have changed in that time. Check the selection with `etcd-sync rewind list`")]
    NoChanges,
    #[error("no selected key is among the saved values. --dry-run without a selection lists them")]
    NotSaved,
    #[error("the plan has {}: {}. Pass --{flag}=restore or --{flag}=skip", count(*objects, "object"), section.text(), flag = section.flag())]
    Undecided { section: Section, objects: u64 },
    #[error("the other cluster cannot be read, and may have taken over. If users work on {0}, pass --accept-unchecked")]
    Unchecked(String),
    #[error("the snapshot is not known to be of this cluster. If it is the right file, pass --accept-other-cluster")]
    ForeignSnapshot,
    #[error(
        "the keys were saved from another cluster. Check the file and the endpoints, or pass --accept-other-cluster"
    )]
    ForeignFile,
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
    #[error(
        "pair {0} has never synchronized into this standby: check --standby-endpoints and --link, or start \
         `etcd-sync run` first"
    )]
    NeverSynchronized(String),
    #[error(
        "{} is not complete, so the standby does not have all of the primary's keys yet; wait until `etcd-sync \
         status` shows streaming, then run the command again",
        .0.name()
    )]
    Copying(Phase),
    #[error(
        "the primary cannot be read ({0}). Check --primary-endpoints. If the primary is permanently lost, pass \
         --without-primary"
    )]
    SilentPrimary(ReadError),
}

pub(super) fn decide(request: &Request<'_>, facts: &RestoreFacts, answers: &Answers) -> Decision<RestoreReport> {
    let RestoreFacts { target, offer, scope, .. } = facts;
    let report = RestoreReport {
        command: request.command,
        target: Arc::clone(target),
        offer: Arc::clone(offer),
        scope: Arc::clone(scope),
        limit: request.args.limit,
        notes: Vec::new(),
        plan: None,
        chosen: WriteBackPlan::default(),
        is_begun: false,
        space: None,
        saved_in: None,
        cleared: 0,
    };
    let mut title = paragraph(&format!("RESTORE on the {} {}, {}.", target.role, target.label, offer.description));
    title.extend(SavedByRun::all(&offer.stores).iter().map(SavedByRun::text));
    title.extend(offer.notes.iter().map(|note| labelled("NOTE: ", note)));
    Decision::new(report, title, |report, text| Rules { request, facts, answers, report, text }.apply())
}

/// The most that the cluster grows by the planned values, and by the replaced ones if they are saved there.
pub(super) fn growth(plan: &WriteBackPlan, cluster: &ClusterFacts) -> u64 {
    let stores_backup = matches!(cluster, ClusterFacts::Primary { stores_backup: true, .. });
    let saved = plan.planned().filter_map(|item| item.current.as_ref()).filter(|_| stores_backup);
    space::growth(plan.planned().map(|item| item.earlier.size())) + growth_by(saved)
}

/// One decision in the making.
struct Rules<'a> {
    request: &'a Request<'a>,
    facts: &'a RestoreFacts,
    answers: &'a Answers,
    report: &'a mut RestoreReport,
    text: &'a mut Vec<String>,
}

impl Rules<'_> {
    fn apply(&mut self) -> Result<Next, Stop> {
        let RestoreFacts { target, offer, cluster, .. } = self.facts;
        let action = match cluster {
            ClusterFacts::Primary { objects, .. } => {
                self.check_source()?;
                self.plan_for_primary(objects)?;
                "write them to the primary"
            }
            ClusterFacts::Standby { record, primary } => {
                self.check_standby(record, primary.as_ref().ok().map(|(id, _)| *id))?;
                self.check_source()?;
                self.plan_for_standby(primary.as_ref().map(|(_, keys)| keys))?;
                "restore them"
            }
        };
        let plan = &self.report.chosen;
        let planned = plan.planned().count() as u64;
        if planned == 0 {
            let is_useless = |state| matches!(state, State::Same | State::Differs | State::OnPrimary);
            let useless = plan.items.iter().filter(|item| is_useless(item.state)).count();
            let saved: usize = offer.stores.iter().map(|store| store.values.len()).sum();
            // A note can be about values that the plan does not show.
            let may_discard = saved > 0 && useless == saved && offer.notes.is_empty();
            let advice = " To delete the saved values, run `etcd-sync restore --saved --discard`.";
            self.text.push(format!("Nothing to restore.{}\n", if may_discard { advice } else { "" }));
            return Ok(Next::Nothing);
        }
        if let Some(mut space) = self.facts.space {
            space.growth_bytes = growth(plan, cluster);
            self.text.push(paragraph(&space.text()));
            self.report.space.insert(space).check().or_else(refuse)?;
        }
        self.confirm_clusters()?;
        let loss = match self.report.chosen.planned().filter(|item| item.state == State::ToRevert).count() {
            0 => "Nothing is deleted or overwritten.".to_owned(),
            values => format!("It loses {} that the plan reverts, saved first.", count(values as u64, "value")),
        };
        Ok(Next::Confirm(Question::for_keys(planned, action).changing(&target.label, &loss)))
    }

    fn check_source(&self) -> Result<()> {
        let Request { command, args, .. } = self.request;
        let RestoreFacts { offer, matches_nothing, .. } = self.facts;
        match &offer.unrelated {
            Some(unrelated) if args.confirm.yes && !args.confirm.dry_run => refuse(unrelated.clone()),
            _ if *matches_nothing && offer.moment.is_some() => refuse(RestoreRefusal::NoChanges),
            _ if *matches_nothing => refuse(RestoreRefusal::NotSaved),
            _ if offer.is_foreign_file && command.is_restore() && !args.accept_other_cluster => {
                refuse(RestoreRefusal::ForeignFile)
            }
            _ => Ok(()),
        }
    }

    /// Refuses unless the cluster is a complete standby of the `primary`, with the same scope.
    fn check_standby(&self, record: &ClusterSnapshot, primary: Option<ClusterId>) -> Result<()> {
        ensure_standby(record.role_value()).or_else(refuse)?;
        let Some(checkpoint) = record.checkpoint.get()? else {
            return refuse(RestoreRefusal::NeverSynchronized(self.request.link.to_owned()));
        };
        let recorded = checkpoint.primary;
        match primary {
            _ if checkpoint.phase != Phase::Streaming => refuse(RestoreRefusal::Copying(checkpoint.phase)),
            _ if !self.facts.scope.matches(&checkpoint.scope) => refuse(CheckError::OtherScope),
            Some(found) if found != recorded => refuse(CheckError::OtherPrimary { recorded, found }),
            _ => Ok(()),
        }
    }

    fn plan_for_standby(&mut self, on_primary: Result<&HashSet<Bytes>, &ReadError>) -> Result<()> {
        let mut plan = self.facts.selected.clone();
        // A dry run must be able to list reverted edits while the primary is down.
        let lists_edits =
            self.request.args.confirm.dry_run && plan.items.iter().any(|item| item.state == State::AwaitsPromotion);
        match on_primary {
            Ok(keys) => plan.skip_on_primary(keys),
            Err(error) if lists_edits || self.request.command == (Command::Restore { without_primary: true }) => {
                self.note(format!("The primary does not respond ({error}), so keys are restored even if it has them."));
            }
            Err(error) => return refuse(RestoreRefusal::SilentPrimary(error.clone())),
        }
        self.show(plan);
        Ok(())
    }

    fn plan_for_primary(&mut self, objects: &PrimaryFacts) -> Result<(), Stop> {
        let Request { args, keyring, .. } = *self.request;
        let RestoreFacts { offer, scope, .. } = self.facts;
        let mut plan = self.facts.selected.clone();
        plan.check(scope, keyring, objects);
        for (section, _) in self.sections().into_iter().filter(|(_, action)| *action == Some(SectionAction::Skip)) {
            plan.decline(section, scope, keyring, objects);
        }
        if plan.planned().any(|item| scope.split(&item.earlier.key).is_some()) {
            self.note(NO_ADMISSION.to_owned());
        }
        let harm = plan.refusal(scope, keyring, objects, args.allow_unproved_encryption);
        self.show(plan);
        match harm {
            Some(WriteBackRefusal::KeyNotInUse { key }) if offer.snapshot.is_some() => {
                return Stop::refuse(RestoreRefusal::UnprovedEncryption(key));
            }
            Some(WriteBackRefusal::Undecryptable { key, why }) if offer.snapshot.is_some() => {
                return Stop::refuse(RestoreRefusal::Undecryptable { key, why });
            }
            Some(harm) => return Stop::refuse(harm),
            None => {}
        }
        for (section, action) in self.sections() {
            if action.is_none() && !args.confirm.dry_run && !self.is_wanted(section)? {
                self.report.chosen.decline(section, scope, keyring, objects);
            }
        }
        Ok(())
    }

    /// Each section, with the decision of its flag.
    fn sections(&self) -> [(Section, Option<SectionAction>); 4] {
        let Request { command, args, .. } = *self.request;
        let unproved_versions =
            if let Command::Rewind { unproved_versions } = command { unproved_versions } else { None };
        [
            (Section::UnprovedVersions, unproved_versions),
            (Section::OtherValues, args.other_values),
            (Section::Credentials, args.credentials),
            (Section::Jobs, args.jobs),
        ]
    }

    /// Asks about a section that has planned objects.
    fn is_wanted(&self, section: Section) -> Result<bool, Stop> {
        let objects = self.report.chosen.count(section);
        if objects == 0 {
            return Ok(true);
        }
        let word = section.flag();
        let prompt = format!("Type {word} to restore them, or press Enter to skip them: ");
        let question = Question { prompt, expected: word.to_owned() };
        match self.answers.to(question.after(&format!(
            "The plan has {}: {}.",
            count(objects, "object"),
            section.text()
        )))? {
            Answer::Yes => Ok(true),
            Answer::No(Unconfirmed::OtherAnswer { .. }) => Ok(false),
            _ => Stop::refuse(RestoreRefusal::Undecided { section, objects }),
        }
    }

    /// Asks whether users work on the target, and whether a snapshot of another cluster is the right one.
    fn confirm_clusters(&self) -> Result<(), Stop> {
        let args = self.request.args;
        let RestoreFacts { target, offer, cluster, .. } = self.facts;
        let require = |word: &str, purpose: &str, refusal: RestoreRefusal| {
            let prompt = format!("Type {word} {purpose}, or press Enter to cancel: ");
            let is_accepted = args.confirm.dry_run
                || *self.answers.to(Question { prompt, expected: word.to_owned() })? == Answer::Yes;
            if is_accepted { Ok(()) } else { Stop::refuse(refusal) }
        };
        // Users have made the reverted edits on this very cluster.
        let has_other_values = self.report.chosen.planned().any(|item| !item.is_reverted_edit());
        let is_unchecked = matches!(cluster, ClusterFacts::Primary { is_unchecked: true, .. });
        if is_unchecked && has_other_values && !args.accept_unchecked {
            let label = &target.label;
            require("primary", &format!("if users work on {label}"), RestoreRefusal::Unchecked(label.clone()))?;
        }
        let is_foreign = offer.snapshot.as_ref().is_some_and(|snapshot| snapshot.other_cluster == Some(true));
        if is_foreign && !args.accept_other_cluster {
            require("other-cluster", "to restore from another cluster's snapshot", RestoreRefusal::ForeignSnapshot)?;
        }
        Ok(())
    }

    fn note(&mut self, note: String) {
        self.text.push(labelled("NOTE: ", &note));
        self.report.notes.push(note);
    }

    fn show(&mut self, plan: WriteBackPlan) {
        self.text.push(plan.text(&self.facts.scope, self.report.limit));
        self.report.plan = Some(plan.clone());
        self.report.chosen = plan;
    }
}
