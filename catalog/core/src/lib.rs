//! The catalog's decisions, without I/O, clock or async: how a stored value becomes a [`row::Row`], what a [`query::Query`]
//! selects, and in which order a fill writes.
//!
//! SQL belongs in `etcd-sync-catalog-store`, and HTTP in `etcd-sync-catalog-api`. For example, the API passes in the
//! parameters of a URL, and gives the resulting query to the store:
//!
//! ```
//! use etcd_sync_catalog_core::query::{Operator, Requirement, parse_list};
//!
//! let parameters = [("namespaces", "billing,shop"), ("labelSelector", "!canary"), ("limit", "50")];
//! let options = parse_list(&parameters.map(|(name, value)| (name.to_owned(), value.to_owned())))?;
//!
//! assert_eq!(options.query.namespaces, ["billing", "shop"]);
//! assert_eq!(options.query.labels, [Requirement { key: "canary".to_owned(), operator: Operator::DoesNotExist }]);
//! assert_eq!(options.limit, Some(50));
//! # Ok::<_, etcd_sync_catalog_core::query::QueryError>(())
//! ```

pub mod decode;
pub mod feed;
pub mod fill;
pub mod pace;
pub mod pair;
pub mod query;
pub mod row;
pub mod table;
pub mod version;

pub use common_decode::kind;
