//! Gives the lines on stderr a priority, if systemd has connected it to its journal (see sd-daemon(3)).

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::sync::LazyLock;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// A child process inherits the variable even if its stderr is redirected, so the stream itself is compared.
static IS_CONNECTED: LazyLock<bool> = LazyLock::new(|| {
    let stderr = io::stderr().as_fd().try_clone_to_owned().and_then(|stream| File::from(stream).metadata());
    let journal = std::env::var("JOURNAL_STREAM");
    stderr.is_ok_and(|stderr| journal == Ok(format!("{}:{}", stderr.dev(), stderr.ino())))
});

/// Writes to stderr at one level. Each write must consist of whole lines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stderr(pub Level);

impl Write for Stderr {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if *IS_CONNECTED {
            io::stderr().write_all(&with_priority(self.0, lines))?;
        } else {
            crate::countdown::while_hidden(|| io::stderr().write_all(lines))?;
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

impl MakeWriter<'_> for Stderr {
    type Writer = Stderr;

    fn make_writer(&self) -> Stderr {
        *self
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Stderr {
        Stderr(*event.level())
    }
}

/// Prints an error that ends the program. A failed write is ignored, because the exit code reports the failure too.
pub(crate) fn print_error(message: &str) {
    let _ = Stderr(Level::ERROR).write_all(format!("{message}\n").as_bytes());
}

fn with_priority(level: Level, lines: &[u8]) -> Vec<u8> {
    let priority: &[u8] = match level {
        Level::ERROR => b"<3>",
        Level::WARN => b"<4>",
        Level::INFO => b"<6>",
        _ => b"<7>",
    };
    lines.split_inclusive(|byte| *byte == b'\n').flat_map(|line| [priority, line].concat()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_gets_the_priority_so_that_its_text_cannot_choose_one() {
        assert_eq!(with_priority(Level::WARN, b"one\n<7>two\n"), b"<4>one\n<4><7>two\n");
    }
}
