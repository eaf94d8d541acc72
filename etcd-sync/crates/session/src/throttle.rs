//! Limits the speed of a copy, by the operator's rate limits and by the standby's latency.

use etcd_sync_core::walk::PageBudget;

use super::SessionConfig;

/// Limits on the speed of a copy.
#[derive(Debug)]
pub(super) struct CopyPacing {
    /// Bytes read from the primary.
    pub(super) reads: Throttle,
    /// Keys written to the standby.
    pub(super) writes: Throttle,
    /// Transactions in flight.
    pub(super) window: Window,
    /// Page size that the previous copy ended with.
    pub(super) page_budget: PageBudget,
}

impl CopyPacing {
    pub(super) fn new(config: &SessionConfig, page_budget: PageBudget, now_ms: u64) -> Self {
        let reads = Throttle::new(config.copy_bytes_per_second, now_ms);
        let writes = Throttle::new(config.copy_writes_per_second, now_ms);
        CopyPacing { reads, writes, window: Window::new(config.in_flight_max), page_budget }
    }
}

/// Burst size, in milliseconds at the full rate. It is longer than two tick intervals, so no tokens are lost between
/// ticks.
const BURST_MS: u64 = 500;

/// A token bucket that is charged after the work is done. So a step may exceed the balance, and then delays the next
/// step.
#[derive(Debug)]
pub(super) struct Throttle {
    /// 0: no limit.
    per_second: u64,
    /// Available tokens, in thousandths of a unit. Negative while in debt.
    balance: i64,
    at_ms: u64,
}

impl Throttle {
    pub(super) fn new(per_second: u64, now_ms: u64) -> Self {
        Throttle { per_second, balance: 1, at_ms: now_ms }
    }

    /// Refills the bucket, and returns whether work may start.
    pub(super) fn allows(&mut self, now_ms: u64) -> bool {
        if self.per_second == 0 {
            return true;
        }
        let passed = self.per_second.saturating_mul(now_ms.saturating_sub(self.at_ms));
        let limit = self.per_second.saturating_mul(BURST_MS).max(1_000);
        self.balance = self.balance.saturating_add_unsigned(passed).min(i64::try_from(limit).unwrap_or(i64::MAX));
        self.at_ms = self.at_ms.max(now_ms);
        self.balance > 0
    }

    pub(super) fn spend(&mut self, units: u64) {
        if self.per_second > 0 {
            self.balance = self.balance.saturating_sub_unsigned(units.saturating_mul(1_000));
        }
    }

    /// Caps `units` at the amount allowed in a quarter of a second.
    pub(super) fn step(&self, units: usize) -> usize {
        let quarter = usize::try_from(self.per_second / 4).unwrap_or(usize::MAX);
        if self.per_second == 0 { units } else { units.min(quarter.max(1)) }
    }
}

/// A commit is slow if it exceeds both this duration and `SLOW_FACTOR` times the fastest commit.
const SLOW_MS: u64 = 500;

const SLOW_FACTOR: u64 = 4;

/// Congestion window for a copy's transactions. It halves after a slow or failed commit, and grows by one after a full
/// window of fast ones.
#[derive(Debug)]
pub(super) struct Window {
    size: usize,
    max_size: usize,
    fast_commits: usize,
    fastest_ms: u64,
    /// Time of the last decrease. Transactions sent earlier do not halve the window again.
    halved_ms: u64,
}

impl Window {
    pub(super) fn new(limit: usize) -> Self {
        Window { size: limit.max(1), max_size: limit.max(1), fast_commits: 0, fastest_ms: u64::MAX, halved_ms: 0 }
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn on_response(&mut self, sent_ms: u64, now_ms: u64) {
        let took_ms = now_ms.saturating_sub(sent_ms);
        self.fastest_ms = self.fastest_ms.min(took_ms.max(1));
        if took_ms > SLOW_MS.max(SLOW_FACTOR * self.fastest_ms) {
            return self.on_failure(sent_ms, now_ms);
        }
        self.fast_commits += 1;
        if self.fast_commits >= self.size && self.size < self.max_size {
            self.size += 1;
            self.fast_commits = 0;
        }
    }

    pub(super) fn on_failure(&mut self, sent_ms: u64, now_ms: u64) {
        self.fast_commits = 0;
        if sent_ms >= self.halved_ms {
            self.size = (self.size / 2).max(1);
            self.halved_ms = now_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Units completed in `seconds` by a caller that polls every 100 ms and uses `step` units at a time.
    fn units_completed(per_second: u64, step: u64, seconds: u64) -> u64 {
        let mut throttle = Throttle::new(per_second, 5_000);
        let mut done = 0;
        for tick in 0..seconds * 10 {
            while throttle.allows(5_000 + tick * 100) && done < 1_000_000 {
                throttle.spend(step);
                done += step;
            }
        }
        done
    }

    #[test]
    fn throughput_matches_the_rate_limit() {
        for (per_second, step) in [(1_000, 127), (10, 1), (10, 127), (50_000, 7_000)] {
            let limit = per_second * 20;
            let done = units_completed(per_second, step, 20);
            assert!(done <= limit + step, "{done} of {limit} in steps of {step}");
            assert!(done + step + per_second / 2 >= limit, "only {done} of {limit} in steps of {step}");
        }
        assert_eq!(units_completed(0, 1_000, 1), 1_000_000, "0 is no limit");
    }

    #[test]
    fn burst_after_idle_time_is_bounded() {
        let mut throttle = Throttle::new(1_000, 0);
        assert!(throttle.allows(3_600_000));
        throttle.spend(1_000);
        assert!(!throttle.allows(3_600_100));
    }

    #[test]
    fn window_shrinks_on_slow_commits_and_grows_on_fast_ones() {
        let mut window = Window::new(8);
        for _ in 0..20 {
            window.on_response(1_000, 1_040);
        }
        assert_eq!(window.size(), 8);
        // Slow responses from the same window halve it only once.
        for _ in 0..8 {
            window.on_response(2_000, 4_000);
        }
        assert_eq!(window.size(), 4);
        window.on_failure(4_100, 4_200);
        window.on_failure(4_300, 4_400);
        window.on_failure(4_500, 4_600);
        assert_eq!(window.size(), 1);
        for round in 0..40 {
            window.on_response(5_000 + round * 100, 5_040 + round * 100);
        }
        assert_eq!(window.size(), 8);
    }

    #[test]
    fn constant_high_latency_does_not_shrink_the_window() {
        let mut window = Window::new(8);
        for round in 0..20 {
            window.on_response(round * 1_000, round * 1_000 + 600);
        }
        assert_eq!(window.size(), 8);
    }
}
