//! The parts of an extension API server, which kube-apiserver aggregates and clients can also call directly.

pub mod auth;
pub mod discovery;
pub mod limits;
pub mod path;
pub mod proxy;
mod server;
pub mod status;

pub use server::{ServeError, ServingArgs, serve};
