//! The gate: a ConfigMap that every standby has. A promotion removes it only after the activation, so a cluster without
//! it shows all of its objects.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, Client};

/// The namespace of the ConfigMap.
pub const NAMESPACE: &str = "kube-public";

/// The name of the ConfigMap.
pub const NAME: &str = "etcd-sync";

/// The gate of a standby.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gate {
    /// Patterns of the namespaces that are not synchronized. A gate that was made by hand or before 0.7.0 has none.
    pub local_namespaces: Option<Vec<String>>,
    /// The synchronizer's rules, if they can copy objects from those namespaces.
    pub rules: Vec<String>,
    /// Whether the synchronizer has `--workload-clusters`.
    pub workload_clusters: bool,
}

impl From<ConfigMap> for Gate {
    fn from(config_map: ConfigMap) -> Gate {
        let data = config_map.data.unwrap_or_default();
        let lines = |key: &str| data.get(key).map(|text| Vec::from_iter(text.lines().map(str::to_owned)));
        Gate {
            local_namespaces: lines("localNamespaces"),
            rules: lines("rules").unwrap_or_default(),
            workload_clusters: data.get("workloadClusters").is_some_and(|value| value == "true"),
        }
    }
}

/// Reads the gate; `None` if the cluster is no standby. After an error, nothing that is synchronized may be changed.
pub async fn read(client: Client) -> Result<Option<Gate>, kube::Error> {
    let found = Api::<ConfigMap>::namespaced(client, NAMESPACE).get_opt(NAME).await?;
    Ok(found.map(Gate::from))
}
