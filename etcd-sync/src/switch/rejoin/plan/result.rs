//! The result of a rejoin or a discard, as text and as the outcomes of its steps.

use common_text::style::{Palette, Tone};
use common_text::{count, moment};
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::journal::{Details, Place, SkipReason, Step, StepOutcome};
use serde::{Serialize, Serializer};

use super::terms::Terms;
use crate::output::text::paragraph;

/// The result of the final comparison, at a revision of the new cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum FinalComparison {
    /// The standby has all keys and values.
    Complete { revision: PrimaryRevision, compared: u64 },
    /// Differences remain that were not repaired in time.
    Differs { revision: PrimaryRevision, missed: u64, mismatched: u64 },
}

/// The revisions that were compacted before their writes could be saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct CompactedRange {
    pub from: StandbyRevision,
    pub to: StandbyRevision,
}

/// The result of a rejoin or discard.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RejoinResult {
    /// The file of saved values, if there were any, and their number.
    pub saved_in: Option<String>,
    pub saved: u64,
    /// The same for the values that clients wrote during the command.
    pub later_saved_in: Option<String>,
    pub later_saved: u64,
    /// That file is in a pod, and will be lost with it.
    #[serde(skip)]
    pub is_later_file_ephemeral: bool,
    /// The number of keys that clients deleted during the command. They were copied again if the new primary has them.
    pub later_deleted: u64,
    #[serde(rename = "untold")]
    pub compacted: Option<CompactedRange>,
    pub role_changed: bool,
    /// The new primary's revision that this cluster is consistent with.
    pub revision: PrimaryRevision,
    #[serde(serialize_with = "serialize_proof")]
    pub proof: Option<FinalComparison>,
    /// Another synchronizer is running besides the command's embedded one.
    pub synchronizer: bool,
}

impl RejoinResult {
    /// Whether the command ended without differences or warnings.
    pub fn is_good(&self) -> bool {
        matches!(self.proof, Some(FinalComparison::Complete { .. }))
            && self.compacted.is_none()
            && !self.is_later_file_ephemeral
    }

    /// The saved files and the warnings, shown before the closing status.
    pub fn text(&self, terms: Terms, palette: Palette) -> String {
        let Terms { target, source, .. } = terms;
        let command = terms.command.name();
        let mut text = String::new();
        let mut saved = |values: u64, when: &str, file: &Option<String>| {
            if let Some(file) = file {
                text.push_str(&format!("Saved {}{when} in\n  {file}\n", count(values, "value")));
            }
        };
        saved(self.saved, "", &self.saved_in);
        saved(self.later_saved, &format!(" that clients wrote during the {command}"), &self.later_saved_in);
        if self.saved_in.is_some() && !terms.is_discard() {
            text += &paragraph("`etcd-sync restore` brings the lost writes among them back.");
        }
        if self.is_later_file_ephemeral {
            text += &warning(
                palette,
                "this file will be lost with the pod. Review it now with `etcd-sync restore FILE --dry-run`.",
            );
        }
        if self.later_deleted > 0 {
            let keys = count(self.later_deleted, "key");
            text += &paragraph(&format!(
                "Clients deleted {keys} on the {target} during the {command}. Keys that the {source} has were \
                 copied again."
            ));
        }
        if let Some(CompactedRange { from, to }) = self.compacted {
            text += &warning(
                palette,
                &format!(
                    "etcd compacted revisions {from} to {to} of the {target} before they could be saved. \
                     If clients wrote to it then, those writes are lost."
                ),
            );
        }
        text
    }

    pub fn save_outcome(&self) -> StepOutcome {
        match &self.saved_in {
            None => SkipReason::NothingToSave.into(),
            Some(file) => saved(self.saved, file),
        }
    }

    pub fn converge_outcome(&self, terms: Terms) -> StepOutcome {
        let Terms { target, source, .. } = terms;
        let command = terms.command.name();
        let mut message = format!("caught up to revision {} of the {source}", self.revision);
        if let Some(file) = &self.later_saved_in {
            message += &format!("; {} written during the {command}, saved in {file}", count(self.later_saved, "value"));
        }
        if self.later_deleted > 0 {
            message += &format!("; {} deleted during the {command}", count(self.later_deleted, "key"));
        }
        let details = Details::Converged {
            revision: self.revision,
            saved: self.later_saved,
            place: self.later_saved_in.as_deref().map(Place::from_name),
            deleted: self.later_deleted,
            compacted: self.compacted.map(|range| (range.from, range.to)),
        };
        match self.compacted {
            None => StepOutcome::done(details, message),
            Some(CompactedRange { from, to }) => {
                let message = format!(
                    "{message}; writes to the {target} between revisions {from} and {to} were compacted before they \
                     could be saved"
                );
                StepOutcome::warned(details, message)
            }
        }
    }
}

impl FinalComparison {
    pub fn step_outcome(&self, Terms { source, .. }: Terms) -> StepOutcome {
        match self {
            FinalComparison::Complete { revision, compared } => {
                let message =
                    format!("{} compared at revision {revision} of the {source}, all equal", count(*compared, "key"));
                let details = Details::Equal { revision: *revision, keys: *compared };
                StepOutcome::done(details, message)
            }
            FinalComparison::Differs { revision, missed, mismatched } => {
                let message = format!(
                    "{} missed and {} different at revision {revision} of the {source}; `etcd-sync check --deep` \
                     lists them",
                    count(*missed, "key"),
                    count(*mismatched, "value")
                );
                let details = Details::Different { revision: *revision, missed: *missed, mismatched: *mismatched };
                StepOutcome::warned(details, message)
            }
        }
    }
}

fn saved(values: u64, file: &str) -> StepOutcome {
    let message = format!("{} saved in {file}", count(values, "value"));
    StepOutcome::done(Details::Saved { values, place: Place::from_name(file) }, message)
}

/// Reconstructs the outcome of a step that an interrupted attempt did not record. `None` for steps after the role
/// change.
pub fn recovered_outcome(rejoining: &Rejoining, step: Step) -> Option<StepOutcome> {
    let at = moment(rejoining.at_ms);
    match step {
        Step::FindDivergence | Step::StopWriters | Step::ReturnToWaiting => Some(StepOutcome::done(
            Details::EarlierAttempt,
            format!("done by the attempt that changed the role at {at}"),
        )),
        Step::Save if rejoining.saved == 0 => Some(SkipReason::NothingToSave.into()),
        Step::Save => Some(saved(rejoining.saved, &rejoining.file)),
        Step::TakeRole => {
            let message = format!("changed at {at} by an interrupted attempt");
            Some(StepOutcome::done(Details::BecameStandby { primary: rejoining.primary }, message))
        }
        _ => None,
    }
}

pub fn warning(palette: Palette, message: &str) -> String {
    paragraph(&format!("{}: {message}", palette.paint(Tone::Warning, "WARNING")))
}

fn serialize_proof<S: Serializer>(proof: &Option<FinalComparison>, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct ProofJson<'a> {
        complete: bool,
        #[serde(flatten)]
        proof: &'a FinalComparison,
    }
    let json = |proof| ProofJson { complete: matches!(proof, &FinalComparison::Complete { .. }), proof };
    proof.as_ref().map(json).serialize(serializer)
}
