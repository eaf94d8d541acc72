//! The operator's procedures, pure: preflight, failover and switchover, rejoin, prune and restore, name service, drill, and
//! the texts about them. Facts go in, plans, judgements and texts come out; no I/O, no clock, no async.

pub mod accept;
pub mod activation;
pub mod bootstrap;
pub mod credentials;
pub mod damage;
pub mod dns;
pub mod drill;
pub mod explain;
#[cfg(test)]
mod fixture;
pub mod nslookup;
pub mod plan_text;
pub mod pod_files;
pub mod preflight;
pub mod procedure;
pub mod prune;
pub mod read_back;
pub mod redact;
pub mod rejoin;
pub mod restart;
pub mod restore;
pub mod revisions;
pub mod saved;
pub mod status;
pub mod undo;
pub mod uninstall;
pub mod unlink;
pub mod verdict;
