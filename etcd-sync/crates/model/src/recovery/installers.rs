//! Recognizes the GitOps objects that install etcd-sync into their own cluster.
//! They are never copied.

use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Reason, Scope};

use super::object;
use crate::findings::{Check, Finding};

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
}
