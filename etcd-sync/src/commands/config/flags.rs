//! The flags of `config`.

use std::path::{Path, PathBuf};

use clap::Args;
use common_runtime::config::Environment;
use common_runtime::flags::non_empty_text;
use etcd_sync_config::environment::variable;
use etcd_sync_core::distribution::Distribution;

use crate::flags::output::TableOutput;

/// `etcd-sync config`.
#[derive(Clone, Debug, Args)]
pub struct InstalledArgs {
    /// Namespace of the Helm chart on the standby
    #[arg(long, value_name = "NAMESPACE", default_value = "cpaas-system", value_parser = non_empty_text)]
    pub namespace: String,

    /// Directory for config.yaml and its files
    #[arg(long, value_name = "FOLDER", default_value = "/etc/etcd-sync")]
    pub folder: PathBuf,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,

    /// The fallback if neither a flag nor a pod's service account gives access to the API server.
    #[arg(skip)]
    pub kubeconfig: PathBuf,
}

impl InstalledArgs {
    pub fn with_environment(mut self, environment: &Environment) -> Self {
        self.kubeconfig = variable(environment, "KUBECONFIG").unwrap_or_else(|| node_kubeconfig(Path::exists)).into();
        self
    }
}

/// The administrator's kubeconfig on this control plane node. Without one, errors name that of kubeadm.
fn node_kubeconfig(exists: impl Fn(&Path) -> bool) -> &'static str {
    let found = Distribution::ALL.into_iter().find(|distribution| exists(Path::new(&distribution.data().kubeconfig)));
    &found.unwrap_or_default().data().kubeconfig
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubeconfig_of_each_distribution_is_found() {
        for file in ["/etc/kubernetes/admin.conf", "/etc/rancher/k3s/k3s.yaml", "/etc/rancher/rke2/rke2.yaml"] {
            assert_eq!(node_kubeconfig(|path| path == Path::new(file)), file);
        }
        assert_eq!(node_kubeconfig(|_| false), "/etc/kubernetes/admin.conf");
    }
}
