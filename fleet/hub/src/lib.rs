//! Registers child clusters, shows their links, and reaches them through tunnels.
