//! Compatibility with earlier releases. All knowledge of their names and formats is in this crate; README.md lists the names.
//!
//! Release 14450b8 stored a role for each link, and had other names for some flags, metrics and JSON fields. Release c497b89 needs no
//! conversion.

pub mod accept_flags;
pub mod flags;
pub mod output;
pub mod records;
pub mod roles;
pub mod scope;
