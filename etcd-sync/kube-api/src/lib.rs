//! Kubernetes API operations for the commands: restart pods, resolve names, list Machines and kinds, manage Secrets.

pub mod cert_manager;
pub mod installed;
pub mod kinds;
pub mod lookup;
pub mod machines;
pub mod once;
mod pods;
pub mod restart;
pub mod secrets;
mod workloads;

pub use workloads::workloads;
