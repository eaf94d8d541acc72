//! Advice on how to resolve a difference.

use common_text::quoted;
use std::borrow::Cow;

use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::too_large::remedy;
use etcd_sync_core::object::object_key::ObjectKey;
use serde::Serialize;

use super::{Difference, Finding, SurplusReason};
use crate::situation::Installation;

/// Whether a synchronizer could repair a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    Running,
    /// A synchronizer runs, but applies nothing.
    Paused,
    Stopped,
    /// The standby was promoted: no synchronizer can write any more.
    Promoted,
    /// The clusters could not be compared again, so the advice of that time may be wrong.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Advice {
    pub hint: Cow<'static, str>,
    /// A command that carries out the hint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// Restarts the chart's synchronizer. The new leader compares all keys.
const RESTART: &str = "kubectl delete pod --all-namespaces --selector app=etcd-sync";

/// The advice while replication is paused. It suggests no change to the key, because the standby may hold the only copy
/// of a surplus key or of an older value.
const PAUSED: &str = "replication is paused, so the primary's changes are not applied. End the pause before you change \
                      this key. This command shows how";

/// A list of keys in the text report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    Missed,
    Deleting,
    Finished,
    Surplus,
    Mismatched,
    StatusOnly,
}

impl Advice {
    pub(super) fn new(
        finding: &Finding,
        object: Option<ObjectKey<'_>>,
        replication: Replication,
        installation: &Installation,
    ) -> Advice {
        let status = || Some(installation.command(&["status"]));
        // With `=`, a key that begins with a dash is not taken for a flag.
        let prune = || Some(installation.command(&["prune", &format!("--key={}", finding.key)]));
        if let (Some(bytes), Replication::Running | Replication::Paused | Replication::Stopped) =
            (finding.too_large, replication)
        {
            let hint = format!("its value has {bytes} bytes: {}", remedy(bytes));
            return Advice { hint: hint.into(), command: None };
        }
        let (hint, command) = match (finding.difference, replication) {
            (Difference::Mismatched(Drift::Status), _) => {
                ("no action is needed: the standby's controllers see different nodes and pods", None)
            }
            _ if finding.is_expected => ("no action is needed: the standby removes it by itself", None),
            (Difference::Deleting, _) => {
                ("no action is needed: the primary deletes it when its finalizers are removed", None)
            }
            (Difference::Finished, _) => ("no action is needed: the Job would run again if it were copied again", None),
            (_, Replication::Unknown) => ("the last check failed, so this may have changed since", None),
            (Difference::Missed, Replication::Running) if installation.in_pod => {
                ("the synchronizer repairs it within seconds. If not, restart the synchronizer", Some(RESTART.into()))
            }
            (Difference::Missed, Replication::Running) => (
                "the synchronizer repairs it within seconds. If not, restart the synchronizer (under systemd: \
                 systemctl restart etcd-sync)",
                None,
            ),
            (Difference::Missed, Replication::Stopped) => {
                ("no synchronizer is running. Start it to repair this key. This command shows how", status())
            }
            (_, Replication::Promoted) => {
                ("this difference existed at the promotion. Compare the key with the old primary by hand", None)
            }
            (_, Replication::Paused) => (PAUSED, status()),
            (Difference::Surplus(SurplusReason::Leftover) | Difference::Mismatched(_), Replication::Stopped) => (
                "no synchronizer is running, so the primary's changes are not applied. Start it first. This command \
                 shows how",
                status(),
            ),
            (Difference::Surplus(SurplusReason::Local), _) => {
                ("keep it if it belongs on the standby. Otherwise, remove it with a backup", prune())
            }
            (Difference::Surplus(SurplusReason::Leftover), _) => (
                "the primary does not have it, and it would be active after a failover. Remove it with a backup",
                prune(),
            ),
            (Difference::Surplus(SurplusReason::Orphan), _) => (
                "pods keep running, and the object would appear in a new namespace of the same name. Remove it with \
                 a backup",
                prune(),
            ),
            // A name with escapes is not the one that the API server knows.
            (Difference::Mismatched(_), _) => match object.filter(|_| !finding.key.contains('\\')) {
                Some(object) => (
                    "update it on the primary, for example with an annotation. That overwrites the standby's value. \
                     Replace PRIMARY with the primary's context",
                    Some(annotate_command(object)),
                ),
                None => ("write it again on the primary. That overwrites the standby's value", None),
            },
        };
        Advice { hint: hint.into(), command }
    }

    /// Returns the hint and command for a whole section of the text report.
    pub(super) fn for_section(
        section: Section,
        replication: Replication,
        installation: &Installation,
    ) -> Option<(&'static str, Option<String>)> {
        Some(match (section, replication) {
            (Section::Finished, _) => {
                ("No action is needed. These Jobs would run again if they were copied again.", None)
            }
            (Section::Deleting, _) => {
                ("No action is needed. They wait for finalizers on the primary and are gone on the standby.", None)
            }
            (_, Replication::Promoted) => {
                ("These differences existed at the promotion. Compare with the old primary by hand.", None)
            }
            (Section::Missed | Section::Surplus | Section::Mismatched, Replication::Paused) => {
                ("Replication is paused, so the primary's changes are not applied. Leave these keys as they are.", None)
            }
            (Section::Surplus | Section::Mismatched, Replication::Stopped) => (
                "No synchronizer is running, so the primary's changes are not applied. Check again when it runs.",
                None,
            ),
            (Section::Missed, Replication::Running) if installation.in_pod => (
                "The synchronizer repairs them within seconds. If not, read its log and restart it:",
                Some(RESTART.into()),
            ),
            (Section::Missed, Replication::Running) => (
                "The synchronizer repairs them within seconds. If not, read its log and restart it (under systemd: \
                 systemctl restart etcd-sync).",
                None,
            ),
            (Section::Missed, Replication::Stopped) => (
                "No synchronizer is running. Start it to repair them. This command shows how:",
                Some(installation.command(&["status"])),
            ),
            (Section::StatusOnly, _) | (_, Replication::Unknown) => return None,
            (Section::Surplus, _) => (
                "Only the standby has them. Keep the keys that belong there, and remove the rest with a backup:",
                Some(installation.command(&["prune"])),
            ),
            (Section::Mismatched, _) => {
                ("Changed on the standby, or not applied. The next change on the primary overwrites each value.", None)
            }
        })
    }
}

/// Returns a command that updates an annotation, so that the object is synchronized again.
fn annotate_command(object: ObjectKey<'_>) -> String {
    let namespace = object.namespace.map(|namespace| format!(" --namespace {}", quoted(namespace))).unwrap_or_default();
    // In one word with its resource, a name that begins with a dash is not taken for a flag.
    let target = quoted(&format!("{}/{}", object.resource_name(), object.name));
    format!("kubectl --context PRIMARY annotate{namespace} {target} --overwrite etcd-sync/touched=\"$(date +%s)\"")
}
