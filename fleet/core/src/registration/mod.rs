//! The registration of a child: the hub's and the agent's decisions about a request.

pub mod agent;
mod bootstrap_token;
mod denial;
pub mod hub;
mod request;
pub mod secret;
pub mod token;

pub use bootstrap_token::BootstrapToken;
pub use denial::{CLUSTER_LABELS_MAX, CLUSTER_NAME_MAX, Denial};
pub use request::{Phase, Profile, Request};
