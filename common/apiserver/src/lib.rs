//! The parts of an extension API server.

pub mod auth;
pub mod status;
