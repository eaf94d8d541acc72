//! The deployer with a pair as the parent. Both clusters of the pair are also children.

mod application;
mod charts;
mod child;
mod members;
mod pair;
mod planes;
