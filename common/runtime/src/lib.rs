//! The frame of a program.

pub mod clock;
pub mod flags;
pub mod metrics;
mod shutdown;
pub mod traces;

pub use shutdown::{Stop, Switch};
