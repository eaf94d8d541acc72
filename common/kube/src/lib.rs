//! Clients of Kubernetes API servers, with timeouts and errors that say what to do; discovery, paging, Leases, leader election and
//! the ConfigMaps that show a cluster's role.
//!
//! Operations that only one product needs belong in that product.
//!
//! ```no_run
//! use common_kube::Cluster;
//!
//! # async fn version() -> Result<(), common_kube::Error> {
//! let cluster = Cluster::from_kubeconfig("edge", "edge.kubeconfig".as_ref()).await?;
//! let version = cluster.request("read its version", cluster.client().apiserver_version()).await?;
//! println!("{} runs {}", cluster.name(), version.git_version);
//! # Ok(())
//! # }
//! ```

mod access;
mod client;
mod cluster;
mod connector;
mod credentials;
pub mod discovery;
pub mod election;
mod error;
pub mod gate;
mod kubeconfig;
pub mod lease;
pub mod paging;
mod retry;
pub mod role;
mod version_1;

pub use access::{Access, ApiServer, KubeconfigFile};
pub use client::{ca_file, client, client_with_tls};
pub use cluster::Cluster;
pub use error::{ClientError, Error, request};
pub use retry::{client as client_from_config, low_latency_client};
