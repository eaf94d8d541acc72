//! The custom resources, keys and flags that the hub and the agent share.

pub mod cluster;
pub mod flags;
pub mod key;
pub mod link;
pub mod local;
pub mod request;
mod resource;
mod state_log;

pub use cluster::ManagedCluster;
pub use flags::Gates;
pub use request::ClusterRegistrationRequest;
pub use state_log::StateLog;
