//! Operations on both clusters of a link: reading its record, comparing keys, and limiting the read rate.

mod check_error;
mod classify;
pub mod compare;
pub mod directories;
pub mod follow;
mod follow_error;
pub mod gate;
pub mod headroom;
pub mod history;
pub mod holds;
pub mod identity;
pub mod lag;
pub mod live_kinds;
mod namespaces;
pub mod page_boundaries;
pub mod pair;
pub mod platform;
mod prefixes;
mod primary_changes;
pub mod record;
pub mod reversed;
pub mod reverted;
mod revision_pair;
pub mod role;
mod rules;
mod sample;
pub mod saved;
pub mod skew;
pub mod undo_log;
pub mod waiting;
pub mod workload_clusters;

pub use etcd_sync_reads::pace;
pub use prefixes::{COMPACTOR, holds_kubernetes, holds_usual_kubernetes, other_prefixes};
pub use rules::unmatched_rules;
pub use sample::{ENCRYPTED, SampleTarget, resource, sample};
