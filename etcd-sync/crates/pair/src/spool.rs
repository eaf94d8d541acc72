//! Keeps segments and values out of the memory until a command needs them.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use etcd_sync_undo_log::{Blob, BlobStore};
use tracing::warn;

/// The size up to which a spool needs no file.
const MEMORY_BYTES_MAX: usize = 4 << 20;

/// Stores bytes in a private file in `TMPDIR`. The file has no name, so it ends with its last blob or with the process.
///
/// A recovery must not depend on a disk, so the bytes stay in memory if the file cannot be written.
#[derive(Default)]
pub struct Spool {
    memory_bytes: usize,
    file: Option<Arc<SpoolFile>>,
    file_bytes: u64,
    has_failed: bool,
}

struct SpoolFile(File);

impl Spool {
    /// Stores a copy, so a slice does not keep its whole response or segment in memory.
    pub fn keep(&mut self, bytes: &[u8]) -> Blob {
        if self.memory_bytes + bytes.len() > MEMORY_BYTES_MAX && !self.has_failed {
            match self.write(bytes) {
                Ok(blob) => return blob,
                Err(error) => {
                    warn!(%error, "cannot write a temporary file, so earlier values stay in memory: check TMPDIR")
                }
            }
            self.has_failed = true;
        }
        self.memory_bytes += bytes.len();
        Bytes::copy_from_slice(bytes).into()
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<Blob> {
        let file = match self.file.clone() {
            Some(file) => file,
            None => Arc::new(SpoolFile(tempfile::tempfile()?)),
        };
        let offset = self.file_bytes;
        file.0.write_all_at(bytes, offset)?;
        self.file = Some(Arc::clone(&file));
        self.file_bytes += bytes.len() as u64;
        Ok(Blob::stored(file, offset, bytes.len()))
    }
}

impl BlobStore for SpoolFile {
    fn read(&self, offset: u64, size: usize) -> io::Result<Bytes> {
        let mut bytes = vec![0; size];
        let explain =
            |error: io::Error| io::Error::new(error.kind(), format!("cannot read a temporary file in TMPDIR: {error}"));
        self.0.read_exact_at(&mut bytes, offset).map_err(explain)?;
        Ok(bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blobs_beyond_the_memory_limit_are_in_a_file_that_outlives_the_spool() {
        let value = |number: u8| vec![number; MEMORY_BYTES_MAX / 2 - 1];
        let mut spool = Spool::default();
        let blobs = Vec::from_iter((0..5).map(|number| spool.keep(&value(number))));
        assert!(spool.memory_bytes <= MEMORY_BYTES_MAX);
        drop(spool);
        assert!((0..5).zip(blobs).all(|(number, blob)| blob.load().unwrap() == value(number)));
    }
}
