//! Shows how far a start has come, and lets the operator end the watching.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::time::Duration;

use common_runtime::Shutdown;
use tokio::time::{Instant, timeout};

use crate::output::show;
use crate::output::text::labelled;

/// The time that a start may take without a message.
const UNMENTIONED: Duration = Duration::from_secs(4);
/// The shortest time between two progress lines.
const LINE_INTERVAL: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The state that a start shares with the command that waits for it.
#[derive(Debug, Default)]
pub struct Progress {
    line: RefCell<String>,
    /// Only the watching is left.
    is_watching: Cell<bool>,
    is_interrupted: Cell<bool>,
}

impl Progress {
    pub fn is_watching(&self) -> bool {
        self.is_watching.get()
    }

    /// Awaits a start, and prints its progress. `meanwhile` is printed once if that takes long.
    pub async fn follow<T>(&self, start: impl Future<Output = T>, meanwhile: &str) -> T {
        let mut start = pin!(start);
        let mut next_line_at = Instant::now() + UNMENTIONED;
        let mut shown = None;
        let mut signals = None;
        loop {
            if let Ok(result) = timeout(POLL_INTERVAL, &mut start).await {
                return result;
            }
            // Before the watching, Ctrl-C must end the process, so that the run stays open.
            if self.is_watching() && signals.is_none() {
                signals = Shutdown::on_signals().ok();
            }
            self.is_interrupted.set(signals.as_ref().is_some_and(Shutdown::is_requested));
            let line = self.line.borrow().clone();
            if Instant::now() >= next_line_at && !line.is_empty() && shown.as_ref() != Some(&line) {
                if shown.is_none() && !meanwhile.is_empty() {
                    show(&format!("\nThe workloads are starting. Do not wait for them.\n{meanwhile}\n"));
                }
                show(&labelled("      ", &line));
                shown = Some(line);
                next_line_at = Instant::now() + LINE_INTERVAL;
            }
        }
    }

    pub(super) fn set(&self, line: String, is_watching: bool) {
        self.line.replace(if is_watching { format!("{line} (Ctrl-C ends the wait)") } else { line });
        self.is_watching.set(is_watching);
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.is_interrupted.get()
    }
}
