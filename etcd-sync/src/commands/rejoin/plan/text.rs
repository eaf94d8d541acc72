//! Renders the result of a rejoin as text, and its plan and result as JSON.

use common_text::count;
use common_text::style::{Palette, Tone};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::role::Promotion;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::compare::check::CappedList;
use etcd_sync_model::journal::{Run, Step};
use serde::Serialize;

use super::{DisplayNames, ListedKey, RejoinPlan};
use crate::output::site::Site;
use crate::output::text::{labelled, paragraph};

/// The result of the final comparison.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum FinalComparison {
    /// The standby has all keys and values of that revision.
    Complete {
        /// The new primary's revision.
        revision: PrimaryRevision,
        compared: u64,
    },
    /// Differences remain that were not repaired in time.
    Differs {
        /// The new primary's revision.
        revision: PrimaryRevision,
        missed: u64,
        mismatched: u64,
    },
}

/// The result of a rejoin or discard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RejoinResult {
    pub display_names: DisplayNames,
    /// The cluster that becomes the standby.
    pub standby: Site,
    /// The file of saved values, if there were any.
    pub file: Option<String>,
    /// The number of values in `file`.
    pub saved: u64,
    /// The file with the values that clients wrote during the command, if any.
    pub later_file: Option<String>,
    /// `later_file` is in a pod, and will be lost with it.
    pub is_later_file_ephemeral: bool,
    /// The number of values in `later_file`.
    pub later_saved: u64,
    /// The number of keys that clients deleted during the command. They were copied again if the new primary has them.
    pub later_deleted: u64,
    /// The revisions that were compacted before their writes could be saved.
    pub compacted_range: Option<(StandbyRevision, StandbyRevision)>,
    pub role_changed: bool,
    /// The new primary's revision that this cluster is consistent with.
    pub revision: PrimaryRevision,
    pub final_comparison: Option<FinalComparison>,
    /// Another synchronizer is running besides the command's embedded one.
    pub synchronizer: bool,
}

/// The words in which the closing status of a rejoin differs from that of a discard.
pub struct StatusWording<'a> {
    /// The cluster that becomes the standby, and its role at the end.
    pub cluster: &'a str,
    pub role: &'a str,
    /// The advice on starting the standby, and further advice after a complete copy.
    pub start: &'a str,
    pub if_complete: &'a str,
}

impl RejoinPlan {
    pub fn json(&self) -> PlanJson<'_> {
        PlanJson {
            link: &self.link,
            old_primary: self.old_cluster,
            new_primary: self.new_cluster,
            changed_endpoints: &self.endpoints[0],
            old_primary_may_be_live: self.may_be_live(),
            promotion: &self.promotion,
            divergence: DivergenceJson {
                known: self.divergence.is_known(),
                revision: self.divergence.revision,
                offset: self.divergence.offset,
                promoted_revision: self.divergence.promoted,
            },
            looked_at_revision: self.compared_revision,
            unreplicated: keys_json(&self.unreplicated),
            deleted_here: keys_json(&self.deleted_here),
            only_here: keys_json(&self.only_here),
            dependents: &self.dependents,
            to_save: self.to_save(),
            superseded: self.superseded,
            deletions: self.deletions(),
            overwrites: self.overwrites(),
            creations: self.creations(),
            same: self.same,
            same_written_later: self.same_later,
            own: self.kept_local,
        }
    }
}

impl RejoinResult {
    /// Whether the command ended without differences or warnings.
    pub fn is_good(&self) -> bool {
        matches!(self.final_comparison, Some(FinalComparison::Complete { .. }))
            && self.compacted_range.is_none()
            && !self.is_later_file_ephemeral
    }

    /// The saved files and the warnings, shown before [`RejoinResult::status_text`].
    pub fn text(&self, palette: Palette) -> String {
        let DisplayNames { command, target, source } = self.display_names;
        let mut text = String::new();
        let mut saved = |values: u64, when: &str, file: &Option<String>| {
            if let Some(file) = file {
                text.push_str(&format!("Saved {}{when} in\n  {file}\n", count(values, "value")));
            }
        };
        saved(self.saved, "", &self.file);
        saved(self.later_saved, &format!(" that clients wrote during the {command}"), &self.later_file);
        if self.file.is_some() && command == DisplayNames::REJOIN.command {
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
        if let Some((from, to)) = self.compacted_range {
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

    /// The last lines of a rejoin: one status, and the next step. `failed` is whether the command ends with an error.
    pub fn status_text(&self, run: Option<&Run>, failed: bool) -> String {
        let start = &self.start_standby();
        let revisions =
            " Also run `etcd-sync revisions`. It prints commands that keep watches working after the next switch.";
        let wording =
            StatusWording { cluster: "The old primary", role: "is now the standby", start, if_complete: revisions };
        self.worded_status(&wording, run, failed)
    }

    /// The status of a rejoin or a discard, and the next step.
    pub fn worded_status(&self, wording: &StatusWording<'_>, run: Option<&Run>, failed: bool) -> String {
        let StatusWording { cluster, role, start, if_complete } = wording;
        let DisplayNames { command, source, .. } = self.display_names;
        let id = run.map(|run| format!(" (run {})", run.id)).unwrap_or_default();
        let (status, next) = match &self.final_comparison {
            Some(FinalComparison::Complete { revision, compared }) if !failed => {
                let (ended, first) = if self.is_good() {
                    ("is complete", "")
                } else {
                    ("ended with a warning", "Read the warning above. ")
                };
                let status = format!(
                    "The {command} {ended}{id}. {cluster} {role}, and matches revision {revision} of the {source} ({}).",
                    count(*compared, "key")
                );
                (status, format!("{first}{start}{if_complete}"))
            }
            Some(FinalComparison::Differs { missed, mismatched, .. }) if !failed => {
                let status = format!(
                    "The {command} ended with differences{id}. {cluster} {role}, with {} missed and {} different.",
                    count(*missed, "key"),
                    count(*mismatched, "value")
                );
                (status, format!("Run `etcd-sync check --deep` to list them. {start}"))
            }
            _ => {
                let at = run.and_then(Run::next).map(Step::name).map(|step| format!(" at {step}")).unwrap_or_default();
                let role =
                    if self.role_changed { format!(" {cluster} already has the standby role.") } else { String::new() };
                let next = "Fix the cause, then run the same command again.";
                (format!("The {command} stopped{at}{id}.{role}"), next.to_owned())
            }
        };
        paragraph(&status) + &labelled("Next: ", &next)
    }

    fn start_standby(&self) -> String {
        let synchronizer = if self.synchronizer {
            "A synchronizer is already running there."
        } else {
            "It receives changes only while a synchronizer runs for the new direction (docs/way-back.md#rejoin)."
        };
        format!("{} {synchronizer}", self.start_api_servers())
    }

    /// The first instruction after a complete copy.
    pub fn start_api_servers(&self) -> String {
        format!("Start {}'s API servers, if you stopped any.", self.standby.or("the standby"))
    }

    pub fn json(&self) -> OutcomeJson<'_> {
        let proof = self.final_comparison.as_ref().map(|comparison| ProofJson {
            complete: matches!(comparison, FinalComparison::Complete { .. }),
            comparison,
        });
        OutcomeJson {
            saved_in: self.file.as_deref(),
            saved: self.saved,
            later_saved_in: self.later_file.as_deref(),
            later_saved: self.later_saved,
            later_deleted: self.later_deleted,
            untold: self.compacted_range.map(|(from, to)| RangeJson { from, to }),
            role_changed: self.role_changed,
            revision: self.revision,
            proof,
            synchronizer: self.synchronizer,
        }
    }
}

pub(super) fn warning(palette: Palette, message: &str) -> String {
    paragraph(&format!("{}: {message}", palette.paint(Tone::Warning, "WARNING")))
}

pub(crate) fn keys_json(listed: &CappedList<ListedKey>) -> KeysJson<'_> {
    KeysJson { count: listed.count, keys: &listed.first }
}

/// A [`RejoinPlan`] in a JSON document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PlanJson<'a> {
    link: &'a str,
    old_primary: ClusterId,
    new_primary: ClusterId,
    changed_endpoints: &'a str,
    old_primary_may_be_live: bool,
    promotion: &'a Promotion,
    divergence: DivergenceJson,
    looked_at_revision: StandbyRevision,
    unreplicated: KeysJson<'a>,
    deleted_here: KeysJson<'a>,
    only_here: KeysJson<'a>,
    dependents: &'a [String],
    to_save: u64,
    superseded: u64,
    deletions: u64,
    overwrites: u64,
    creations: u64,
    same: u64,
    same_written_later: u64,
    own: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DivergenceJson {
    known: bool,
    revision: StandbyRevision,
    offset: u64,
    promoted_revision: PrimaryRevision,
}

/// An [`RejoinResult`] in a JSON document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OutcomeJson<'a> {
    saved_in: Option<&'a str>,
    saved: u64,
    later_saved_in: Option<&'a str>,
    later_saved: u64,
    later_deleted: u64,
    untold: Option<RangeJson>,
    role_changed: bool,
    revision: PrimaryRevision,
    proof: Option<ProofJson<'a>>,
    synchronizer: bool,
}

#[derive(Serialize)]
struct RangeJson {
    from: StandbyRevision,
    to: StandbyRevision,
}

#[derive(Serialize)]
pub(crate) struct KeysJson<'a> {
    count: u64,
    keys: &'a [ListedKey],
}

#[derive(Serialize)]
struct ProofJson<'a> {
    complete: bool,
    #[serde(flatten)]
    comparison: &'a FinalComparison,
}
