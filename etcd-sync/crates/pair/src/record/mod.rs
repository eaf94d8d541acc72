//! Reads and changes a cluster's role, and its record of a link.

pub mod addresses;
pub mod history;
pub mod identity;
pub mod ledgers;
pub mod links;
pub mod role;
pub mod role_change;
pub mod site_names;
pub mod snapshot;
pub mod waiting;
