//! The pure rules of a rejoin or a discard: where it starts, what it changes, and how it has ended.

mod baseline;
mod classify;
mod clusters;
mod differences;
mod local_keys;
mod refusal;
mod result;
mod reversal;
mod terms;

pub use self::baseline::Baseline;
pub use self::classify::{Change, ClassifiedKey, Divergence, KeyClass, KeyPair, Origin, classify_key};
pub use self::clusters::{Cluster, Clusters, History, StartingPoint};
pub use self::differences::{Differences, ListedKey, Note, TotalsJson, planned_steps};
pub use self::local_keys::LocalKeys;
pub use self::refusal::PairRefusal;
pub use self::result::{CompactedRange, FinalComparison, RejoinResult, recovered_outcome, warning};
pub use self::reversal::{check_kept, own_demotion, start_of_discard};
pub use self::terms::Terms;

#[cfg(test)]
pub mod tests;
