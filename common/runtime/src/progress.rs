//! Progress of a long pass over keys or a file, with rate and remaining time.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

const TERMINAL_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Shows progress on stderr: one line that is overwritten on a terminal, and log lines elsewhere.
#[derive(Debug)]
pub struct Progress {
    message: &'static str,
    counts_keys: bool,
    is_terminal: bool,
    /// Time and count of the first update of the current pass.
    start: Option<(Instant, u64)>,
}

impl Progress {
    /// `message` is the message of the log lines, such as `copying`.
    pub fn new(message: &'static str) -> Progress {
        Progress { message, counts_keys: true, is_terminal: std::io::stderr().is_terminal(), start: None }
    }

    /// Like [`Progress::new`], for a pass over a file.
    pub fn in_mebibytes(message: &'static str) -> Progress {
        Progress { counts_keys: false, ..Progress::new(message) }
    }

    /// How often [`Progress::update`] should be called.
    pub fn interval(&self) -> Duration {
        if self.is_terminal { TERMINAL_INTERVAL } else { LOG_INTERVAL }
    }

    /// Shows that `done` of `total` keys or MiB are done.
    pub fn update(&mut self, done: u64, total: u64) {
        let (since, from) = *self.start.get_or_insert((Instant::now(), done));
        let rate = done.saturating_sub(from) as f64 / since.elapsed().as_secs_f64().max(0.001);
        let left = (rate > 0.0).then(|| Duration::from_secs((total.saturating_sub(done) as f64 / rate) as u64));
        if self.is_terminal {
            let left = left.map_or(String::new(), |left| format!(", about {left:?} left"));
            let percent = 100 * done / total.max(1);
            let unit = if self.counts_keys { "keys" } else { "MiB" };
            eprint!("\r\x1b[K{done} of {total} {unit} ({percent} %), {rate:.0} {unit}/s{left}");
            // A closed terminal is no reason to stop.
            let _ = std::io::stderr().flush();
        } else if self.counts_keys {
            let seconds_left = left.map(|left| left.as_secs());
            tracing::info!(done, total, keys_per_s = rate as u64, seconds_left, "{}", self.message);
        } else {
            tracing::info!(done_mib = done, total_mib = total, "{}", self.message);
        }
    }

    /// Ends the current pass, if there is one. The next update starts another.
    pub fn finish(&mut self) {
        if self.start.take().is_some() && self.is_terminal {
            eprintln!();
        }
    }
}
