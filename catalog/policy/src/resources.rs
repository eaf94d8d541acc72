//! Finds the served versions of a policy's resources, and joins their watches.

use std::sync::Arc;

use kube::api::ApiResource;
use kube::discovery::{Scope, verbs};

use crate::api::{self, PolicySpec, ResourceSpec};
use crate::status::Problem;
use crate::watches::{Watch, Watches};

/// The watches that one policy needs.
pub struct Resources {
    pub sources: Arc<Watch>,
    /// The watches of referenced resources, in spec order.
    pub references: Vec<Arc<Watch>>,
    pub lifecycles: Arc<Watch>,
    pub clusters: Arc<Watch>,
    /// The UID of the namespace `kube-system`, which differs between the clusters of a pair.
    pub cluster_uid: String,
}

/// The reason why a resource of a policy cannot be watched.
#[derive(Debug, thiserror::Error)]
enum DiscoveryError {
    #[error(transparent)]
    Request(Box<common_kube::Error>),
    #[error("the API group {group:?} is not served. Install its CRDs, or correct the name")]
    GroupNotServed { group: String },
    #[error("the group {group:?} has no {resource:?} in these versions. See kubectl api-resources")]
    ResourceNotServed { group: String, resource: String },
    #[error("{resource:?} cannot be watched. Choose another resource")]
    NotWatchable { resource: String },
    #[error("this resource needs a namespaceTemplate")]
    Namespaced,
    #[error("this resource takes no namespaceTemplate")]
    ClusterScoped,
}

impl Resources {
    /// Reads the discovery data. Watches start only if all resources are served.
    pub async fn open(watches: &Watches, spec: &PolicySpec) -> Result<Resources, Problem> {
        let refuse = |error| Problem::transient("FailedNegotiateSourceResource", format!("spec.source: {error}"));
        let (source, _) = discover(&watches.local, &spec.source.resource).await.map_err(refuse)?;
        let mut references = Vec::new();
        for (index, reference) in spec.references.iter().enumerate() {
            let refuse = |error: DiscoveryError| {
                Problem::transient("FailedNegotiateReferenceResource", format!("spec.references[{index}]: {error}"))
            };
            let (resource, scope) = discover(&watches.local, &reference.resource).await.map_err(refuse)?;
            match (scope, reference.namespace_template.is_empty()) {
                (Scope::Namespaced, true) => return Err(refuse(DiscoveryError::Namespaced)),
                (Scope::Cluster, false) => return Err(refuse(DiscoveryError::ClusterScoped)),
                _ => references.push(resource),
            }
        }
        Ok(Resources {
            cluster_uid: watches.cluster_uid().await?,
            sources: watches.watch(source),
            references: references.into_iter().map(|resource| watches.watch(resource)).collect(),
            lifecycles: watches.watch(api::lifecycles()),
            clusters: watches.watch(api::pedia_clusters()),
        })
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<Watch>> {
        [&self.sources, &self.lifecycles, &self.clusters].into_iter().chain(&self.references)
    }

    /// Whether every watch has finished its initial list. Until then, an object missing from the cache may still exist.
    pub fn are_listed(&self) -> bool {
        self.all().all(|watch| watch.state.borrow().is_listed)
    }

    /// The failure of any watch.
    pub fn failure(&self) -> Option<Problem> {
        let failure = self.all().find_map(|watch| watch.state.borrow().failure.clone());
        failure.map(|failure| Problem::transient("WaitResourceSynced", failure))
    }
}

/// Returns the acceptable version that the API server prefers.
async fn discover(local: &kube::Client, wanted: &ResourceSpec) -> Result<(ApiResource, Scope), DiscoveryError> {
    let ResourceSpec { group, resource, versions } = wanted;
    let found = match common_kube::request("local cluster", "read the API groups", kube::discovery::group(local, group))
        .await
    {
        Ok(found) => found,
        Err(common_kube::Error::Unreachable { source: kube::Error::Discovery(_), .. }) => {
            return Err(DiscoveryError::GroupNotServed { group: group.clone() });
        }
        Err(error) => return Err(DiscoveryError::Request(Box::new(error))),
    };
    let acceptable = |version: &&str| versions.is_empty() || versions.iter().any(|listed| listed == version);
    let served = found.preferred_version().into_iter().chain(found.versions()).filter(acceptable);
    let mut served = served.flat_map(|version| found.versioned_resources(version));
    match served.find(|(served, _)| served.plural == *resource || served.kind.eq_ignore_ascii_case(resource)) {
        Some((served, capabilities)) if capabilities.supports_operation(verbs::WATCH) => {
            Ok((served, capabilities.scope))
        }
        Some(_) => Err(DiscoveryError::NotWatchable { resource: resource.clone() }),
        None => Err(DiscoveryError::ResourceNotServed { group: group.clone(), resource: resource.clone() }),
    }
}
