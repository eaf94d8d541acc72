//! The Kubernetes version that a cluster's path reports.
//!
//! etcd does not hold that version. A PediaCluster and the local cluster are asked. For the pair's other cluster, it is read
//! from the stored pods or nodes of the control plane. Otherwise it is an assumption, and its text says so.

use axum::response::Response;
use common_apiserver::discovery;
use common_apiserver::status::{Result, document};
use etcd_sync_catalog_core::decode::to_value;
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Operator, Query, Requirement, Start};
use etcd_sync_catalog_store::Store;
use serde_json::Value;

use crate::clusters;
use crate::context::Context;
use crate::database::Reader;
use crate::local_version::LocalVersion;

/// The Kubernetes release that the catalog's built-in table columns and fields are based on.
const BUILT_IN: Release = Release([1, 36, 0]);
/// Maximum number of pods or nodes of a control plane that are examined.
const MEMBERS_MAX: u32 = 16;

/// The three numbers of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Release([u32; 3]);

/// Serves the version of one cluster. Across clusters, it is that of the local one.
pub async fn serve(context: &Context<'_>, cluster: Option<&str>) -> Result<Response> {
    let local = &context.api.local_version;
    let known = match cluster {
        None => local.get().await,
        Some(_) => {
            let reader = context.api.database.reader()?;
            let feeds = reader.run(Store::feeds).await?;
            cluster_version(local, &reader, clusters::in_path(&feeds, cluster)?[0]).await?
        }
    };
    let (release, text) = match known.and_then(|text| Some((Release::parse(&text)?, text))) {
        Some(known) => known,
        None => {
            let release = local.get().await.as_deref().and_then(Release::parse).unwrap_or(BUILT_IN);
            (release, format!("{}+assumed", release.text()))
        }
    };
    let Release([major, minor, _]) = release;
    let mut info = discovery::version();
    info["major"] = major.to_string().into();
    info["minor"] = minor.to_string().into();
    info["gitVersion"] = text.into();
    Ok(document(&info))
}

async fn cluster_version(local: &LocalVersion, reader: &Reader, feed: &Feed) -> Result<Option<String>> {
    let reported = if feed.local { local.get().await } else { feed.kubernetes_version.clone() };
    if reported.is_some() || feed.source == Source::Kubernetes {
        return Ok(reported);
    }
    let component = Operator::In(vec!["kube-apiserver".to_owned()]);
    let pods = list_by_label(reader, feed, ("pods", &["kube-system"]), ("component", component)).await?;
    let tags = pods.iter().filter_map(|pod| image_tag(pod["spec"]["containers"][0]["image"].as_str()?));
    // During an upgrade, only the API of the oldest member is available everywhere.
    if let Some(release) = tags.filter_map(Release::parse).min() {
        return Ok(Some(release.text()));
    }
    // The kubelets of other nodes can be three releases behind.
    let role = ("node-role.kubernetes.io/control-plane", Operator::Exists);
    let nodes = list_by_label(reader, feed, ("nodes", &[]), role).await?;
    let versions = nodes.iter().filter_map(|node| node["status"]["nodeInfo"]["kubeletVersion"].as_str());
    Ok(versions.filter_map(Release::parse).min().map(Release::text))
}

/// The first objects of a core resource that have a label.
async fn list_by_label(
    reader: &Reader,
    feed: &Feed,
    (resource, namespaces): (&str, &[&str]),
    (key, operator): (&str, Operator),
) -> Result<Vec<Value>> {
    let query = Query {
        resources: vec![GroupResource::new("", resource)],
        clusters: vec![feed.cluster.clone()],
        namespaces: namespaces.iter().map(|name| (*name).to_owned()).collect(),
        labels: vec![Requirement { key: key.to_owned(), operator }],
        ..Query::default()
    };
    let page = reader.run(|store| store.page(&query, &Start::First, MEMBERS_MAX)).await?;
    Ok(page.rows.iter().filter_map(|stored| to_value(&stored.row.object)).collect())
}

fn image_tag(image: &str) -> Option<&str> {
    Some(image.split('@').next()?.rsplit_once(':')?.1)
}

impl Release {
    /// Reads `v1.34.2`, and ignores a distribution's suffix.
    fn parse(text: &str) -> Option<Release> {
        let mut numbers = text.strip_prefix('v')?.split(['.', '-', '+', '_']).map(str::parse);
        let numbers = [numbers.next()?.ok()?, numbers.next()?.ok()?, numbers.next()?.ok()?];
        (numbers[0] > 0).then_some(Release(numbers))
    }

    fn text(self) -> String {
        let Release([major, minor, patch]) = self;
        format!("v{major}.{minor}.{patch}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_is_parsed_only_from_full_version_image_tags() {
        let release = |image| image_tag(image).and_then(Release::parse).map(Release::text);
        for image in ["a:5000/b:v1.34.2", "b:v1.34.2_vmware.1", "b:v1.34.2-rke2r1@sha256:00"] {
            assert_eq!(release(image).as_deref(), Some("v1.34.2"), "{image}");
        }
        for image in ["a:5000/b", "b@sha256:00", "b:latest", "b:v1.34", "b:v0.0.0-master"] {
            assert_eq!(release(image), None, "{image}");
        }
    }
}
