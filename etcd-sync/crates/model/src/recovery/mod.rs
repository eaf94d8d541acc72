//! Finds the objects that are lost or would be lost, and orders their return. No I/O, clock or async.
//!
//! Rules about stored objects belong here if both the daemon and a command apply them. For example, the daemon's repair
//! and `rewind restore` write objects in the same [order].

pub mod activation;
pub mod adjust;
pub mod approval;
pub mod brake;
pub mod deletions;
pub mod dependents;
pub mod families;
pub mod installers;
pub mod losses;
pub mod object;
pub mod order;
pub mod real;
pub mod relations;
pub mod reverted;
