//! The decisions of the generic deployer and the Helm deployer.

pub mod chart;
pub mod history;
pub mod objects;
pub mod redact;
