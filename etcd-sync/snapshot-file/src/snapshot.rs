//! A verified snapshot.

use std::fs::{File, TryLockError};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use aws_lc_rs::digest::{Context, SHA256};
use common_etcd_core::kv::KeyValue;
use etcd_sync_snapshot::{CHECKSUM_BYTES, Database, Form, Index, Location, Survey};

use crate::error::{Error, SIZE_MAX};
use crate::source::{Meter, Source};
use crate::unpack::{BUFFER_BYTES, read_head, unpack};

pub struct Snapshot {
    database: Database<Source>,
    pub survey: Survey,
}

impl Snapshot {
    /// Returns `None` for a file of another kind, and leaves a pipe unread.
    pub fn open(path: &Path) -> Result<Option<Snapshot>, Error> {
        if !path.metadata()?.is_file() {
            return Ok(None);
        }
        let file = File::open(path)?;
        let file = match Form::of(&read_head(&mut &file)?) {
            Form::Other => return Ok(None),
            // etcd holds an exclusive lock. A file system without locks cannot have a running etcd.
            Form::Database if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) => {
                return Err(Error::InUse);
            }
            Form::Database => file,
            form => unpack(file, form)?,
        };
        let source = Source::new(file)?;
        let size = source.size;
        if size > SIZE_MAX {
            return Err(Error::TooLarge);
        }
        let database = Database::open(source, size)?;
        Ok(Some(Snapshot { survey: verify(&database)?, database }))
    }

    /// False for a member's `snap/db`, and for a snapshot that was cut just before its checksum.
    pub fn has_checksum(&self) -> bool {
        self.database.has_checksum
    }

    /// Finds the wanted keys that exist, in one pass over the file.
    pub fn index(&self, is_wanted: impl FnMut(&[u8]) -> bool) -> Result<Index, Error> {
        Ok(self.database.source().with_progress("reading the snapshot", || self.database.index(is_wanted))?)
    }

    pub fn read(&self, location: Location) -> Result<KeyValue, Error> {
        Ok(self.database.read(location)?)
    }
}

/// Checks the structure and the checksum at the same time.
fn verify(database: &Database<Source>) -> Result<Survey, Error> {
    let source @ Source { file, size, .. } = database.source();
    if !database.has_checksum {
        return Ok(source.with_progress("verifying the snapshot", || Survey::of(database))?);
    }
    let is_cancelled = AtomicBool::new(false);
    std::thread::scope(|threads| {
        let checksum = threads.spawn(|| verify_checksum(file, size - CHECKSUM_BYTES, &is_cancelled));
        let survey = Survey::of(database).inspect_err(|_| is_cancelled.store(true, Ordering::Relaxed))?;
        checksum.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok(survey)
    })
}

fn verify_checksum(file: &File, size: u64, is_cancelled: &AtomicBool) -> Result<(), Error> {
    let mut meter = Meter::new("verifying the snapshot", size);
    let mut digest = Context::new(&SHA256);
    let mut buffer = vec![0; BUFFER_BYTES];
    for offset in (0..size).step_by(BUFFER_BYTES).take_while(|_| !is_cancelled.load(Ordering::Relaxed)) {
        let chunk = &mut buffer[..BUFFER_BYTES.min((size - offset) as usize)];
        file.read_exact_at(chunk, offset)?;
        digest.update(chunk);
        meter.add(chunk.len());
    }
    let mut stored = [0; CHECKSUM_BYTES as usize];
    file.read_exact_at(&mut stored, size)?;
    if digest.finish().as_ref() == stored { Ok(()) } else { Err(Error::Checksum) }
}
