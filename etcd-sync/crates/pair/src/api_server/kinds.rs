//! Lists all objects through an API server, to find those that it cannot decode or decrypt.

use std::time::Duration;

use common_kube::discovery::{Resource, groups, listable_resources};
use common_kube::paging::{continue_token, page_params};
use common_kube::{Cluster, Error};
use etcd_sync_core::link::paused;
use etcd_sync_core::scope::directory::keys_omit_group;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use kube::core::Request;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

/// Maximum attempts at a list whose continue token expires.
const LIST_ATTEMPTS: usize = 3;

/// The result of listing one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KindRead {
    /// Such as `v1` or `apps/v1`.
    pub api_version: String,
    /// The resource's plural name, as in API paths.
    pub resource: String,
    /// Objects read, in all namespaces.
    pub count: u64,
    /// The etcd revision of the list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The error that ended the list early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The error concerns the connection or the user's permissions, not the objects.
    #[serde(skip)]
    pub is_access_error: bool,
    /// The error concerns the user's permissions.
    #[serde(skip)]
    pub is_denied: bool,
}

/// The served versions of the built-in resources. Aggregated API servers are not queried. Fails if discovery is
/// incomplete.
pub async fn built_in(cluster: &Cluster) -> Result<paused::Served, Error> {
    let mut served = paused::Served::default();
    for (group, versions) in groups(cluster).await?.into_iter().filter(|(group, _)| keys_omit_group(group)) {
        for version in versions {
            listable_resources(cluster, &group, &version)
                .await?
                .iter()
                .for_each(|resource| served.add(resource, &version));
        }
    }
    Ok(served)
}

/// Lists all objects of one kind. Only metadata is returned, but the API server still decrypts and decodes every object.
/// After each page, it sleeps `pause_factor` times as long as the page took.
pub async fn read_kind(cluster: &Cluster, kind: &Resource, pause_factor: u32) -> KindRead {
    let Resource { group, api_version, resource } = kind;
    let root = if group.is_empty() { "/api" } else { "/apis" };
    let request = Request::new(format!("{root}/{api_version}/{resource}"));
    let error_context = format!("list {resource} ({api_version})");
    let mut count = 0;
    let mut token = None;
    let mut attempts = 1;
    let mut revision = None;
    let mut took = Duration::ZERO;
    let error = loop {
        sleep(took * pause_factor).await;
        let began = Instant::now();
        let page = async {
            let request = request.list_metadata(&page_params(token.take())).map_err(kube::Error::BuildRequest)?;
            cluster.client().request::<Page>(request).await
        };
        let response = cluster.request(&error_context, page).await;
        took = began.elapsed();
        match response {
            Ok(page) => {
                count += page.items.map_or(0, |items| items.len() as u64);
                revision = page.metadata.resource_version.and_then(|version| version.parse().ok());
                token = continue_token(page.metadata.continue_);
                if token.is_none() {
                    break None;
                }
            }
            // The continue token has expired, so restart the list.
            Err(error) if error.status() == Some(410) && attempts < LIST_ATTEMPTS => {
                attempts += 1;
                count = 0;
            }
            Err(error) => break Some(error),
        }
    };
    let is_denied = matches!(error, Some(Error::Forbidden { .. }));
    KindRead {
        api_version: api_version.clone(),
        resource: resource.clone(),
        count,
        revision,
        is_access_error: is_denied || matches!(error, Some(Error::Timeout { .. } | Error::Unreachable { .. })),
        is_denied,
        error: error.as_ref().map(Error::to_string),
    }
}

/// A page of any list: the objects are counted and not kept.
#[derive(Debug, Deserialize)]
struct Page {
    #[serde(default)]
    metadata: ListMeta,
    /// Null when there are none.
    items: Option<Vec<serde::de::IgnoredAny>>,
}
