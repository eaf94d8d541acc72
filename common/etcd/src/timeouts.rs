//! Request timeouts that extend while data arrives. A large page on a slow link may take minutes, but a hung member is
//! detected within seconds.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

/// Minimum bytes per timeout period that count as progress. Ping acknowledgements alone stay below this.
const PROGRESS_BYTES_MIN: u64 = 4 * 1024;

/// Total time limit for a response that keeps arriving.
pub(crate) const RESPONSE_TIME_MAX: Duration = Duration::from_secs(120);

/// The lowest supported upload rate for full transactions, in bytes per second.
const UPLOAD_BYTES_PER_SECOND_MIN: usize = 64 * 1024;

/// Extra time allowed for uploading a request of this size.
pub(crate) fn upload_time(bytes: usize) -> Duration {
    Duration::from_millis((bytes * 1_000 / UPLOAD_BYTES_PER_SECOND_MIN) as u64)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timeouts {
    /// Limit on the time without incoming data.
    pub idle: Duration,
    /// Limit on the total time.
    pub total: Duration,
}

impl Timeouts {
    /// Timeouts for a response that may be large.
    pub(crate) fn while_receiving(idle: Duration) -> Self {
        Timeouts { idle, total: idle.max(RESPONSE_TIME_MAX) }
    }

    /// Shortens the idle timeout, and the total one too if they were equal.
    pub(crate) fn within(self, idle: Duration) -> Self {
        if self.total == self.idle { Timeouts::from(idle) } else { Timeouts { idle, ..self } }
    }
}

impl From<Duration> for Timeouts {
    fn from(limit: Duration) -> Self {
        Timeouts { idle: limit, total: limit }
    }
}

/// Counts the bytes received on a connection.
#[derive(Debug, Default)]
pub(crate) struct ReceivedBytes(AtomicU64);

impl ReceivedBytes {
    pub(crate) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Waits for a response, or returns the elapsed time on a timeout. Data for other requests also counts as progress,
    /// because they share the connection.
    pub(crate) async fn wait<F: Future>(&self, timeouts: Timeouts, response: F) -> Result<F::Output, Duration> {
        let mut wait = RequestDeadline::begin(timeouts, Instant::now(), self.bytes());
        let mut response = pin!(response);
        loop {
            if let Ok(response) = timeout_at(wait.until, response.as_mut()).await {
                return Ok(response);
            }
            wait.extend(Instant::now(), self.bytes())?;
        }
    }
}

/// The deadline of one request.
#[derive(Debug)]
struct RequestDeadline {
    timeouts: Timeouts,
    began: Instant,
    /// Time of the next progress check.
    until: Instant,
    bytes_at_last_check: u64,
}

impl RequestDeadline {
    fn begin(timeouts: Timeouts, now: Instant, received: u64) -> Self {
        RequestDeadline { timeouts, began: now, until: now + timeouts.idle, bytes_at_last_check: received }
    }

    /// Extends the deadline if enough data has arrived. Otherwise returns the elapsed time.
    fn extend(&mut self, now: Instant, received: u64) -> Result<(), Duration> {
        let last = self.began + self.timeouts.total;
        if now >= last || received - self.bytes_at_last_check < PROGRESS_BYTES_MIN {
            return Err(now - self.began);
        }
        self.until = (now + self.timeouts.idle).min(last);
        self.bytes_at_last_check = received;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE: Duration = Duration::from_secs(10);

    /// Time until a request times out, if `per_second` bytes arrive for `seconds` and the response never completes.
    fn time_until_timeout(per_second: u64, seconds: u64, timeouts: Timeouts) -> Duration {
        let started_at = Instant::now();
        let mut wait = RequestDeadline::begin(timeouts, started_at, 0);
        loop {
            let now = wait.until;
            if let Err(waited) = wait.extend(now, per_second * (now - started_at).as_secs().min(seconds)) {
                return waited;
            }
        }
    }

    #[test]
    fn timeout_extends_while_data_arrives() {
        let timeouts = Timeouts::while_receiving(SILENCE);
        assert_eq!(time_until_timeout(10_000, 1_000, timeouts), RESPONSE_TIME_MAX);
        assert_eq!(time_until_timeout(10_000, 1_000, timeouts.within(SILENCE / 2)), RESPONSE_TIME_MAX);
        assert_eq!(time_until_timeout(10_000, 1_000, SILENCE.into()), SILENCE);
    }

    #[test]
    fn idle_connection_times_out_despite_pings() {
        let timeouts = Timeouts::while_receiving(SILENCE);
        assert_eq!(time_until_timeout(0, 1_000, timeouts), SILENCE);
        assert_eq!(time_until_timeout(17, 1_000, timeouts), SILENCE);
        // Data arrives for 25 seconds, then stops.
        assert!(time_until_timeout(10_000, 25, timeouts) <= Duration::from_secs(25) + 2 * SILENCE);
    }
}
