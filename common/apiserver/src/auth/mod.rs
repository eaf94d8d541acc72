//! Authentication and authorization, both delegated to a Kubernetes cluster.

mod authenticator;
mod authorizer;
mod permission;
mod review;
mod trust;
mod user;

pub use authenticator::Authenticator;
pub use authorizer::Authorizer;
pub use permission::Permission;
pub use trust::{ClientCaError, Trust};
pub use user::User;
