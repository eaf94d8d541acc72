//! A child's service account, its permissions and its tokens.

use anyhow::Result;
use common_kube::Cluster;
use etcd_sync_fleet_api::{Gates, ManagedCluster, MetadataOf};
use etcd_sync_fleet_core::distribution::names::GROUP as APPS;
use etcd_sync_fleet_core::names;
use etcd_sync_fleet_core::registration::agent::request_names;
use k8s_openapi::api::core::v1::{Namespace, ServiceAccount};
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding};
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use serde_json::{Value, json};

/// The Role and the RoleBinding in the dedicated namespace.
const ROLE: &str = "clusternet-agent";
const CLUSTERS: &str = "clusters.clusternet.io";
const MANAGE: [&str; 7] = ["get", "list", "watch", "create", "update", "patch", "delete"];

/// The access of one registered cluster to the parent.
pub struct Access<'a> {
    pub parent: &'a Cluster,
    pub namespace: &'a Namespace,
    pub cluster: &'a ManagedCluster,
    pub gates: Gates,
}

#[derive(Clone, Copy)]
enum Scope {
    Namespace,
    Cluster,
}

impl Access<'_> {
    /// Creates or repairs the service account and its rules, and deletes the accounts of replaced keys.
    pub async fn grant(&self, fingerprint: &str) -> Result<()> {
        let id = &self.cluster.spec.cluster_id;
        let account = self.cluster.service_account();
        let binding = |kind: &str, name: &str| {
            json!({
                "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": name},
                "subjects": [{"kind": "ServiceAccount", "namespace": self.namespace.name_any(), "name": account}],
            })
        };
        let cluster_role = names::request(id);
        self.apply::<ServiceAccount>(Scope::Namespace, &account, json!({})).await?;
        self.apply::<Role>(Scope::Namespace, ROLE, namespace_rules(self.gates)).await?;
        self.apply::<RoleBinding>(Scope::Namespace, ROLE, binding("Role", ROLE)).await?;
        self.apply::<ClusterRole>(Scope::Cluster, &cluster_role, cluster_rules(id, fingerprint)).await?;
        self.apply::<ClusterRoleBinding>(Scope::Cluster, &cluster_role, binding("ClusterRole", &cluster_role)).await?;
        if self.cluster.is_cluster_local() {
            // Label the default ServiceAccount as cluster-local. Kubernetes creates it in every namespace, and without
            // the label it would be synchronized.
            self.apply::<ServiceAccount>(Scope::Namespace, "default", json!({})).await?;
        }
        let replaced_accounts_query = ListParams::default()
            .labels(&format!("{}={id}", names::CLUSTER_ID_LABEL))
            .fields(&format!("metadata.name!={account},metadata.name!=default"));
        let accounts = Api::<ServiceAccount>::namespaced(self.parent.client(), &self.namespace.name_any());
        let params = DeleteParams::default();
        self.parent
            .request("delete replaced service accounts", accounts.delete_collection(&params, &replaced_accounts_query))
            .await?;
        Ok(())
    }

    async fn apply<K: Resource<DynamicType = ()>>(&self, scope: Scope, name: &str, content: Value) -> Result<()> {
        let resource = ApiResource::erase::<K>(&());
        let mut object = DynamicObject::new(name, &resource).data(content);
        *object.labels_mut() = names::labels(&self.cluster.spec.cluster_id, self.cluster.is_cluster_local());
        let api: Api<MetadataOf<DynamicObject>> = match scope {
            Scope::Namespace => Api::namespaced_with(self.parent.client(), &self.namespace.name_any(), &resource),
            Scope::Cluster => {
                // With this owner reference, deleting the dedicated namespace also deletes the cluster-scoped objects.
                object.owner_references_mut().extend(self.namespace.owner_ref(&()));
                Api::all_with(self.parent.client(), &resource)
            }
        };
        let what = format!("apply the {} {name}", resource.kind);
        let params = PatchParams::apply(names::FIELD_MANAGER).force();
        self.parent.request(&what, api.patch(name, &params, &Patch::Apply(object))).await?;
        Ok(())
    }
}

fn namespace_rules(gates: Gates) -> Value {
    let rules = json!([
        {"apiGroups": [CLUSTERS], "resources": ["managedclusters"], "verbs": ["get", "list", "watch"]},
        {"apiGroups": [CLUSTERS], "resources": ["managedclusters/status"], "verbs": ["get", "update", "patch"]},
        {"apiGroups": ["fleet.etcd-sync.io"], "resources": ["links"], "verbs": MANAGE},
        {"apiGroups": ["fleet.etcd-sync.io"], "resources": ["links/status"], "verbs": ["get", "update", "patch"]},
        {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": MANAGE},
        {"apiGroups": ["", "events.k8s.io"], "resources": ["events"], "verbs": MANAGE},
        // Omit `create`. A child could otherwise create a service-account-token Secret and get a token that never
        // expires.
        {
            "apiGroups": [""], "resources": ["secrets"], "resourceNames": [names::DEPLOYER_SECRET],
            "verbs": ["get", "update", "patch", "delete"],
        },
        // These kinds are read-only. By changing a spec, a child could make the hub fetch any chart with any Secret.
        {"apiGroups": [APPS], "resources": ["descriptions", "helmreleases"], "verbs": ["get", "list", "watch"]},
        {"apiGroups": [APPS], "resources": ["descriptions/status", "helmreleases/status"], "verbs": ["get", "update", "patch"]},
    ]);
    let pull_secrets = json!({"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]});
    let endpoints = json!({"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"], "verbs": MANAGE});
    let mut rules = rules.as_array().cloned().unwrap_or_default();
    rules.extend(gates.deployer.then_some(pull_secrets));
    rules.extend(gates.multi_cluster_service.then_some(endpoints));
    json!({"rules": rules})
}

fn cluster_rules(id: &str, fingerprint: &str) -> Value {
    let requests = request_names(id, fingerprint);
    json!({"rules": [
        {"apiGroups": [CLUSTERS], "resources": ["clusterregistrationrequests"], "resourceNames": requests, "verbs": ["get"]},
        {"apiGroups": ["proxies.clusternet.io"], "resources": ["sockets", "sockets/attach"], "resourceNames": [id], "verbs": ["get"]},
    ]})
}
