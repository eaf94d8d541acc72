//! The values that commands save before they delete or replace them, in files or in etcd.

pub mod backup;
pub mod entries;
pub mod file;
pub mod origins;
pub mod precedence;
