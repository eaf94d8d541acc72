//! Recognizes the GitOps objects that install etcd-sync into their own cluster.
//!
//! Each cluster needs its own, because its values name the other cluster. A copy would point the standby at itself.

use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use serde_json::Value;

use crate::fields::Fields;
use crate::preflight::{Check, Finding, WarningId};
use crate::write_back::object;

/// The directories of these objects, relative to the Kubernetes prefix.
pub const DIRECTORIES: [&str; 3] = [
    "argoproj.io/applications/",
    "helm.toolkit.fluxcd.io/helmreleases/",
    "kustomize.toolkit.fluxcd.io/kustomizations/",
];

const CHART: &str = "etcd-sync";

/// The fields whose last path segment can be the chart's name. `*` stands for the elements of a list.
const NAME_FIELDS: [&str; 12] = [
    "spec/chart/spec/chart",
    "spec/chartRef/name",
    "spec/path",
    "spec/releaseName",
    "spec/source/chart",
    "spec/source/path",
    "spec/source/repoURL",
    "spec/sources/*/chart",
    "spec/sources/*/path",
    "spec/sources/*/repoURL",
    "status/history/*/chartName",
    "status/resources/*/name",
];

/// An object in scope that installs etcd-sync.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Installer {
    pub resource: String,
    pub namespace: String,
    pub name: String,
}

impl Installer {
    /// Recognizes an object of the [`DIRECTORIES`]. If its value cannot be read, only its name counts.
    pub fn recognize(scope: &Scope, keyring: &Keyring, stored: &KeyValue) -> Option<Installer> {
        let key = object::name(scope, &stored.key).filter(|_| scope.in_scope(&stored.key))?;
        let object = match Fields::of(keyring, stored) {
            Some(Fields::Json(object)) => object,
            _ => Value::Null,
        };
        let is_installer = (key.name == CHART || names_chart(&object)) && !targets_other_cluster(&object);
        if !is_installer || content::is_filtered(scope, &Kinds::default(), keyring, stored) {
            return None;
        }
        Some(Installer {
            resource: format!("{}.{}", key.resource, key.group?),
            namespace: printable(key.namespace?.as_bytes()),
            name: printable(key.name.as_bytes()),
        })
    }

    /// Names the object, and the rule that keeps it local.
    pub fn finding(&self, is_failure: bool) -> Finding {
        let Installer { resource, namespace, name } = self;
        let subject = format!("{namespace}/{name}");
        let evidence = format!(
            "{resource} {subject} installs etcd-sync and is synchronized, so the standby can get the primary's values \
             and point at itself"
        );
        let fix = format!(
            "keep it local on both clusters, with the rule `exclude {resource} namespace={namespace} name={name}` \
             (config.rule in the chart)"
        );
        match is_failure {
            true => Finding::fail(Check::Rules, evidence, fix),
            false => Finding::warn(Check::Rules, WarningId::Installer.about(&[&subject]), evidence, fix),
        }
    }
}

fn names_chart(object: &Value) -> bool {
    let mut names = NAME_FIELDS.into_iter().flat_map(|field| strings(object, field));
    // Flux lists the objects that it has applied as NAMESPACE_NAME_GROUP_KIND.
    let mut applied = strings(object, "status/inventory/entries/*/id").into_iter();
    names.any(|name| name.trim_end_matches('/').rsplit('/').next() == Some(CHART))
        || applied.any(|id| id.ends_with("_etcd-sync_helm.toolkit.fluxcd.io_HelmRelease"))
}

fn targets_other_cluster(object: &Value) -> bool {
    let spec = &object["spec"];
    let destination = |field| spec["destination"][field].as_str().filter(|text| !text.is_empty());
    spec["kubeConfig"].is_object()
        || destination("server").is_some_and(|server| !server.starts_with("https://kubernetes.default"))
        || destination("name").is_some_and(|name| name != "in-cluster")
}

fn strings<'a>(object: &'a Value, field: &str) -> Vec<&'a str> {
    let mut found = vec![object];
    for segment in field.split('/') {
        found = match segment {
            "*" => found.into_iter().filter_map(Value::as_array).flatten().collect(),
            name => found.into_iter().filter_map(|value| value.get(name)).collect(),
        };
    }
    found.into_iter().filter_map(Value::as_str).collect()
}
