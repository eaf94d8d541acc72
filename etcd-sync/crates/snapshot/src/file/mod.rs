//! Opens an etcd snapshot as people keep it: bare, compressed, or in an archive beside other files.
//!
//! The file is only read. [`Snapshot::open`] verifies its checksum and its structure before any key is returned.

mod error;
mod locate;
mod snapshot;
mod source;
mod unpack;

pub use crate::format::{Deletion, Index, Location, Survey};
pub use error::Error;
pub use snapshot::{Checksum, Snapshot};
