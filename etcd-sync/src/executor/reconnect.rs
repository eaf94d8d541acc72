//! Retries of a request whose connection broke.
//!
//! A server that refuses our certificate ends the connection right after the handshake, and its reason arrives only sometimes. Another
//! attempt may show it.

use std::time::Duration;

/// Attempts in all.
pub const BROKEN_TRIES: usize = 4;

/// The pause between them.
pub const BROKEN_PAUSE: Duration = Duration::from_millis(200);
