//! The commands' operations on Kubernetes API servers: restart pods, resolve names, list Machines, and manage Secrets.
//!
//! Code belongs here if it reads or changes particular resources through an API server. Clients, discovery and paging
//! are in [`common_kube`], and reads from etcd are in `etcd-sync-pair`. Decisions, such as which pods to restart,
//! belong in [`etcd_sync_planner`].

pub mod cert_manager;
pub mod installed;
pub mod lookup;
pub mod machines;
pub mod once;
mod pods;
pub mod restart;
pub mod secrets;
mod workloads;

pub use workloads::workloads;
