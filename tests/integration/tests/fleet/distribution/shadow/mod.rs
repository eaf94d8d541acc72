//! The shadow API and the kubectl plugin.

mod planes;
