//! Makes Cluster API install the agent in the clusters that it provisions.

mod controller;
mod management;
mod objects;
mod settings;

pub use controller::{Args, run};
