//! Reads that several checks share. The context of a preflight runs each of them once.

pub mod comparison;
pub mod conflicts;
pub mod connections;
pub mod etcds;
