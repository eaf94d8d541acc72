//! The custom resources, keys and flags that the hub and the agent share.
//!
//! Shared code belongs here if it needs Kubernetes' types or a client. Pure decisions belong in
//! [`etcd_sync_fleet_core`].

pub mod apps;
pub mod cluster;
mod collection;
mod error;
mod events;
pub mod flags;
pub mod key;
pub mod link;
pub mod local;
pub mod request;
mod resource;
pub mod services;
mod state_log;
mod tolerant;
pub mod url;
mod watch_backoff;

pub use cluster::ManagedCluster;
pub use collection::Collection;
pub use error::SettingError;
pub use events::{publish_event, warning};
pub use flags::Gates;
pub use request::ClusterRegistrationRequest;
pub use state_log::StateLog;
pub use tolerant::{MetadataOf, Tolerant, parse_shallow};
pub use watch_backoff::WatchBackoff;
