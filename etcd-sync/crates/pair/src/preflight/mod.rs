//! The checks that run before a copy. The program's checks before a switch share the [reads] and [sources].
//!
//! A check is one file in `copy/`, and is registered in that folder's `mod.rs`. Its `gather` function reads the
//! clusters, and its pure `decide` function turns the result into [findings](etcd_sync_model::findings).

pub mod copy;
mod options;
pub mod reads;
pub mod reviewed;
pub mod sources;

pub use self::copy::{CopyReport, Prober, before_copy, overlap_failure};
pub use self::options::Clients;
pub use self::reads::FactError;
pub use self::reviewed::{apply_reviews, is_reviewed};
pub use self::sources::prefixes::is_plain_pair;
