//! The PediaCluster controller and its feeds, the election among replicas, and the role ConfigMap.
//!
//! These feeds read from API servers. Feeds that read from etcd belong in `etcd-sync-catalog-feeds`.
//!
//! | Module | Job |
//! |---|---|
//! | `replica` | Decides what runs in this process, from the Lease and the role |
//! | `role` | Reads the role from etcd and publishes it |
//! | `manager` | Watches PediaClusters and keeps one task for each |
//! | `cluster` | That task: validates the spec, runs the feed and writes the status |
//! | `feed` | Copies the objects of one cluster into the database |
//! | `remote` | Reads an untrusted API server in bounded memory |

mod args;
mod cluster;
mod feed;
mod finalizers;
mod manager;
mod remote;
mod replica;
mod role;

pub use args::{ControllerArgs, Gates, LeaseArgs, LimitArgs, ReplicaArgs, RoleArgs, RoleFrom, system_namespace};
pub use cluster::{Address, AddressError, PediaClusters};
pub use replica::{Context, Error, check_namespace, run, run_policies};
