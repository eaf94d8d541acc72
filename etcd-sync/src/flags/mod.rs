//! Groups of flags that several commands share.

pub mod confirm;
pub mod dns;
pub mod outage;
pub mod output;
pub mod procedure;
pub mod readiness;
pub mod restart;
pub mod values;
