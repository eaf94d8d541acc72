//! A time of the wall clock.

use std::fmt;
use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A time in milliseconds since 1970. As text and in JSON, it is that number.
///
/// Durations and readings of the monotonic clock are plain milliseconds, so neither can be taken for a time. The
/// arithmetic saturates, because stored times come from other machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UnixMs(pub u64);

impl UnixMs {
    /// Before every time. In a record, it stands for an unknown time.
    pub const ZERO: UnixMs = UnixMs(0);
    /// After every time.
    pub const MAX: UnixMs = UnixMs(u64::MAX);

    /// The plain number.
    pub fn get(self) -> u64 {
        self.0
    }

    /// The number as SQL stores it.
    pub fn signed(self) -> i64 {
        i64::try_from(self.0).unwrap_or(i64::MAX)
    }

    /// The whole seconds since 1970.
    pub fn seconds(self) -> u64 {
        self.0 / 1_000
    }

    /// The milliseconds that have passed since `earlier`, or 0 if that is the later time.
    pub fn ms_since(self, earlier: UnixMs) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Like [`UnixMs::ms_since`], as a duration.
    pub fn since(self, earlier: UnixMs) -> Duration {
        Duration::from_millis(self.ms_since(earlier))
    }

    /// The milliseconds between two times, in either order.
    pub fn abs_diff(self, other: UnixMs) -> u64 {
        self.0.abs_diff(other.0)
    }
}

impl Add<u64> for UnixMs {
    type Output = UnixMs;

    fn add(self, ms: u64) -> UnixMs {
        UnixMs(self.0.saturating_add(ms))
    }
}

impl AddAssign<u64> for UnixMs {
    fn add_assign(&mut self, ms: u64) {
        *self = *self + ms;
    }
}

impl Sub<u64> for UnixMs {
    type Output = UnixMs;

    fn sub(self, ms: u64) -> UnixMs {
        UnixMs(self.0.saturating_sub(ms))
    }
}

impl fmt::Display for UnixMs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_from_a_wrong_clock_do_not_overflow() {
        assert_eq!(UnixMs::MAX + 1, UnixMs::MAX);
        assert_eq!(UnixMs(5) - 9, UnixMs::ZERO);
        assert_eq!(UnixMs(5).ms_since(UnixMs(9)), 0);
        assert_eq!(UnixMs::MAX.signed(), i64::MAX);
    }
}
