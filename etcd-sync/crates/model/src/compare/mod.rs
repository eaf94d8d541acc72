//! Compares two clusters: finds differences, plans a copy, and detects conflicts.
//!
//! No I/O, clock or async. `etcd-sync-pair` reads the same key range from both clusters, and passes it in as a chunk:
//!
//! ```
//! use etcd_sync_model::compare::check::{Comparison, Difference, Suspect};
//! use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
//! use etcd_sync_core::link::waiting::Waiting;
//! use etcd_sync_core::scope::{Scope, ScopeConfig};
//! use etcd_sync_core::walk::Chunk;
//! # fn kv(key: &'static str) -> KeyValue {
//! #     KeyValue { key: key.into(), value: "".into(), create_revision: 1, mod_revision: 1, lease: 0 }
//! # }
//!
//! let primary = vec![kv("/registry/pods/shop/web"), kv("/registry/secrets/shop/a"), kv("/registry/secrets/shop/b")];
//! let standby = vec![kv("/registry/secrets/shop/a")];
//! let range = KeyRange::prefix(b"/registry/");
//! let chunk = Chunk { range, lead: primary, follow: standby, lead_revision: 5, follow_revision: 9 };
//!
//! let scope = Scope::new(&ScopeConfig::default())?;
//! let is_local = |_: &KeyValue| false;
//! let suspects = Comparison::default().chunk(chunk, &scope, is_local, &Waiting::default());
//!
//! // Pods are out of scope, so only the Secret is missing.
//! assert_eq!(suspects, [Suspect { key: "/registry/secrets/shop/b".into(), difference: Difference::Missed }]);
//! # Ok::<_, etcd_sync_core::scope::ScopeError>(())
//! ```

pub mod check;
pub mod conflicts;
mod group;
pub mod plan;
pub mod profiled;
