//! The parts of an extension API server, which kube-apiserver aggregates and clients can also call directly.
//!
//! Parts that the catalog and the hub share belong here. Each keeps its own routes and handlers.
//!
//! ```
//! use common_apiserver::auth::Permission;
//! use common_apiserver::path;
//!
//! let segments = path::segments("/apis/apps/v1/namespaces/shop/deployments");
//! let permission = Permission::for_request(&http::Method::GET, &segments, Some("watch=true"));
//! assert!(matches!(permission, Permission::Resource { verb: "watch", namespace, .. } if namespace == "shop"));
//! ```

pub mod auth;
pub mod discovery;
pub mod limits;
pub mod path;
pub mod proxy;
mod server;
pub mod status;

pub use server::{ServeError, ServingArgs, serve};
