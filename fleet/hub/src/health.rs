//! Checks that the hub can distribute applications, for `etcd-sync-hub check`. Runs inside the hub to use its feature
//! gates and permissions.

use common_kube::request;
use etcd_sync_fleet_api::MetadataOf;
use etcd_sync_fleet_core::distribution::names::API_VERSION as APPS;
use futures_util::future::join_all;
use k8s_openapi::api::authorization::v1::{ResourceAttributes, SelfSubjectAccessReview};
use kube::api::{ApiResource, DynamicObject, ListParams, PostParams};
use kube::{Api, Client};
use serde::{Deserialize, Serialize};

use crate::context::Hub;

/// The path at which the aggregated API serves [`Health`].
pub const PATH: &str = "/apis/proxies.clusternet.io/v1alpha1/health";

/// The API version, resource and verbs that distribution requires, in addition to `list`.
const REQUIRED_PERMISSIONS: [(&str, &str, &[&str]); 11] = [
    (APPS, "subscriptions", &["watch", "get", "patch"]),
    (APPS, "bases", &["watch", "create", "update"]),
    (APPS, "descriptions", &["watch", "create", "update"]),
    (APPS, "helmreleases", &["watch", "create", "update"]),
    (APPS, "helmcharts", &["watch", "get"]),
    (APPS, "manifests", &["watch"]),
    (APPS, "globalizations", &["watch"]),
    (APPS, "localizations", &["watch"]),
    ("clusters.clusternet.io/v1beta1", "managedclusters", &["watch"]),
    ("v1", "namespaces", &[]),
    ("v1", "secrets", &[]),
];

/// The state of one replica.
#[derive(Debug, Deserialize, Serialize)]
pub struct Health {
    /// Whether the feature gate `Deployer` is on.
    pub deployer: bool,
    /// Whether the controllers run.
    pub leading: bool,
    /// Whether the cluster's role allows writes.
    pub writable: bool,
    /// The first failure for each resource.
    pub failures: Vec<Failure>,
}

/// A request that the hub cannot make.
#[derive(Debug, Deserialize, Serialize)]
pub struct Failure {
    pub resource: String,
    pub verb: String,
    /// The HTTP status, if the API server answered.
    pub code: Option<u16>,
}

/// Checks the hub's permissions with fresh requests, because an open watch keeps working for minutes after a
/// revocation.
pub async fn check_permissions(hub: &Hub, reserved_namespace: &str) -> Health {
    let mut tests = Vec::new();
    for (api_version, plural, verbs) in REQUIRED_PERMISSIONS.into_iter().filter(|_| hub.gates.deployer) {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let [group, version, api_version, plural] = [group, version, api_version, plural].map(str::to_owned);
        let namespace = (plural == "manifests").then_some(reserved_namespace);
        let resource = ApiResource { group, version, api_version, kind: String::new(), plural };
        tests.push(test_resource(&hub.client, resource, namespace, verbs));
    }
    let failures = join_all(tests).await.into_iter().filter_map(Result::err).collect();
    Health { deployer: hub.gates.deployer, leading: hub.is_leader(), writable: *hub.writable.borrow(), failures }
}

async fn test_resource(
    client: &Client,
    resource: ApiResource,
    namespace: Option<&str>,
    verbs: &[&str],
) -> Result<(), Failure> {
    let failure = |verb: &str, code| Failure { resource: resource.plural.clone(), verb: verb.to_owned(), code };
    let api: Api<MetadataOf<DynamicObject>> = match namespace {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, &resource),
        None => Api::all_with(client.clone(), &resource),
    };
    let list_result = request("parent", "list", api.list(&ListParams::default().limit(1))).await;
    list_result.map_err(|error| failure("list", error.status()))?;
    for &verb in verbs {
        let mut review = SelfSubjectAccessReview::default();
        review.spec.resource_attributes = Some(ResourceAttributes {
            group: Some(resource.group.clone()),
            resource: Some(resource.plural.clone()),
            namespace: namespace.map(str::to_owned),
            verb: Some(verb.to_owned()),
            ..ResourceAttributes::default()
        });
        let api = Api::all(client.clone());
        let params = PostParams::default();
        let answer = request("parent", "review a permission", api.create(&params, &review)).await;
        if !answer.map_err(|_| failure(verb, None))?.status.is_some_and(|status| status.allowed) {
            return Err(failure(verb, Some(403)));
        }
    }
    Ok(())
}
