//! Registration, identity and heartbeats.

mod flags;
mod planes;
mod simulation;
