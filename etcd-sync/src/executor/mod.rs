//! I/O that several commands share: journaled runs, role changes, DNS changes and saved values.

pub mod backup;
pub mod dns;
pub mod handover;
pub mod primary;
pub mod private_file;
pub mod procedure;
pub mod removable;
pub mod restore_target;
pub mod role;
pub mod saved_entries;
pub mod saved_file;
pub mod shell;
pub mod sign;
pub mod space;
pub mod undo_log;
pub mod volumes;
