//! The facts on which a copy depends: how replication can start, what it would replace, and which kinds must wait.

pub mod conversion;
pub mod names;
pub mod overwrites;
pub mod own_claims;
pub mod plan;
pub mod replacements;
pub mod rules;
pub mod skew;
pub mod start;
