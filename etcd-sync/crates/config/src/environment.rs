//! Environment variables that describe the pod, its cluster and the host.

use std::path::PathBuf;

use common_runtime::config::Environment;

use crate::sources::SOURCES;

/// The mount point of a pod's service account.
pub(crate) const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The variable of `--by`.
const OPERATOR_VARIABLE: &str = "ETCD_SYNC_BY";

/// With this variable, the synchronizer and the monitor only validate their settings. The chart's hook sets it.
pub const CHECK_CONFIG: &str = "ETCD_SYNC_CHECK_CONFIG";

/// etcdctl's endpoint variable. If it is set, the error for missing endpoints explains that it is ignored.
pub(crate) const ETCDCTL_ENDPOINTS: &str = "ETCDCTL_ENDPOINTS";

/// Variables without the `ETCD_SYNC_` prefix, set by Kubernetes, the chart or the shell.
const EXTERNAL_VARIABLES: [&str; 15] = [
    ETCDCTL_ENDPOINTS,
    "POD_NAME",
    "POD_NAMESPACE",
    "CONSOLE",
    "HELM_RELEASE",
    "HELM_REVISION",
    "HOSTNAME",
    "KUBERNETES_SERVICE_HOST",
    "KUBERNETES_SERVICE_PORT",
    "KUBECONFIG",
    "SUDO_USER",
    "USER",
    "LOGNAME",
    "HOME",
    "XDG_STATE_HOME",
];

/// Reads the `ETCD_SYNC_*` variables, and those that describe the pod, the host and the user.
pub fn read() -> Environment {
    SOURCES.environment(&EXTERNAL_VARIABLES)
}

/// Whether [`CHECK_CONFIG`] is set.
pub fn is_config_check() -> bool {
    variable(&read(), CHECK_CONFIG).is_some()
}

/// The address of the in-cluster API server; `None` outside a pod.
pub fn service_host(environment: &Environment) -> Option<&str> {
    variable(environment, "KUBERNETES_SERVICE_HOST")
}

/// Adds the value of `--by` to the environment.
pub fn with_operator_name(environment: &Environment, by: Option<String>) -> Environment {
    let operator_entry = by.map(|by| (OPERATOR_VARIABLE.to_owned(), by.into()));
    environment.clone().into_iter().chain(operator_entry).collect()
}

/// The operator's name for the journal: `--by`, or else the user and host.
pub fn operator_name(environment: &Environment) -> String {
    let user = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(|name| variable(environment, name));
    let found = || match (user, variable(environment, "POD_NAME")) {
        (Some(user), _) => format!("{user}@{}", host(environment)),
        // A pod does not know who ran `kubectl exec`.
        (None, Some(pod)) => pod.to_owned(),
        (None, None) => format!("unknown@{}", host(environment)),
    };
    variable(environment, OPERATOR_VARIABLE).map_or_else(found, str::to_owned)
}

/// This program's directory below the user's XDG state directory.
pub fn state_folder(environment: &Environment) -> Option<PathBuf> {
    let state_home = variable(environment, "XDG_STATE_HOME").map(PathBuf::from);
    let home = || Some(PathBuf::from(variable(environment, "HOME")?).join(".local/state"));
    Some(state_home.or_else(home)?.join("etcd-sync"))
}

/// The value of a variable, unless it is empty.
pub fn variable<'a>(environment: &'a Environment, name: &str) -> Option<&'a str> {
    environment.get(name)?.to_str().filter(|value| !value.is_empty())
}

/// The namespace of this pod; `None` outside of a cluster.
pub fn namespace(environment: &Environment) -> Option<String> {
    service_host(environment)?;
    let from_variable = variable(environment, "POD_NAMESPACE").map(str::to_owned);
    let mounted = || std::fs::read_to_string(PathBuf::from(SERVICE_ACCOUNT).join("namespace")).ok();
    from_variable.or_else(mounted).map(|name| name.trim().to_owned()).filter(|name| !name.is_empty())
}

/// The prefix that runs a command in this installation, such as `kubectl … exec -it … --`. The chart sets it.
pub fn console(environment: &Environment) -> Option<String> {
    variable(environment, "CONSOLE").map(str::to_owned)
}

pub fn host(environment: &Environment) -> String {
    let kernel = || std::fs::read_to_string(PathBuf::from("/proc/sys/kernel/hostname")).ok();
    let name = variable(environment, "HOSTNAME").map(str::to_owned).or_else(kernel).unwrap_or_default();
    match name.trim() {
        "" => "unknown-host".to_owned(),
        name => name.to_owned(),
    }
}
