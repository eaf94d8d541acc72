//! A verified snapshot.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use common_etcd_core::kv::{KeyValue, Revision};

use super::error::{Error, SIZE_MAX};
use super::locate;
use super::source::{Meter, Source};
use super::unpack::{BUFFER_BYTES, read_head, unpack};
use crate::format::{CHECKSUM_BYTES, Database, Deletion, Form, Index, Location, Survey};

pub struct Snapshot {
    database: Database<Source>,
    pub survey: Survey,
    pub checksum: Checksum,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    Correct,
    Wrong,
    /// The file is a member's `snap/db`, or a snapshot that was cut just before its checksum.
    Absent,
}

impl Snapshot {
    /// Opens a file, a data directory, or standard input for `-`. Returns `None` for a file of another kind, and leaves a
    /// pipe unread. A wrong checksum is an error, unless `skip_hash_check` is set.
    pub fn open(path: &Path, skip_hash_check: bool) -> Result<Option<Snapshot>, Error> {
        let Some(file) = locate::open(path)? else { return Ok(None) };
        let file = match Form::of(&read_head(&mut &file)?) {
            Form::Other if locate::is_stdin(path) => return Err(Error::NoDatabase),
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
        let (survey, checksum) = verify(&database)?;
        if checksum == Checksum::Wrong && !skip_hash_check {
            return Err(Error::Checksum);
        }
        Ok(Some(Snapshot { database, survey, checksum }))
    }

    /// Ignores the changes after `revision` from now on.
    pub fn go_back_to(&mut self, revision: Revision) -> Result<(), Error> {
        let Survey { first_revision: first, revision: last, .. } = self.survey;
        if !(first..=last).contains(&revision) {
            return Err(Error::NoSuchRevision { first, last });
        }
        self.database.last_revision = revision;
        self.survey = Survey { revision, ..self.pass(Survey::of)? };
        Ok(())
    }

    /// Finds the wanted keys that were deleted and still have a value, in one pass over the file.
    pub fn deletions(&self, is_wanted: impl FnMut(&[u8]) -> bool) -> Result<BTreeMap<Bytes, Deletion>, Error> {
        Ok(self.pass(|database| database.deletions(is_wanted))?)
    }

    fn pass<T>(&self, read: impl FnOnce(&Database<Source>) -> T) -> T {
        self.database.source().with_progress("reading the snapshot", || read(&self.database))
    }

    /// Finds the wanted keys that exist, in one pass over the file.
    pub fn index(&self, is_wanted: impl FnMut(&[u8]) -> bool) -> Result<Index, Error> {
        Ok(self.pass(|database| database.index(is_wanted))?)
    }

    pub fn read(&self, location: Location) -> Result<KeyValue, Error> {
        Ok(self.database.read(location)?)
    }
}

/// Checks the structure and the checksum at the same time.
fn verify(database: &Database<Source>) -> Result<(Survey, Checksum), Error> {
    let source @ Source { file, size, .. } = database.source();
    if !database.has_checksum {
        return Ok((source.with_progress("verifying the snapshot", || Survey::of(database))?, Checksum::Absent));
    }
    let is_cancelled = AtomicBool::new(false);
    std::thread::scope(|threads| {
        let checksum = threads.spawn(|| verify_checksum(file, size - CHECKSUM_BYTES, &is_cancelled));
        let survey = Survey::of(database).inspect_err(|_| is_cancelled.store(true, Ordering::Relaxed))?;
        Ok((survey, checksum.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?))
    })
}

fn verify_checksum(file: &File, size: u64, is_cancelled: &AtomicBool) -> Result<Checksum, Error> {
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
    Ok(if digest.finish().as_ref() == stored { Checksum::Correct } else { Checksum::Wrong })
}
