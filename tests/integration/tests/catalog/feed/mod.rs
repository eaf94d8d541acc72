//! The etcd feed, against etcd without Kubernetes.

mod exactness;
pub mod fixture;
mod history;
mod load;
mod outages;
mod pair;
mod restores;
mod values;
