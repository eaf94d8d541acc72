//! The standard output of a program. A closed pipe is no error. Any other failed write makes the program exit with
//! [`EXIT_FAILURE`], but does not interrupt it: a failover must not stop halfway because its report cannot be written.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::sync::{Arc, Once, OnceLock};

use signal_hook::consts::SIGXFSZ;

/// Exit code of a program that could not do its work.
pub const EXIT_FAILURE: u8 = 2;

static FAILURE: OnceLock<WriteError> = OnceLock::new();

/// The first write to stdout that failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot write to stdout, so the output is incomplete: {0}")]
pub struct WriteError(String);

/// An unbuffered writer for stdout that remembers its first failure.
#[derive(Clone, Copy, Debug)]
pub struct Stdout;

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Write nothing after a failure, because truncated output is easier to notice than a gap.
        if let Some(WriteError(reason)) = FAILURE.get() {
            return Err(io::Error::other(reason.clone()));
        }
        catch_file_size_signal();
        // Write through a `File`, because `io::Stdout` reports success even if the descriptor is not open for writing.
        let file = io::stdout().as_fd().try_clone_to_owned().map(File::from);
        file.and_then(|mut file| file.write(bytes)).inspect_err(record_failure)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes text to stdout. [`exit_code`] reports a failure.
pub fn print(text: &str) {
    let _lock = io::stdout().lock();
    if let Err(error) = crate::countdown::while_hidden(|| Stdout.write_all(text.as_bytes())) {
        record_failure(&error);
    }
}

/// Fails if any write to stdout has failed, except on a closed pipe.
pub fn check() -> Result<(), WriteError> {
    FAILURE.get().cloned().map_or(Ok(()), Err)
}

/// Returns `code`, or [`EXIT_FAILURE`] if output was lost. `prefix` starts the message on stderr.
pub fn exit_code(prefix: &str, code: ExitCode) -> ExitCode {
    match check() {
        Ok(()) => code,
        Err(error) => report_failure(prefix, &error.to_string()),
    }
}

/// Prints an error and returns [`EXIT_FAILURE`], even if stderr is on the same full disk.
pub(crate) fn report_failure(prefix: &str, message: &str) -> ExitCode {
    crate::journald::print_error(&format!("{prefix}: {message}"));
    ExitCode::from(EXIT_FAILURE)
}

pub(crate) fn record_failure(error: &io::Error) {
    if !matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::Interrupted) {
        FAILURE.get_or_init(|| WriteError(error.to_string()));
    }
}

/// Makes a write beyond the file size limit fail, instead of killing the process.
fn catch_file_size_signal() {
    static CAUGHT: Once = Once::new();
    // Without the handler, the signal still ends the process with a failure.
    CAUGHT.call_once(|| drop(signal_hook::flag::register(SIGXFSZ, Arc::default())));
}
