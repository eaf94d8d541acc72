//! A file that shows the progress of long passes over it.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use common_runtime::progress::Progress;

use crate::format::ReadAt;

/// A shorter pass shows no progress.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// The progress of one pass. It ends when it is dropped.
pub(crate) struct Meter {
    progress: Progress,
    due: Instant,
    done: u64,
    total: u64,
}

impl Meter {
    pub(crate) fn new(message: &'static str, total: u64) -> Meter {
        Meter { progress: Progress::in_mebibytes(message), due: Instant::now() + QUIET_TIME, done: 0, total }
    }

    pub(crate) fn add(&mut self, bytes: usize) {
        self.done = self.total.min(self.done + bytes as u64);
        if Instant::now() >= self.due {
            self.progress.update(self.done >> 20, self.total >> 20);
            self.due = Instant::now() + self.progress.interval();
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.progress.finish();
    }
}

pub(crate) struct Source {
    pub file: File,
    pub size: u64,
    meter: RefCell<Option<Meter>>,
}

impl Source {
    pub(crate) fn new(file: File) -> io::Result<Source> {
        Ok(Source { size: file.metadata()?.len(), file, meter: RefCell::new(None) })
    }

    /// Shows the progress of the reads that `pass` makes.
    pub(crate) fn with_progress<T>(&self, message: &'static str, pass: impl FnOnce() -> T) -> T {
        self.meter.replace(Some(Meter::new(message, self.size)));
        let result = pass();
        self.meter.take();
        result
    }
}

impl ReadAt for Source {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        if let Some(meter) = self.meter.borrow_mut().as_mut() {
            meter.add(buffer.len());
        }
        self.file.read_exact_at(buffer, offset)
    }
}
