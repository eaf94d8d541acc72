//! The decisions of the hub and the agent, without I/O, clock or async code.
//!
//! The rules of registration, heartbeats, links and distribution belong here. The hub and the agent call the API
//! servers, and pass in their observations and the time:
//!
//! ```
//! use etcd_sync_fleet_core::heartbeat::Heartbeats;
//!
//! let mut heartbeats = Heartbeats::default();
//! let renewed = "2026-03-01T12:00:00Z".parse().unwrap();
//! heartbeats.observe("edge", renewed, renewed, 0);
//!
//! // Seeing the same Lease again after 30 seconds is not a heartbeat.
//! let now = "2026-03-01T12:00:30Z".parse().unwrap();
//! heartbeats.observe("edge", renewed, now, 30_000);
//! assert_eq!(heartbeats.time_since_heartbeat("edge", 40_000).as_secs(), 40);
//! ```

pub mod distribution;
pub mod heartbeat;
pub mod link;
pub mod names;
pub mod quantity;
pub mod registration;
pub mod services;
pub mod tunnel;
