//! Lists the platform's Machine objects, which must all be running before a failover.

use common_kube::{Cluster, Error};
use kube::Api;
use kube::api::{DynamicObject, ListParams};
use kube::error::DiscoveryError;

use super::list::list_all;

const GROUP: &str = "platform.tkestack.io";
const PLURAL: &str = "machines";

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Machine {
    /// The name, or `namespace/name` for a namespaced object.
    pub name: String,
    /// `.status.phase`; empty when it has none yet.
    pub phase: String,
}

impl Machine {
    pub fn is_running(&self) -> bool {
        self.phase == "Running"
    }
}

/// Lists all Machines. Returns `None` if the cluster does not serve that resource.
pub async fn machines(cluster: &Cluster) -> Result<Option<Vec<Machine>>, Error> {
    let client = cluster.client();
    let discovery = async {
        match kube::discovery::group(&client, GROUP).await {
            Err(kube::Error::Discovery(DiscoveryError::MissingApiGroup(_) | DiscoveryError::EmptyApiGroup(_))) => {
                Ok(Vec::new())
            }
            found => found.map(|group| group.recommended_resources()),
        }
    };
    let resources = cluster.request("discover its API resources", discovery).await?;
    let Some((resource, _)) = resources.iter().find(|(resource, _)| resource.plural == PLURAL) else { return Ok(None) };
    let api: Api<DynamicObject> = Api::all_with(cluster.client(), resource);
    let request = async |page: ListParams| cluster.request("list machines.platform.tkestack.io", api.list(&page)).await;
    match list_all(request, |object| Some(machine(object))).await {
        // The CRD was deleted after discovery.
        Err(error) if error.status() == Some(404) => Ok(None),
        machines => machines.map(Some),
    }
}

fn machine(object: DynamicObject) -> Machine {
    let name = object.metadata.name.unwrap_or_default();
    let name = match object.metadata.namespace {
        Some(namespace) => format!("{namespace}/{name}"),
        None => name,
    };
    let phase = object.data.pointer("/status/phase").and_then(|phase| phase.as_str()).unwrap_or_default();
    Machine { name, phase: phase.to_owned() }
}
