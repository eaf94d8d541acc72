//! Adapts the speed of a fill to the response times of its source.

use std::time::Duration;

/// Limits of the speed, as multiples of the base rate. Only an overloaded source is read below the base rate, because a
/// jittery network would otherwise slow a fill for good.
const SPEED_MAX: f64 = 64.0;
const OVERLOADED_SPEED_MIN: f64 = 0.125;

/// An etcd is busy if it makes this many revisions within [`WRITE_WINDOW_MS`], which is 200 a second.
const BUSY_REVISIONS: u64 = 50;
const WRITE_WINDOW_MS: u64 = 250;

/// The speed of a fill. It doubles with each quick response and falls to a quarter with each slow one, so it stays high only
/// while two thirds of the responses are quick.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    speed: f64,
    is_backing_off: bool,
}

/// The response time of an idle source, estimated as the shortest one among comparable requests.
#[derive(Clone, Copy, Debug)]
pub struct IdleLatency {
    shortest: Duration,
    /// The delay that counts as noise.
    tolerance: Duration,
}

/// Detects a busy etcd by its revisions. A few slow responses make up its clients' p99, and a fill's probes miss these.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteRate {
    /// The revision and the time at which the window began.
    start: Option<(u64, u64)>,
    was_busy: bool,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace { speed: 1.0, is_backing_off: false }
    }
}

impl Pace {
    /// The permitted rate, as a multiple of the base rate.
    pub fn speed(&self) -> f64 {
        self.speed
    }

    /// Whether a busy source has pushed the speed down to the base rate or below.
    pub fn is_backing_off(&self) -> bool {
        self.is_backing_off
    }

    /// Speeds up after a quick response, and slows down after a slow one.
    pub fn record_response(&mut self, is_slow: bool) {
        self.speed =
            if is_slow { (self.speed / 4.0).max(self.speed.min(1.0)) } else { (self.speed * 2.0).min(SPEED_MAX) };
        // One quick response does not end a back-off, because a busy source has some too.
        self.is_backing_off = if self.is_backing_off { self.speed <= 4.0 } else { is_slow && self.speed <= 1.0 };
    }

    /// Slows down to below the base rate, because the source has refused a request or has not answered it.
    pub fn record_overload(&mut self) {
        *self = Pace { speed: (self.speed.min(1.0) / 2.0).max(OVERLOADED_SPEED_MIN), is_backing_off: true };
    }

    /// Slows down to the base rate at once, because the source has many other clients.
    pub fn record_load(&mut self) {
        *self = Pace { speed: (self.speed * 2.0).min(1.0), is_backing_off: true };
    }

    /// Slows down to the base rate, to leave the source to a more important reader.
    pub fn give_way(&mut self) {
        self.speed = self.speed.min(1.0);
    }
}

impl IdleLatency {
    /// An estimate without any response yet.
    pub fn new(tolerance: Duration) -> IdleLatency {
        IdleLatency { shortest: Duration::MAX, tolerance }
    }

    /// The estimate, which is [`Duration::MAX`] before the first response.
    pub fn get(&self) -> Duration {
        self.shortest
    }

    /// Records a response time, and returns whether it exceeds twice the idle time by more than the tolerance.
    pub fn is_slow(&mut self, latency: Duration) -> bool {
        self.shortest = self.shortest.min(latency);
        latency > self.shortest * 2 + self.tolerance
    }
}

impl WriteRate {
    /// Records etcd's current revision at a monotonic time, and returns whether etcd is busy.
    pub fn is_busy(&mut self, revision: u64, now_ms: u64) -> bool {
        let (first, start_ms) = *self.start.get_or_insert((revision, now_ms));
        let window_ms = (now_ms - start_ms).max(WRITE_WINDOW_MS);
        let is_busy = revision.saturating_sub(first) * WRITE_WINDOW_MS >= BUSY_REVISIONS * window_ms;
        if now_ms - start_ms >= WRITE_WINDOW_MS {
            self.start = Some((revision, now_ms));
            self.was_busy = is_busy;
        }
        is_busy || self.was_busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_is_busy_from_the_fiftieth_revision_of_a_window_until_a_quiet_window_has_passed() {
        let mut writes = WriteRate::default();
        let readings = [(100, 0), (149, 50), (150, 100), (200, 250), (201, 300), (210, 500), (1_000, 10_000)];
        let found = readings.map(|(revision, now_ms)| writes.is_busy(revision, now_ms));
        assert_eq!(found, [false, false, true, true, true, false, false]);
    }

    #[test]
    fn load_limits_a_fill_to_the_base_rate_and_lets_it_recover_from_an_overload() {
        let mut pace = after(Pace::default(), &[1]);
        pace.record_load();
        assert!(pace.speed() == 1.0 && pace.is_backing_off(), "{pace:?}");
        pace.record_overload();
        pace.record_load();
        assert_eq!(pace.speed(), 1.0);
    }

    /// The pace after these response times in milliseconds, repeated ten times.
    fn after(mut pace: Pace, latencies: &[u64]) -> Pace {
        let mut idle = IdleLatency::new(Duration::from_millis(2));
        for latency in latencies.repeat(10) {
            pace.record_response(idle.is_slow(Duration::from_millis(latency)));
        }
        pace
    }

    #[test]
    fn noise_distance_and_rare_stalls_do_not_slow_a_fill() {
        for latencies in [&[0, 2, 1][..], &[100, 180, 120], &[1, 1, 900, 1, 1]] {
            let pace = after(Pace::default(), latencies);
            assert!(pace.speed() == SPEED_MAX && !pace.is_backing_off(), "{latencies:?}: {pace:?}");
        }
    }

    #[test]
    fn slow_source_is_read_at_the_base_rate_until_it_recovers() {
        let slow = after(after(Pace::default(), &[1]), &[1, 20]);
        assert!(slow.speed() == 1.0 && slow.is_backing_off(), "{slow:?}");
        assert!(after(slow, &[1, 20, 1]).is_backing_off());
        let recovered = after(slow, &[1]);
        assert!(recovered.speed() == SPEED_MAX && !recovered.is_backing_off(), "{recovered:?}");
    }

    #[test]
    fn overload_slows_a_fill_below_the_base_rate_but_never_stops_it() {
        let mut pace = after(Pace::default(), &[1]);
        let speeds = [(); 4].map(|()| {
            pace.record_overload();
            pace.speed()
        });
        assert_eq!(speeds, [0.5, 0.25, 0.125, 0.125]);
        pace.record_response(true);
        pace.give_way();
        assert_eq!(pace.speed(), 0.125);
    }
}
