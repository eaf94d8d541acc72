//! Where `config` reads and writes.

use std::path::PathBuf;

use common_runtime::config::Environment;

use super::environment::variable;
use crate::args::{InstalledArgs, TableOutput};

/// The kubeconfig of a node that kubeadm has made.
const OF_NODE: &str = "/etc/kubernetes/admin.conf";

/// `config`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstalledConfig {
    /// Where the chart is installed.
    pub namespace: String,
    /// Where the files go.
    pub folder: PathBuf,
    /// The kubeconfig that counts where no flag and no cluster around says how to reach the API server: as kubectl has it on a node.
    pub kubeconfig: PathBuf,
    /// Form of the output.
    pub output: TableOutput,
}

impl InstalledConfig {
    pub(super) fn new(args: InstalledArgs, environment: &Environment) -> InstalledConfig {
        let InstalledArgs { namespace, folder, output } = args;
        let kubeconfig = variable(environment, "KUBECONFIG").unwrap_or(OF_NODE).into();
        InstalledConfig { namespace, folder, kubeconfig, output }
    }
}
