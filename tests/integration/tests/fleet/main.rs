//! The hub, the agent and the import policies against real control planes.
