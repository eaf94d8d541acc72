//! The hub, the agent and the import policies against real control planes.

mod distribution;
mod failover;
mod tunnel;
mod links;
mod proxy;
mod registration;
mod policies;
