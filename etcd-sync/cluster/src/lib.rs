//! What the synchronizer's commands ask of API servers: restart pods, look up names, list machines and kinds, manage Secrets.

mod api_servers;
pub mod cert_manager;
pub mod installed;
pub mod kinds;
pub mod lookup;
pub mod machines;
pub mod once;
mod pods;
pub mod restart;
pub mod secrets;

pub use api_servers::{ApiServers, workloads};
