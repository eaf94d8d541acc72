//! The clocks of a session.

use common_runtime::clock::{elapsed_ms, now_ms};
use etcd_sync_session::Now;

/// Reads both clocks. Timers must use the monotonic one, because the wall clock can be set back.
pub(super) fn clocks() -> Now {
    Now { ms: elapsed_ms(), unix_ms: now_ms() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_text::UnixMs;

    #[test]
    fn session_timers_use_the_monotonic_clock() {
        let before = clocks();
        // The wall clock counts from 1970, and the monotonic clock from the start of the process.
        assert!(before.ms < 3_600_000 && before.unix_ms > UnixMs(1_700_000_000_000), "{before:?}");
        assert!(clocks().ms >= before.ms);
    }

    /// The wall clock may be used only for stored timestamps.
    #[test]
    fn session_driver_reads_the_wall_clock_only_for_timestamps() {
        for source in [
            include_str!("drive/mod.rs"),
            include_str!("drive/requests.rs"),
            include_str!("drive/timers.rs"),
            include_str!("drive/watches.rs"),
            include_str!("lib.rs"),
            include_str!("retry.rs"),
        ] {
            let reads_wall_clock = |line: &&str| line.contains("now_ms()") || line.contains("SystemTime");
            for line in source.lines().filter(reads_wall_clock) {
                assert!(line.contains("at_ms: now_ms()"), "{line}");
            }
        }
    }
}
