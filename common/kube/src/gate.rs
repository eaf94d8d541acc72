//! The gate: a ConfigMap that every standby has. A promotion removes it only after the activation, so a cluster without
//! it shows all of its objects.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, Client};

/// The namespace of the ConfigMap.
pub const NAMESPACE: &str = "kube-public";

/// The name of the ConfigMap.
pub const NAME: &str = "etcd-sync";

/// The key of the ConfigMap's data that lists the namespaces that are not synchronized, one pattern on each line.
const LOCAL_NAMESPACES: &str = "localNamespaces";

/// The gate of a standby.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gate {
    /// Patterns of the namespaces that are not synchronized. A gate that was made by hand or before 0.7.0 has none.
    pub local_namespaces: Option<Vec<String>>,
}

impl From<ConfigMap> for Gate {
    fn from(config_map: ConfigMap) -> Gate {
        let listed = config_map.data.as_ref().and_then(|data| data.get(LOCAL_NAMESPACES));
        Gate { local_namespaces: listed.map(|listed| listed.lines().map(str::to_owned).collect()) }
    }
}

/// Reads the gate; `None` if the cluster is no standby. After an error, nothing that is synchronized may be changed.
pub async fn read(client: Client) -> Result<Option<Gate>, kube::Error> {
    let found = Api::<ConfigMap>::namespaced(client, NAMESPACE).get_opt(NAME).await?;
    Ok(found.map(Gate::from))
}
