//! Compatibility with the records and output of earlier releases. README.md lists the old names.
//!
//! Release 14450b8 stored a role for each link, and had other names for some flags, metrics and JSON fields. Releases
//! up to 082be663 stored sentences where typed data is stored now.
//!
//! Code belongs here if it can be deleted once those releases are no longer supported.

pub mod accept_flags;
pub mod approvals;

pub mod output;
pub mod plans;
pub mod records;
pub mod reviewed;
pub mod roles;
