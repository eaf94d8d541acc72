//! Clients of the workload clusters.

use std::collections::HashSet;
use std::path::PathBuf;

use common_kube::{Cluster, Error};
use futures_util::future::join_all;

/// Creates a client for each kubeconfig. Clusters are named by file name, or by path if the names are not unique.
pub async fn workloads(files: &[PathBuf]) -> Vec<(String, Result<Cluster, Error>)> {
    let short_name = |file: &PathBuf| file.file_name().map(|name| name.to_string_lossy().into_owned());
    let unique = files.iter().map(short_name).collect::<HashSet<_>>().len() == files.len();
    let clients = files.iter().map(async |file| {
        let name =
            short_name(file).filter(|name| unique && name != "standby").unwrap_or_else(|| file.display().to_string());
        (name.clone(), Cluster::from_kubeconfig_with_timeout(name, file).await)
    });
    join_all(clients).await
}
