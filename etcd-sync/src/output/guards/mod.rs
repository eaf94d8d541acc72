//! Describes the guards of a standby, and the programs that run in spite of them.

pub mod controllers;
pub mod gate;
pub mod holds;
pub mod pods;
