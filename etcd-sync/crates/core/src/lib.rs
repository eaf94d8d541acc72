//! The synchronizer's model: the scope, the stored state of a link, and the walk over both clusters. No I/O, clock or
//! async. Rules and stored formats belong here if replication, the commands and the monitor must agree on them. Rules
//! that only replication needs belong in `etcd-sync-session`, and those of the commands in `etcd-sync-model`.
//!
//! `etcd` and `object` re-export the shared crates whose types appear in this API.
//!
//! For example, the scope decides which keys are synchronized:
//!
//! ```
//! use etcd_sync_core::scope::{Decision, Reason, Scope, ScopeConfig};
//!
//! let rules = vec!["exclude secrets namespace=shop name=cache-*".to_owned()];
//! let scope = Scope::new(&ScopeConfig { rules, ..ScopeConfig::default() })?;
//!
//! assert!(scope.in_scope(b"/registry/secrets/shop/login"));
//! assert!(matches!(scope.decide(b"/registry/secrets/shop/cache-1"), Decision::Out(Reason::Rule(_))));
//! // Each cluster runs its own pods.
//! assert!(!scope.in_scope(b"/registry/pods/shop/web-0"));
//! # Ok::<_, etcd_sync_core::scope::ScopeError>(())
//! ```

pub mod distribution;
pub mod link;
pub mod migrate;
pub mod revision;
pub mod scope;
pub mod walk;

pub use common_etcd_core as etcd;
pub use common_object as object;
