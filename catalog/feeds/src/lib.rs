//! The feeds that copy the objects of a pair's clusters from their etcd into the catalog.

mod args;

pub use args::PairArgs;
