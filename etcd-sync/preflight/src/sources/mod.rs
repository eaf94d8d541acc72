//! Reads that several checks share. The contexts of `copy` and `switch` run each of them once.

pub mod api_servers;
pub mod comparison;
pub mod conflicts;
pub mod connections;
pub mod etcds;
pub mod members;
pub mod prefixes;
pub mod samples;
pub mod volumes;
