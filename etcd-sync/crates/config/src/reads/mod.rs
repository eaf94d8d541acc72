//! Read rate limits and history checks that the synchronizer and the catalog share.

pub mod history;
pub mod pace;
