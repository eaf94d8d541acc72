//! The model of a link between a primary and a standby: its stored state, the cluster roles, and the origin of keys.

pub mod addresses;
pub mod approval;
pub mod band;
pub mod commit_log;
pub mod drift;
pub mod fence;
pub mod finished;
pub mod foreign;
pub mod format;
pub mod history;
pub mod ledger;
pub mod overlap;
pub mod own_revisions;
pub mod paused;
pub mod provenance;
pub mod read_back;
pub mod reclaim;
pub mod rejoining;
pub mod reverted;
pub mod role;
pub mod saved;
pub mod side;
pub mod state;
pub mod tally;
pub mod too_large;
pub mod waiting;
mod witness;
