//! Explains the state in which Ctrl-C leaves a command.

use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};

use common_text::wrap;
use signal_hook::consts::SIGINT;
use signal_hook::low_level::emulate_default_handler;
use tokio::signal::unix::{SignalKind, signal};

use crate::{countdown, signals};

static NOTE: Mutex<String> = Mutex::new(String::new());

/// Makes SIGINT print the latest [note](set_note) on stderr before it ends the process. A command that has called
/// [`crate::Shutdown::on_signals`] handles the signal itself.
pub fn print_note_on_signal() -> io::Result<()> {
    if is_ignored() {
        return Ok(());
    }
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::spawn(async move {
        interrupt.recv().await;
        if signals::are_recorded() {
            return;
        }
        // Keep the lock, so that the command cannot pass its next note while the process ends.
        let note = NOTE.lock().unwrap_or_else(PoisonError::into_inner);
        let text = format!("\n{}", wrap(&format!("Interrupted. {note}"), "", ""));
        // The process must end even if the terminal is gone.
        let _ = countdown::while_hidden(|| io::stderr().write_all(text.as_bytes()));
        let _ = emulate_default_handler(SIGINT);
    });
    Ok(())
}

/// Whether the parent has protected this process from SIGINT, as a script does for a job in the background.
fn is_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (SIGINT - 1)) != 0)
}

/// Sets the note: what the command has changed so far, and how to continue. Call it before the change.
pub fn set_note(note: impl Into<String>) {
    *NOTE.lock().unwrap_or_else(PoisonError::into_inner) = note.into();
}
