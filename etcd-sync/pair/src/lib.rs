//! Single operations on the two etcd clusters of a link: reading its record, comparing keys, and measuring the lag.
//! [`Pair`](link::pair::Pair) holds both clients.
//!
//! Code belongs here if it calls etcd and knows the link's keys, but not the command that needs the result. Code that
//! combines operations for one decision belongs in `etcd-sync-inspect`. Stored formats are in [`etcd_sync_core`], and
//! calls that work on any etcd are in [`common_etcd`].

pub mod link;

pub use etcd_sync_config::options;
pub use etcd_sync_core::link::side::Side;
pub use link::{ENCRYPTED, SampleTarget, resource};
