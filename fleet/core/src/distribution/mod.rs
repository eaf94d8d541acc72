//! The resources and decisions that distribute applications to children.

pub mod capacity;
pub mod deploy;
pub mod model;
pub mod names;
pub mod observe;
mod overrides;
pub mod overview;
pub mod planner;
pub mod selector;
pub mod shadow;
mod yaml;

pub use yaml::depth;
