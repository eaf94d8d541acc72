//! The variables and the file from which the programs of a link take their flags.

use common_runtime::config::{Environment, Sources};

use crate::file_keys::FILE_KEYS;

/// The sources of flags. One file serves all commands and programs.
pub const SOURCES: Sources = Sources {
    env_prefix: "ETCD_SYNC_",
    confirmations: CONFIRMATIONS,
    shared_keys: FILE_KEYS,
    file_creator: Some("config"),
};

const CONFIRMATIONS: &[&str] = &[
    "yes",
    "accept",
    "accept-deletions",
    "accept-mismatched",
    "accept-missing",
    "accept-other-cluster",
    "accept-other-history",
    "accept-unchecked",
    "already-switched",
    "switched-back",
    "despite-live-primary",
    "discard",
    "abandon",
];

/// What others set: the pod's name and namespace, how people run commands beside it, the host's name, where a pod and where kubectl find
/// the API server of their cluster, and the user and where that user's files are.
const AROUND: [&str; 12] = [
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
pub fn environment() -> Environment {
    SOURCES.environment(&AROUND)
}
