//! Runs the `helm` program.

mod crds;
mod deletions;
mod dry_run;
mod operation;
mod process;

pub(crate) use deletions::Deletions;
pub(crate) use operation::Operation;
pub use process::{Helm, HelmArgs};
