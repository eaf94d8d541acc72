//! The generic deployer and the Helm deployer, in the agent and in the hub.

mod inputs;
mod planes;
