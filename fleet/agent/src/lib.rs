//! Registers its cluster with a parent, reports its state, and opens the tunnel.
