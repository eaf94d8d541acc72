//! The custom resources, keys and flags that the hub and the agent share.
