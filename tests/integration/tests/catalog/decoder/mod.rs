//! The decoder against real API servers.
