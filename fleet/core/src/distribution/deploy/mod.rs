//! The decisions of the generic deployer and the Helm deployer.

pub mod chart;
pub mod deletion;
pub mod desired;
pub mod failures;
mod field_paths;
pub mod history;
pub mod jobs;
pub mod ledger;
pub mod managers;
pub mod manifest;
pub mod merge;
pub mod objects;
pub mod redact;
pub mod replacement;
pub mod standby;
pub mod temporary;
