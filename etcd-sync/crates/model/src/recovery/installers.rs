//! Recognizes the GitOps objects that install etcd-sync into their own cluster.
//!
//! The primary's are never copied. But on a standby that is not passive, any other object of the primary with the same
//! name would replace the standby's.

use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Reason, Scope};

use super::object;
use crate::findings::{Check, Finding, WarningId};

/// The directories of these objects, relative to the Kubernetes prefix.
pub const DIRECTORIES: [&str; 3] = [
    "argoproj.io/applications/",
    "helm.toolkit.fluxcd.io/helmreleases/",
    "kustomize.toolkit.fluxcd.io/kustomizations/",
];

/// An object in scope that installs etcd-sync.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Installer {
    pub resource: String,
    pub namespace: String,
    pub name: String,
}

impl Installer {
    /// Recognizes an object of the [`DIRECTORIES`], unless a rule excludes it.
    pub fn recognize(scope: &Scope, keyring: &Keyring, stored: &KeyValue) -> Option<Installer> {
        let key = object::name(scope, &stored.key).filter(|_| scope.in_scope(&stored.key))?;
        let header = content::header(keyring, stored).filter(content::is_installer)?;
        if matches!(content::decide(scope, &Kinds::default(), &stored.key, &header), Decision::Out(Reason::Rule(_))) {
            return None;
        }
        Some(Installer {
            resource: format!("{}.{}", key.resource, key.group?),
            namespace: printable(key.namespace?.as_bytes()),
            name: printable(key.name.as_bytes()),
        })
    }

    /// Says that this object of the primary stays there, because it may also deploy other things.
    pub fn not_copied(&self) -> Finding {
        let Installer { resource, namespace, name } = self;
        let evidence = format!(
            "{resource} {namespace}/{name} installs etcd-sync on the primary, so it is not copied. The standby needs \
             its own"
        );
        Finding::pass(Check::Rules, evidence)
    }

    /// Names the object, and the rule that keeps it local.
    pub fn finding(&self, is_failure: bool) -> Finding {
        let Installer { resource, namespace, name } = self;
        let subject = format!("{namespace}/{name}");
        let evidence = format!(
            "{resource} {subject} installs etcd-sync on the standby, and an object of that name on the primary would \
             replace it"
        );
        let fix = format!(
            "set --passive-standby, or keep it local with the rule `exclude {resource} namespace={namespace} name={name}` \
             (config.rule in the chart)"
        );
        if is_failure {
            Finding::fail(Check::Rules, evidence, fix)
        } else {
            Finding::warn(Check::Rules, WarningId::Installer.about(&[&subject]), evidence, fix)
        }
    }
}
