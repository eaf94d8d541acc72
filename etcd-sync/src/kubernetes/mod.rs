//! The commands' knowledge of Kubernetes objects, and their calls to API servers. Clients, discovery and paging are in
//! [`common_kube`].

pub mod flags;
pub mod list;
pub mod lookup;
pub mod machines;
pub mod placement;
pub mod restart;
pub mod rights;
pub mod volumes;
pub mod webhooks;
mod workloads;

pub use workloads::workloads;
