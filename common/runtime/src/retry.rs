//! Pauses between retries, from [`backon`]. Each pause has jitter of a third in both directions, so that replicas that failed together do
//! not retry together.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use common_runtime::retry::{self, Retryable};
//!
//! # async fn connect() -> std::io::Result<()> {
//! let policy = retry::exponential(Duration::from_millis(200), Duration::from_secs(5)).with_max_times(8);
//! let stream = (|| tokio::net::TcpStream::connect("127.0.0.1:2379")).retry(policy).await?;
//! # Ok(())
//! # }
//! ```

use std::time::Duration;

pub use backon::Retryable;
use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

/// Unlimited retries, with delays that double from about `first` to about `max`. Limit them with `with_max_times` or
/// [`Retry::when`](backon::Retry::when).
pub fn exponential(first: Duration, max: Duration) -> ExponentialBuilder {
    // backon adds a jitter of 0 to 100% to a pause, so a base of two thirds gives the requested mean.
    let base = |mean: Duration| mean * 2 / 3;
    ExponentialBuilder::new().with_min_delay(base(first)).with_max_delay(base(max)).with_jitter().without_max_times()
}

/// Unlimited retries, with a constant delay plus jitter.
pub fn constant(pause: Duration) -> ExponentialBuilder {
    exponential(pause, pause)
}

/// Adds jitter to a single delay.
pub fn jitter(pause: Duration) -> Duration {
    Backoff::exponential(pause, pause).next_pause()
}

/// Growing pauses for a loop that keeps state between its attempts, and so cannot use [`Retryable`].
#[derive(Debug)]
pub struct Backoff {
    policy: ExponentialBuilder,
    pauses: ExponentialBackoff,
}

impl Backoff {
    /// Creates a back-off with the delays of [`exponential`].
    pub fn exponential(first: Duration, max: Duration) -> Backoff {
        let policy = exponential(first, max);
        Backoff { policy, pauses: policy.build() }
    }

    pub fn next_pause(&mut self) -> Duration {
        self.pauses.next().expect("the policy has no limit")
    }

    /// Starts again with the first pause, as after a success.
    pub fn reset(&mut self) {
        self.pauses = self.policy.build();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum_with_jitter() {
        let mut backoff = Backoff::exponential(Duration::from_secs(3), Duration::from_secs(12));
        let mut lengths = BTreeSet::new();
        for _ in 0..100 {
            for mean in [3, 6, 12, 12] {
                let pause = backoff.next_pause();
                let mean = Duration::from_secs(mean);
                assert!(pause >= mean * 2 / 3 && pause <= mean * 4 / 3, "{pause:?} for {mean:?}");
                lengths.insert(pause);
            }
            backoff.reset();
        }
        assert!(lengths.len() > 100, "{} different lengths", lengths.len());
    }
}
