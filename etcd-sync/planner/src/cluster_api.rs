//! Tells the objects of the platform's cluster `global` from those of its workload clusters.
//!
//! Both clusters of a pair are named `global`, and manage their own hosts with Cluster API objects in `cpaas-system`.
//! Source: docs/en/global/ in github.com/alauda/immutable-infra-docs.

use std::collections::HashSet;

use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};

use crate::fields::{ANNOTATIONS, Fields, Path};
use crate::write_back::object;

pub const NAMESPACE: &str = "cpaas-system";

/// The directories of the platform's Clusters and Secrets, relative to the Kubernetes prefix.
pub const CLUSTERS: &str = "cluster.x-k8s.io/clusters/cpaas-system/";
pub const SECRETS: &str = "secrets/cpaas-system/";

/// The directories of the API groups whose controllers act on hosts.
pub const GROUPS: [&str; 7] = [
    "addons.cluster.x-k8s.io/",
    "bootstrap.cluster.x-k8s.io/",
    "cluster.x-k8s.io/",
    "controlplane.cluster.x-k8s.io/",
    "elemental.cattle.io/",
    "infrastructure.cluster.x-k8s.io/",
    "ipam.cluster.x-k8s.io/",
];

const GLOBAL: &str = "global";

/// The Secrets that Cluster API finds by their names. Other Secrets named `global-…` belong to the platform.
const GLOBAL_SECRETS: [&str; 5] = ["global-ca", "global-etcd", "global-kubeconfig", "global-proxy", "global-sa"];

const CLUSTER_LABEL: &str = "cluster.x-k8s.io/cluster-name";
const CLUSTER_ANNOTATION: &str = "baremetal.alauda.io/owner-cluster";

/// The fields of custom resources that name another object of the same cluster.
const REFERENCES: [&str; 5] = [
    "/spec/infrastructureRef",
    "/spec/controlPlaneRef",
    "/spec/machineInventories",
    "/status/plan/secretRef",
    "/status/planSecretRef",
];

/// The primary's Cluster API objects, provider objects and Secrets in the platform's namespace.
#[derive(Debug, Default)]
pub struct PlatformObjects {
    objects: Vec<Object>,
}

#[derive(Debug, Default)]
struct Object {
    key: String,
    resource: String,
    name: String,
    uid: String,
    owner_uids: Vec<String>,
    /// The cluster that the object itself names.
    cluster: Option<String>,
    referenced_names: Vec<String>,
    is_in_scope: bool,
}

impl PlatformObjects {
    /// Adds an object, unless it is in another namespace.
    pub fn add(&mut self, scope: &Scope, keyring: &Keyring, stored: &KeyValue) {
        let Some(key) = object::name(scope, &stored.key).filter(|key| key.namespace == Some(NAMESPACE)) else { return };
        let mut object = Object {
            key: printable(&stored.key),
            resource: key.resource.to_owned(),
            name: key.name.to_owned(),
            is_in_scope: scope.in_scope(&stored.key)
                && !content::is_filtered(scope, &Kinds::default(), keyring, stored),
            ..Object::default()
        };
        if let Some(header) = content::header(keyring, stored) {
            object.cluster = header.label(CLUSTER_LABEL).map(str::to_owned);
            object.owner_uids = object::owner_uids(Some(&header)).collect();
            object.uid = header.uid;
        }
        if let Some(fields @ Fields::Json(_)) = Fields::of(keyring, stored) {
            let in_spec = fields.all(Path("/spec/clusterName", &[])).first().map(Fields::to_text);
            object.cluster = object.cluster.or(in_spec).or_else(|| fields.entry(ANNOTATIONS, CLUSTER_ANNOTATION));
            let references = REFERENCES.into_iter().flat_map(|pointer| fields.all(Path(pointer, &[])));
            object.referenced_names = references.map(referenced_name).collect();
        }
        self.objects.push(object);
    }

    pub fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    /// The names of the workload clusters whose Cluster object is not copied.
    pub fn uncopied_workload_clusters(&self) -> Vec<String> {
        let uncopied = self.workload_clusters().filter(|cluster| !cluster.is_in_scope);
        uncopied.map(|cluster| printable(cluster.name.as_bytes())).collect()
    }

    /// The keys of the objects of `global` that would be copied. An object whose owners are all filtered is not copied.
    pub fn copied_global_objects(&self) -> Vec<String> {
        let filtered = self.objects.iter().filter(|object| !object.is_in_scope);
        let filtered: HashSet<&String> = filtered.map(|object| &object.uid).collect();
        let is_copied = |object: &&Object| {
            let owners = &object.owner_uids;
            object.is_in_scope && (owners.is_empty() || !owners.iter().all(|uid| filtered.contains(uid)))
        };
        self.global_objects().into_iter().filter(is_copied).map(|object| object.key.clone()).collect()
    }

    /// The objects that name `global` or are named after it, and those that such objects own or refer to.
    fn global_objects(&self) -> Vec<&Object> {
        let (mut found, mut others): (Vec<&Object>, Vec<&Object>) =
            self.objects.iter().partition(|object| self.names_global(object));
        others.retain(|object| object.cluster.is_none());
        let mut next = 0;
        while let Some(&parent) = found.get(next) {
            let is_related = |object: &mut &Object| {
                object.owner_uids.contains(&parent.uid) || parent.referenced_names.contains(&object.name)
            };
            found.extend(others.extract_if(.., is_related));
            next += 1;
        }
        found
    }

    fn names_global(&self, object: &Object) -> bool {
        match &object.cluster {
            Some(cluster) => cluster.rsplit('/').next() == Some(GLOBAL),
            None if object.resource == "secrets" => GLOBAL_SECRETS.contains(&object.name.as_str()),
            // A workload cluster may have a name such as `global-eu`.
            None => {
                object.is_named_after(GLOBAL)
                    && !self.workload_clusters().any(|cluster| object.is_named_after(&cluster.name))
            }
        }
    }

    fn workload_clusters(&self) -> impl Iterator<Item = &Object> {
        self.objects.iter().filter(|object| object.resource == "clusters" && object.name != GLOBAL)
    }
}

impl Object {
    fn is_named_after(&self, cluster: &str) -> bool {
        self.name.strip_prefix(cluster).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    }
}

/// The name in a reference, which is an object or a string.
fn referenced_name(reference: Fields) -> String {
    reference.all(Path("/name", &[])).pop().unwrap_or(reference).to_text()
}
