//! The hub, the agent and the import policies against real control planes.

mod distribution;
mod failover;
mod links;
mod policies;
mod proxy;
mod registration;
mod tunnel;
