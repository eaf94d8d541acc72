//! The JSON form of a difference, for scripts and the dashboard.

use etcd_sync_core::link::too_large;
use etcd_sync_core::scope::Scope;
use serde::Serialize;

use super::{Advice, Difference, Finding, Replication, SurplusReason};
use crate::situation::Installation;

/// The settings that the display of differences depends on.
#[derive(Clone, Copy, Debug)]
pub struct Presentation<'a> {
    pub scope: &'a Scope,
    /// The advice has commands for this installation.
    pub installation: &'a Installation,
    /// The maximum number of keys in a list.
    pub limit: usize,
}

/// A difference with its object, reason and advice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FindingDetails<'a> {
    /// `missed`, `being-deleted`, `finished`, `surplus`, `mismatched` or `status`.
    pub difference: &'static str,
    /// The key, as [`printable`](etcd_sync_core::etcd::kv::printable) shows it.
    pub key: &'a str,
    /// For example `configmaps` or `widgets.example.com`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// For example `ConfigMap`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<&'a str>,
    /// The object's controller, or else its first owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<&'a DescribedOwner>,
    /// Reason code: `local`, `leftover`, `orphan`, `content`, `other-object`, `unknown`, `status` or `too-large`.
    /// Missed keys have none unless they are too large.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<&'static str>,
    /// Human-readable reason.
    pub reason: &'static str,
    #[serde(flatten)]
    pub advice: Advice,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DescribedOwner {
    pub kind: Box<str>,
    pub name: Box<str>,
    pub uid: Box<str>,
}

impl Difference {
    pub fn name(self) -> &'static str {
        use etcd_sync_core::link::drift::Drift::Status;
        match self {
            Difference::Missed => "missed",
            Difference::Deleting => "being-deleted",
            Difference::Finished => "finished",
            Difference::Surplus(_) => "surplus",
            Difference::Mismatched(Status) => "status",
            Difference::Mismatched(_) => "mismatched",
        }
    }

    /// Machine-readable reason. `None` for keys that only the primary has.
    pub fn reason_code(self) -> Option<&'static str> {
        match self {
            Difference::Missed | Difference::Deleting | Difference::Finished => None,
            Difference::Surplus(reason) => Some(reason.name()),
            Difference::Mismatched(drift) => Some(drift.name()),
        }
    }

    /// Human-readable reason.
    pub fn reason(self) -> &'static str {
        match self {
            Difference::Missed => "not on the standby",
            Difference::Deleting => "being deleted on the primary, already removed on the standby",
            Difference::Finished => "finished and removed on the standby",
            Difference::Surplus(SurplusReason::Local) => "created on the standby",
            Difference::Surplus(SurplusReason::Leftover) => "copied earlier, or of unknown origin",
            Difference::Surplus(SurplusReason::Orphan) => "left behind by a namespace that was deleted",
            Difference::Mismatched(drift) => drift.text(),
        }
    }
}

impl Finding {
    pub fn reason(&self) -> &'static str {
        if self.too_large.is_some() {
            too_large::REASON
        } else if self.is_expected {
            "expected: each cluster creates and removes such objects for itself"
        } else if self.undecryptable {
            "its value cannot be decrypted here, so it may be out of scope"
        } else {
            self.difference.reason()
        }
    }

    /// Adds the object's identity, the reason and the advice.
    pub fn describe(&self, presentation: Presentation<'_>, replication: Replication) -> FindingDetails<'_> {
        let object = presentation.scope.object_key(self.key.as_bytes());
        FindingDetails {
            difference: self.difference.name(),
            key: &self.key,
            resource: object.map(|object| object.resource_name()),
            kind: self.object.as_ref().map(|object| &*object.kind),
            namespace: object.and_then(|object| object.namespace),
            name: object.map(|object| object.name),
            owner: self.object.as_ref().and_then(|object| object.owner.as_ref()),
            why: self.too_large.map(|_| "too-large").or(self.difference.reason_code()),
            reason: self.reason(),
            advice: Advice::new(self, object, replication, presentation.installation),
        }
    }
}
