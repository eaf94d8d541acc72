//! What the programs of a link share: flags and their validated configuration.

pub mod args;
pub mod certificates;
pub mod config;
mod file_keys;
pub mod reload;
mod sources;

pub use file_keys::FILE_KEYS;
pub use sources::{SOURCES, environment};
