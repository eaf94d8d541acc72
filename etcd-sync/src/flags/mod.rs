//! Groups of flags that several commands share.

pub mod confirm;
pub mod key;
pub mod other_scope;
pub mod outage;
pub mod output;
