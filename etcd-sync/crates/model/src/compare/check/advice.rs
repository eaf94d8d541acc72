//! Advice on how to resolve a difference.

use common_text::quoted;
use std::borrow::Cow;

use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::too_large::remedy;
use etcd_sync_core::object::object_key::ObjectKey;
use serde::Serialize;

use super::{Difference, Finding, SurplusReason};

/// Whether a synchronizer could repair a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    Running,
    /// A synchronizer runs, but applies nothing.
    Paused,
    Stopped,
    /// The standby was promoted: no synchronizer can write any more.
    Promoted,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Advice {
    pub hint: Cow<'static, str>,
    /// A command that carries out the hint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// Restarts the synchronizer. The new leader compares all keys.
const RESTART: &str = "kubectl delete pod --all-namespaces --selector app=etcd-sync";

const LIST_PODS: &str = "kubectl get pods --all-namespaces --selector app=etcd-sync";

/// The advice while replication is paused. It suggests no change to the key, because the standby may hold the only copy
/// of a surplus key or of an older value.
const PAUSED: &str = "replication is paused, so the primary's changes are not applied. End the pause before you change \
                      this key: `etcd-sync status` shows how";

const PRUNE: &str = "etcd-sync prune";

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
    pub(super) fn new(finding: &Finding, object: Option<ObjectKey<'_>>, replication: Replication) -> Advice {
        let key = &finding.key;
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
            (Difference::Missed, Replication::Running) => (
                "the synchronizer repairs it within seconds. If not, restart the synchronizer (under systemd: \
                 systemctl restart etcd-sync)",
                Some(RESTART.into()),
            ),
            (Difference::Missed, Replication::Stopped) => {
                ("no synchronizer is running. Start it to repair this key", Some(LIST_PODS.into()))
            }
            (_, Replication::Promoted) => {
                ("this difference existed at the promotion. Compare the key with the old primary by hand", None)
            }
            (_, Replication::Paused) => (PAUSED, None),
            (Difference::Surplus(SurplusReason::Leftover) | Difference::Mismatched(_), Replication::Stopped) => (
                "no synchronizer is running, so the primary's changes are not applied. Start it first",
                Some(LIST_PODS.into()),
            ),
            (Difference::Surplus(SurplusReason::Local), _) => {
                ("keep it if it belongs on the standby. Otherwise, remove it with a backup", Some(prune(key)))
            }
            (Difference::Surplus(SurplusReason::Leftover), _) => (
                "the primary does not have it, and it would be active after a failover. Remove it with a backup",
                Some(prune(key)),
            ),
            (Difference::Surplus(SurplusReason::Orphan), _) => (
                "pods keep running, and the object would appear in a new namespace of the same name. Remove it with \
                 a backup",
                Some(prune(key)),
            ),
            (Difference::Mismatched(_), _) => (
                "update it on the primary, for example with an annotation. That overwrites the standby's value",
                object.map(annotate_command),
            ),
        };
        Advice { hint: hint.into(), command }
    }

    /// Returns the hint and command for a whole section of the text report.
    pub(super) fn for_section(
        section: Section,
        replication: Replication,
    ) -> Option<(&'static str, Option<&'static str>)> {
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
            (Section::Missed, Replication::Running) => (
                "The synchronizer repairs them within seconds. If not, read its log and restart it (under systemd: \
                 systemctl restart etcd-sync):",
                Some(RESTART),
            ),
            (Section::Missed, Replication::Stopped) => {
                ("No synchronizer is running. Start it to repair them. To see its pods:", Some(LIST_PODS))
            }
            (Section::Surplus, _) => (
                "Only the standby has them. Keep the keys that belong there, and remove the rest with a backup:",
                Some(PRUNE),
            ),
            (Section::Mismatched, _) => {
                ("Changed on the standby, or not applied. The next change on the primary overwrites each value.", None)
            }
            (Section::StatusOnly, _) => return None,
        })
    }
}

fn prune(key: &str) -> String {
    format!("{PRUNE} --key {}", quoted(key))
}

/// Returns a command that updates an annotation, so that the object is synchronized again.
fn annotate_command(object: ObjectKey<'_>) -> String {
    let namespace = object.namespace.map(|namespace| format!(" --namespace {}", quoted(namespace))).unwrap_or_default();
    let resource = quoted(&object.resource_name());
    let name = quoted(object.name);
    format!(
        "kubectl --context PRIMARY annotate{namespace} {resource} {name} --overwrite etcd-sync/touched=\"$(date +%s)\""
    )
}
