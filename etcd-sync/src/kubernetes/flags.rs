//! The flags for pods that are restarted after a switch.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use common_runtime::flags::{duration, non_empty_text};

use super::lookup::plan::PodRef;
use super::restart::plan::{SERVICES, WORKLOAD_SERVICES};

/// The value that empties a list.
const NONE: &str = "none";

/// The platform's pod that has nslookup.
const LOOKUP_POD: &str = "cpaas-system/deployments/sentry";

/// Flags for restarting pods and for the in-cluster DNS lookup.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Restarts")]
pub struct RestartArgs {
    /// Labels of the pods to restart on the standby.
    ///
    /// A selector as for `kubectl -l`. May be repeated. Your list replaces the default list; `none` restarts nothing.
    #[arg(long, value_name = "SELECTOR", value_parser = non_empty_text, default_values = SERVICES)]
    pub restart_labels: Vec<String>,

    /// The same for the workload clusters.
    ///
    /// Selects the pods to restart there, like --restart-labels.
    #[arg(long, value_name = "SELECTOR", value_parser = non_empty_text, default_values = WORKLOAD_SERVICES)]
    pub workload_restart_labels: Vec<String>,

    /// Namespace of the pods to restart.
    ///
    /// It applies to all clusters; `all` means every namespace.
    #[arg(long, value_name = "NAMESPACE", default_value = "cpaas-system", value_parser = non_empty_text)]
    pub restart_namespace: String,

    /// Kubeconfigs of the workload clusters.
    ///
    /// The current context of each file is used. Comma-separated or repeated.
    #[arg(long, value_name = "FILE,...", value_delimiter = ',')]
    pub workload_kubeconfig: Vec<PathBuf>,

    /// How long to wait until the pods are ready.
    ///
    /// From 1s to 1d.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration("1s", "1d"))]
    pub restart_timeout: Duration,

    /// Pod on the standby in which to run nslookup.
    ///
    /// For a Deployment, StatefulSet or DaemonSet, one of its ready pods is used.
    #[arg(
        long, value_name = "NAMESPACE/KIND/NAME", default_value = LOOKUP_POD, value_parser = PodRef::from_str
    )]
    pub lookup_pod: PodRef,
}

impl RestartArgs {
    /// The label selectors of the pods to restart on the standby.
    pub fn labels(&self) -> &[String] {
        if self.restart_labels == [NONE] { &[] } else { &self.restart_labels }
    }

    pub fn workload_labels(&self) -> &[String] {
        if self.workload_restart_labels == [NONE] { &[] } else { &self.workload_restart_labels }
    }

    /// The namespace of these pods. `None` means all namespaces.
    pub fn namespace(&self) -> Option<&str> {
        Some(self.restart_namespace.as_str()).filter(|namespace| *namespace != "all")
    }

    /// Whether `--restart-labels` differs from its default.
    pub fn has_custom_labels(&self) -> bool {
        self.restart_labels != SERVICES
    }

    /// Whether `--lookup-pod` differs from its default.
    pub fn has_custom_lookup_pod(&self) -> bool {
        self.lookup_pod.to_string() != LOOKUP_POD
    }
}
