//! Reads that several checks share. The context of a preflight runs each of them once.

pub mod api_servers;
pub mod members;
pub mod prefixes;
pub mod samples;
pub mod signer;
