//! Runs the `helm` program, and repairs what it has stored.

mod dry_run;
mod operation;
mod process;
mod storage;

pub(crate) use operation::Operation;
pub(crate) use process::Login;
pub use process::{Helm, HelmArgs};
pub(crate) use storage::Storage;
