//! How to reach the API servers of both clusters.

use std::collections::HashSet;
use std::path::PathBuf;

use common_kube::{ApiServer, Cluster, Error};
use futures_util::future::join_all;

/// The API servers of both clusters; `None`: nobody said where it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiServers {
    /// The primary's.
    pub primary: Option<ApiServer>,
    /// The standby's.
    pub standby: Option<ApiServer>,
    /// A kubeconfig of the standby; the failover commands prefer it.
    pub standby_kubeconfig: Option<PathBuf>,
}

impl ApiServers {
    /// The standby: by --standby-kubeconfig, else by --standby-api-server, else the cluster around; `None`: it is not known.
    /// Nothing is sent yet.
    pub async fn standby_cluster(&self) -> Result<Option<Cluster>, Error> {
        match (&self.standby_kubeconfig, &self.standby) {
            (Some(file), _) => Cluster::from_kubeconfig_with_timeout("standby".into(), file).await.map(Some),
            (None, Some(server)) => Cluster::from_server("standby", server).map(Some),
            (None, None) => Ok(None),
        }
    }

    /// The primary, where --active-cluster-vip gives its address. Nothing is sent yet.
    pub fn primary_cluster(&self) -> Result<Option<Cluster>, Error> {
        self.primary.as_ref().map(|server| Cluster::from_server("primary", server)).transpose()
    }

    /// For the other direction of the link. A kubeconfig names the cluster that is the primary then, which nobody has to change.
    pub fn turned(self) -> ApiServers {
        ApiServers { primary: self.standby, standby: self.primary, standby_kubeconfig: None }
    }

    /// As the synchronizer reaches them: by the kubeconfig only if it has no other way, because the file may be for operators only.
    pub fn of_daemon(&self) -> ApiServers {
        if self.standby.is_some() { self.of_pod() } else { self.clone() }
    }

    /// As a pod reaches them: a kubeconfig that a shared --config names lies on the operators' machines.
    pub fn of_pod(&self) -> ApiServers {
        ApiServers { standby_kubeconfig: None, ..self.clone() }
    }
}

/// The clusters of these kubeconfigs, each named after its file: by its last part where that is unique.
pub async fn workloads(files: &[PathBuf]) -> Vec<(String, Result<Cluster, Error>)> {
    let short = |file: &PathBuf| file.file_name().map(|name| name.to_string_lossy().into_owned());
    let unique = files.iter().map(short).collect::<HashSet<_>>().len() == files.len();
    let made = files.iter().map(async |file| {
        let name = short(file).filter(|name| unique && name != "standby").unwrap_or_else(|| file.display().to_string());
        (name.clone(), Cluster::from_kubeconfig_with_timeout(name, file).await)
    });
    join_all(made).await
}
