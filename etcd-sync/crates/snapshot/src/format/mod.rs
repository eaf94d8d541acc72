//! Reads the keys and values in etcd's database format, from a snapshot or a member's `snap/db`.
//!
//! The reader trusts nothing in the file, and holds one page at a time. [`crate::file`] opens, unpacks and
//! verifies the files.
//!
//! ```
//! use etcd_sync_snapshot::format::{Database, Error, Form};
//!
//! let file: &[u8] = b"age-encryption.org/v1\n";
//! assert_eq!(Form::of(file), Form::Age);
//! assert!(matches!(Database::open(file, file.len() as u64), Err(Error::NoMetaPage)));
//! ```

mod bolt;
mod database;
mod error;
mod form;
mod meta;
mod survey;
#[cfg(test)]
mod tests;

pub use bolt::ReadAt;
pub use database::{CHECKSUM_BYTES, Database, Deletion, Index, Location};
pub use error::Error;
pub use form::Form;
pub use meta::{HEAD_BYTES, declared_size};
pub use survey::Survey;
