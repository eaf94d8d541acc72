//! The remaining time of a wait, in one line of the terminal that is overwritten every second.

use std::io::{IsTerminal, Write};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

use crate::lock;

const INTERVAL: Duration = Duration::from_secs(1);

static LINE: Mutex<Line> = Mutex::new(Line { wait: None, drawn_width: 0 });

struct Line {
    /// The text before the time, and the end of the wait.
    wait: Option<(&'static str, Instant)>,
    drawn_width: usize,
}

/// Shows a countdown on stderr until it is dropped. It shows nothing in its first second, or without a terminal.
#[derive(Debug)]
pub struct Countdown(Option<JoinHandle<()>>);

impl Countdown {
    /// `text` precedes the time, as in `waiting for the pods, at most`.
    pub fn start(text: &'static str, time: Duration) -> Countdown {
        let redraw = async {
            loop {
                tokio::time::sleep(INTERVAL).await;
                lock(&LINE).draw();
            }
        };
        let countdown = Countdown(std::io::stderr().is_terminal().then(|| tokio::spawn(redraw)));
        countdown.set(text, time);
        countdown
    }

    /// Replaces the text and the remaining time.
    pub fn set(&self, text: &'static str, time: Duration) {
        if self.0.is_some() {
            lock(&LINE).wait = Some((text, Instant::now() + time));
        }
    }
}

impl Drop for Countdown {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
            let mut line = lock(&LINE);
            line.wait = None;
            line.erase();
        }
    }
}

/// Erases the countdown, and keeps it away while `write` prints whole lines.
pub fn while_hidden<T>(write: impl FnOnce() -> T) -> T {
    let mut line = lock(&LINE);
    line.erase();
    write()
}

impl Line {
    fn draw(&mut self) {
        let Some((text, end)) = self.wait else { return };
        let seconds = end.saturating_duration_since(Instant::now()).as_millis().div_ceil(1_000);
        let left = humantime::format_duration(Duration::from_secs(u64::try_from(seconds).unwrap_or(u64::MAX)));
        let line = format!("      {text} {left}");
        print(&format!("\r{line:width$}", width = self.drawn_width));
        self.drawn_width = self.drawn_width.max(line.len());
    }

    fn erase(&mut self) {
        if self.drawn_width > 0 {
            print(&format!("\r{}\r", " ".repeat(std::mem::take(&mut self.drawn_width))));
        }
    }
}

fn print(text: &str) {
    // A closed terminal is no reason to stop.
    let _ = std::io::stderr().write_all(text.as_bytes());
}
