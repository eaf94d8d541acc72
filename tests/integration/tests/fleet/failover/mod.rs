//! A parent that is a pair of a primary and a standby.

mod address;
mod applications;
mod children;
mod deployer;
mod parent;
mod planes;
