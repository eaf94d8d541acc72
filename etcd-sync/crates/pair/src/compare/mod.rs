//! Compares the keys of both clusters, in full or from their changes.

pub mod check_error;
pub mod classify;
pub mod exact;
pub mod follow;
pub mod follow_error;
pub mod losses;
pub mod namespaces;
pub mod primary_changes;
pub mod revision_pair;
pub mod timed;
pub mod unapplied;
pub mod verdict;
