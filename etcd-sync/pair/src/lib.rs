//! Reads and writes that concern both etcds of a link: its record in the standby, the exact comparison, and the lag.

pub mod link;

pub use etcd_sync_config::options;
pub use etcd_sync_core::link::side::Side;
pub use link::{ENCRYPTED, SampleTarget, resource};
