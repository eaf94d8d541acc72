//! The real `etcd-sync-hub` and `etcd-sync-agent` as processes, with the permissions of the shipped manifests.

mod cluster_info;
mod connect;
mod manifests;
mod program;
mod site;

pub use cluster_info::cluster_info;
pub use connect::ConnectListener;
pub use manifests::{manifests, shipped};
pub use program::Program;
pub use site::{BOOTSTRAP_TOKEN, HUB_USER, MANAGED_CLUSTERS, NAMESPACE, Registered, SOCKETS, Site, plane_options};
