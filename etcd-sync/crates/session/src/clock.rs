//! The time that the driver passes to a session.

use common_text::UnixMs;

/// A reading of the monotonic clock and the wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic milliseconds from an arbitrary start. All timers use this clock.
    pub ms: u64,
    /// Unix milliseconds, for stored timestamps. This clock can jump backwards.
    pub unix_ms: UnixMs,
}

impl From<u64> for Now {
    fn from(ms: u64) -> Self {
        Now { ms, unix_ms: UnixMs(ms) }
    }
}
