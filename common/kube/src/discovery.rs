//! The resources that an API server serves.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIResource;

use crate::cluster::Cluster;
use crate::error::Error;

/// A resource that can be listed, in the version the API server prefers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// Empty for the core group.
    pub group: String,
    /// Such as `v1` or `apps/v1`.
    pub api_version: String,
    /// The plural, as in paths.
    pub resource: String,
}

/// Result of discovery: the listable resources of an API server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Discovery {
    /// In the order of discovery, the core first.
    pub resources: Vec<Resource>,
    /// The group versions whose discovery failed, with the errors. The usual cause is an aggregated API server that is
    /// down.
    pub failed: Vec<(String, String)>,
}

/// Discovers the listable resources. Fails only if the groups cannot be listed; see [`Discovery::failed`].
pub async fn discover(cluster: &Cluster) -> Result<Discovery, Error> {
    let mut all = Discovery::default();
    for (group, versions) in groups(cluster).await? {
        let mut seen = BTreeSet::new();
        for api_version in versions {
            match listable_resources(cluster, &group, &api_version).await {
                Ok(names) => {
                    let new = names.into_iter().filter(|resource| seen.insert(resource.clone()));
                    let group = &group;
                    let api_version = &api_version;
                    all.resources.extend(new.map(|resource| Resource {
                        group: group.clone(),
                        api_version: api_version.clone(),
                        resource,
                    }));
                }
                Err(error) => all.failed.push((api_version, error.to_string())),
            }
        }
    }
    Ok(all)
}

/// Every group with its versions as `apiVersion`s, the preferred one first; the core first.
pub async fn groups(cluster: &Cluster) -> Result<Vec<(String, Vec<String>)>, Error> {
    let client = cluster.client();
    let operation = "list the API groups";
    let core = cluster.request(operation, client.list_core_api_versions()).await?.versions;
    let mut all = vec![(String::new(), core)];
    for group in cluster.request(operation, client.list_api_groups()).await?.groups {
        let preferred = group.preferred_version.map(|version| version.group_version);
        let mut versions: Vec<String> = preferred.iter().cloned().collect();
        let others = group.versions.into_iter().map(|version| version.group_version);
        versions.extend(others.filter(|version| Some(version) != preferred.as_ref()));
        all.push((group.name, versions));
    }
    Ok(all)
}

/// The plural names of the listable resources in a group version.
pub async fn listable_resources(cluster: &Cluster, group: &str, api_version: &str) -> Result<Vec<String>, Error> {
    let client = cluster.client();
    let what = format!("list the resources of {api_version}");
    let found = match group {
        "" => cluster.request(&what, client.list_core_api_resources(api_version)).await?,
        _ => cluster.request(&what, client.list_api_group_resources(api_version)).await?,
    };
    // Exclude ComponentStatuses, because they are computed on request and not stored.
    let listable = |resource: &APIResource| {
        let lists = resource.verbs.iter().any(|verb| verb == "list");
        lists && !resource.name.contains('/') && !(group.is_empty() && resource.name == "componentstatuses")
    };
    Ok(found.resources.into_iter().filter(listable).map(|resource| resource.name).collect())
}
