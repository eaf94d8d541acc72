//! What a process finds around itself: its pod, its cluster, its host.

use std::path::PathBuf;

use common_runtime::config::Environment;

use crate::sources::SOURCES;

/// What every pod finds in itself, unless its service account is not mounted.
pub(crate) const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The variable of `--by`.
const BY: &str = "ETCD_SYNC_BY";

/// Not read, because it names one cluster. It only adds a hint to the error for missing endpoints.
pub(crate) const ETCDCTL_ENDPOINTS: &str = "ETCDCTL_ENDPOINTS";

/// What others set: the pod's name and namespace, how people run commands beside it, the host's name, where a pod and where kubectl find
/// the API server of their cluster, and the user and where that user's files are.
const AROUND: [&str; 13] = [
    ETCDCTL_ENDPOINTS,
    "POD_NAME",
    "POD_NAMESPACE",
    "CONSOLE",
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

/// Reads our own variables, and those that describe the pod, the host and the user.
pub fn read() -> Environment {
    SOURCES.environment(&AROUND)
}

/// Where the API server of the cluster around is; only a pod is told.
pub fn service_host(environment: &Environment) -> Option<&str> {
    variable(environment, "KUBERNETES_SERVICE_HOST")
}

/// The environment with the name that a person has given for the journal.
pub fn with_name(environment: &Environment, by: Option<String>) -> Environment {
    let named = by.map(|by| (BY.to_owned(), by.into()));
    environment.clone().into_iter().chain(named).collect()
}

/// Who runs the command, for the journal: the name given, else user and host.
pub fn by(environment: &Environment) -> String {
    let user = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(|name| variable(environment, name));
    let found = || match (user, variable(environment, "POD_NAME")) {
        (Some(user), _) => format!("{user}@{}", host(environment)),
        // In a pod nobody knows who it is.
        (None, Some(pod)) => pod.to_owned(),
        (None, None) => format!("unknown@{}", host(environment)),
    };
    variable(environment, BY).map_or_else(found, str::to_owned)
}

/// The value of a variable, unless it is empty.
pub fn variable<'a>(environment: &'a Environment, name: &str) -> Option<&'a str> {
    environment.get(name)?.to_str().filter(|value| !value.is_empty())
}

/// The namespace of this pod; `None` outside of a cluster.
pub fn namespace(environment: &Environment) -> Option<String> {
    service_host(environment)?;
    let told = variable(environment, "POD_NAMESPACE").map(str::to_owned);
    let mounted = || std::fs::read_to_string(PathBuf::from(SERVICE_ACCOUNT).join("namespace")).ok();
    told.or_else(mounted).map(|name| name.trim().to_owned()).filter(|name| !name.is_empty())
}

/// What people put before a command to run it in this installation, as its chart says it: `kubectl … exec -it … --`.
pub fn console(environment: &Environment) -> Option<String> {
    variable(environment, "CONSOLE").map(str::to_owned)
}

/// The name of this host.
pub fn host(environment: &Environment) -> String {
    let kernel = || std::fs::read_to_string(PathBuf::from("/proc/sys/kernel/hostname")).ok();
    let name = variable(environment, "HOSTNAME").map(str::to_owned).or_else(kernel).unwrap_or_default();
    match name.trim() {
        "" => "unknown-host".to_owned(),
        name => name.to_owned(),
    }
}
