//! Everything that reads rows.

mod converted;
mod feeds;
mod indexes;
mod json;
mod load;
mod order;
mod owner;
mod page;
mod presence;
mod rewind;
mod select;
mod snapshot;
mod views;

pub use converted::VersionCount;
pub use feeds::{Horizon, Usage};
pub use page::Page;
pub use snapshot::Snapshot;
