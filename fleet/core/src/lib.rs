//! The decisions of the hub and the agent, without I/O, clock or async code.
