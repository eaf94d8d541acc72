//! A cache of the parent's resources and their schemas.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common_apiserver::status::Status;
use etcd_sync_fleet_core::distribution::deploy::objects::items;
use etcd_sync_fleet_core::distribution::shadow::strategic::Document;
use http::Request;
use http::header::ACCEPT;
use serde_json::Value;
use tokio::sync::Mutex;

use super::error::Result;
use super::parent::{Parent, parse};

const CACHE_TTL: Duration = Duration::from_secs(60);

const AGGREGATED_DISCOVERY: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,\
    application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList";

/// One version of a resource that the parent stores.
#[derive(Clone, Debug)]
pub struct Resource {
    pub group: String,
    pub api_version: String,
    pub plural: String,
    pub kind: String,
    pub is_namespaced: bool,
    pub is_scalable: bool,
}

/// Cached discovery results and OpenAPI schemas, with their fetch times.
#[derive(Default)]
pub struct Resources {
    discovered: Mutex<Option<(Instant, Vec<Resource>)>>,
    schemas: Mutex<HashMap<String, (Instant, Arc<Document>)>>,
}

impl Resource {
    /// The path of the group and version.
    pub fn root(&self) -> String {
        format!("/{}/{}", if self.group.is_empty() { "api" } else { "apis" }, self.api_version)
    }
}

impl Resources {
    /// Finds a resource. Without an API version, the parent's order of preference decides.
    pub async fn find(&self, parent: &Parent, plural: &str, api_version: Option<&str>) -> Result<Resource> {
        let is_wanted =
            |it: &&Resource| it.plural == plural && api_version.is_none_or(|wanted| wanted == it.api_version);
        let requested_at = Instant::now();
        let mut cache = self.discovered.lock().await;
        let (_, resources) = match &mut *cache {
            Some(all)
                if all.0 >= requested_at || all.0.elapsed() < CACHE_TTL && all.1.iter().any(|it| is_wanted(&it)) =>
            {
                all
            }
            stale => stale.insert((Instant::now(), discover(parent).await?)),
        };
        Ok(resources.iter().find(is_wanted).cloned().ok_or_else(Status::unknown_path)?)
    }

    /// The schemas of a resource's group and version.
    pub async fn schemas(&self, parent: &Parent, resource: &Resource) -> Result<Arc<Document>> {
        let mut cache = self.schemas.lock().await;
        cache.retain(|_, (read, _)| read.elapsed() < CACHE_TTL);
        if let Some((_, document)) = cache.get(&resource.api_version) {
            return Ok(Arc::clone(document));
        }
        let document = Arc::new(parent.get(&format!("/openapi/v3{}", resource.root())).await?);
        cache.insert(resource.api_version.clone(), (Instant::now(), Arc::clone(&document)));
        Ok(document)
    }
}

async fn discover(parent: &Parent) -> Result<Vec<Resource>> {
    let mut resources = Vec::new();
    for root in ["/api", "/apis"] {
        let groups: Value =
            parse(parent.send(Request::get(root).header(ACCEPT, AGGREGATED_DISCOVERY), None).await?).await?;
        for group in items(&groups["items"]) {
            let name = group["metadata"]["name"].as_str().unwrap_or_default();
            for version in items(&group["versions"]).filter(|_| !name.ends_with(".clusternet.io")) {
                resources
                    .extend(items(&version["resources"]).filter_map(|entry| stored_resource(name, version, entry)));
            }
        }
    }
    Ok(resources)
}

/// Parses a discovery entry. Returns `None` for resources that are not persisted, such as TokenReview, because a dry
/// run would execute them with the hub's permissions.
fn stored_resource(group: &str, version: &Value, entry: &Value) -> Option<Resource> {
    let is_stored = ["create", "get", "delete"].iter().all(|verb| items(&entry["verbs"]).any(|it| it == verb));
    is_stored.then_some(Resource {
        group: group.to_owned(),
        api_version: kube::core::GroupVersion::gv(group, version["version"].as_str()?).api_version(),
        plural: entry["resource"].as_str()?.to_owned(),
        kind: entry["responseKind"]["kind"].as_str()?.to_owned(),
        is_namespaced: entry["scope"] == "Namespaced",
        is_scalable: items(&entry["subresources"]).any(|it| it["subresource"] == "scale"),
    })
}
