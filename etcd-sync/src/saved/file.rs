//! Reads and writes files of saved keys. A file is private, and is synced to disk before any key is deleted.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_runtime::progress::Progress;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_model::saved::{self, DecodedLine, Decoder, Encoder, FileHeader, fingerprint};
use etcd_sync_pair::spool::Spool;
use etcd_sync_undo_log::{Blob, BlobStore};

/// Only the owner may read values.
const MODE: u32 = 0o600;

/// The maximum line length in bytes, far above etcd's default 1.5 MiB value limit in base64.
const LINE_MAX: u64 = 16 << 20;

/// The maximum file size in bytes, far above any etcd database.
const FILE_MAX: u64 = 256 << 30;

/// Writes a file of saved keys. An unfinished file is removed on drop, unless [`SavedFileWriter::keep_on_drop`] was
/// called.
#[derive(Debug)]
pub struct SavedFileWriter {
    /// `None` for stdout.
    path: Option<PathBuf>,
    file: BufWriter<File>,
    encoder: Encoder,
    finished: bool,
    keep_on_drop: bool,
}

impl SavedFileWriter {
    /// Creates the file, which must not exist.
    pub fn create(path: &Path, head: &FileHeader) -> Result<SavedFileWriter> {
        let failed = || format!("cannot create the file {}: nothing was deleted", path.display());
        let file = match OpenOptions::new().write(true).create_new(true).mode(MODE).open(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                bail!("{}. The file exists: move it away, or name another one", failed())
            }
            opened => opened.with_context(failed)?,
        };
        SavedFileWriter::begin(Some(path.to_owned()), file, head)
    }

    /// Writes to stdout, which nothing else may use meanwhile. The data cannot be synced to disk.
    pub fn to_stdout(head: &FileHeader) -> Result<SavedFileWriter> {
        let stdout = std::io::stdout().as_fd().try_clone_to_owned().context("cannot write to stdout")?;
        SavedFileWriter::begin(None, File::from(stdout), head)
    }

    fn begin(path: Option<PathBuf>, file: File, head: &FileHeader) -> Result<SavedFileWriter> {
        let (encoder, line) = Encoder::begin(head);
        let mut saving =
            SavedFileWriter { path, file: BufWriter::new(file), encoder, finished: false, keep_on_drop: false };
        saving.write(&line)?;
        Ok(saving)
    }

    /// Keeps the file even after an error, because it may hold the only copy of its values.
    pub fn keep_on_drop(mut self) -> SavedFileWriter {
        self.keep_on_drop = true;
        self
    }

    pub fn add(&mut self, kv: &KeyValue, reason: Reason) -> Result<()> {
        let line = self.encoder.key(kv, reason);
        self.write(&line)
    }

    /// The number of values so far.
    pub fn keys(&self) -> u64 {
        self.encoder.keys()
    }

    /// Passes the saved values to the kernel, so that they survive the end of this process.
    pub fn flush(&mut self) -> Result<()> {
        self.file.flush().with_context(|| self.write_error_context())
    }

    /// Writes the saved values to disk.
    pub fn sync(&mut self) -> Result<()> {
        self.flush()?;
        self.file.get_ref().sync_data().with_context(|| self.write_error_context())
    }

    /// Writes the trailer, and syncs the file and its directory.
    pub fn finish(mut self) -> Result<()> {
        self.end()
    }

    fn end(&mut self) -> Result<()> {
        let line = self.encoder.clone().end();
        self.write(&line)?;
        self.flush()?;
        if let Some(path) = &self.path {
            self.file.get_ref().sync_all().with_context(|| self.write_error_context())?;
            let folder = match path.parent() {
                Some(folder) if folder != Path::new("") => folder,
                _ => Path::new("."),
            };
            File::open(folder).and_then(|folder| folder.sync_all()).with_context(|| self.write_error_context())?;
        }
        self.finished = true;
        Ok(())
    }

    fn write(&mut self, line: &[u8]) -> Result<()> {
        self.file.write_all(line).with_context(|| self.write_error_context())
    }

    fn write_error_context(&self) -> String {
        match (&self.path, self.keep_on_drop) {
            (None, _) => "cannot write the saved values to stdout: nothing was deleted".to_owned(),
            (Some(path), true) => format!("cannot write the file {}: check the free disk space", path.display()),
            (Some(path), false) => {
                format!("cannot write the file {}: nothing was deleted", path.display())
            }
        }
    }
}

impl Drop for SavedFileWriter {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        if self.keep_on_drop {
            // If this fails, the file is reported as truncated, but its lines can still be recovered by hand.
            let _ = self.end();
        } else if let Some(path) = &self.path {
            // Removing the file is safe, because no key has been deleted yet.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// The line of one key in a file that was verified.
struct SavedLine {
    file: Arc<File>,
    length: usize,
    digest: [u8; 32],
}

impl BlobStore for SavedLine {
    fn read(&self, offset: u64, _: usize) -> io::Result<Bytes> {
        let changed =
            || io::Error::other("the file of saved keys has changed since it was read: run the command again");
        let mut line = vec![0; self.length];
        match self.file.read_exact_at(&mut line, offset) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Err(changed()),
            read => read?,
        }
        let (kv, _) = saved::key(&line).filter(|_| fingerprint(&line) == self.digest).ok_or_else(changed)?;
        Ok(kv.value)
    }
}

/// Reads and verifies a file, and passes every key to `each`, with its reason and a blob that reads its value again. The
/// caller must not act on them before this returns, because the checksum is at the end.
pub fn read_saved_file(path: &Path, mut each: impl FnMut(KeyValue, Option<Reason>, Blob)) -> Result<FileHeader> {
    let file = Arc::new(File::open(path).with_context(|| format!("cannot read {}", path.display()))?);
    if file.metadata().is_ok_and(|data| data.len() > FILE_MAX) {
        bail!("{} is larger than {} GiB: check that this is the right file", path.display(), FILE_MAX >> 30);
    }
    let mode = file.metadata().map(|data| data.permissions().mode()).unwrap_or(MODE);
    if mode & 0o077 != 0 {
        let mode = format!("{:04o}", mode & 0o7777);
        tracing::warn!(file = %path.display(), mode, "other users can read this file: run chmod 0600");
    }
    let unusable = || format!("{} cannot be used", path.display());
    let mut decoder = Decoder::default();
    let mut head = None;
    let mut reader = BufReader::new(&*file);
    // A pipe can be read only once.
    let mut spool = (!file.metadata().is_ok_and(|data| data.is_file())).then(Spool::default);
    let mut offset = 0;
    let mut line = Vec::new();
    let mut progress = Progress::new("reading the saved keys");
    let mut shown = Instant::now();
    let mut keys = 0;
    loop {
        line.clear();
        let read = reader.by_ref().take(LINE_MAX).read_until(b'\n', &mut line);
        if read.with_context(|| format!("cannot read {}", path.display()))? == 0 {
            break;
        }
        match decoder.line(&line).with_context(unusable)? {
            DecodedLine::Head(found) => head = Some(found),
            DecodedLine::Key(kv, reason) => {
                let value = match &mut spool {
                    Some(spool) => spool.keep(&kv.value),
                    None => {
                        let saved =
                            SavedLine { file: Arc::clone(&file), length: line.len(), digest: fingerprint(&line) };
                        Blob::stored(Arc::new(saved), offset, kv.value.len())
                    }
                };
                each(kv, reason, value);
                keys += 1;
            }
            DecodedLine::Blank | DecodedLine::End => {}
        }
        offset += line.len() as u64;
        if shown.elapsed() >= progress.interval() {
            progress.update(keys, head.as_ref().map_or(0, |head: &FileHeader| head.keys));
            shown = Instant::now();
        }
    }
    progress.finish();
    decoder.finish().with_context(unusable)?;
    head.with_context(unusable)
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::etcd::cluster_id::ClusterId;
    use etcd_sync_model::saved::{FORMAT, SavedBy};

    use super::*;

    fn head() -> FileHeader {
        FileHeader {
            etcd_sync_saved_keys: FORMAT,
            what: SavedBy::Prune,
            link: "default".into(),
            cluster: ClusterId(0xc1),
            revision: 1,
            at: "2026-01-02T03:04:05Z".into(),
            keys: 2,
        }
    }

    fn kv(key: &'static str) -> KeyValue {
        let value = Bytes::from_static(b"value");
        KeyValue { key: Bytes::from_static(key.as_bytes()), value, create_revision: 1, mod_revision: 2, lease: 0 }
    }

    #[test]
    fn saved_keys_are_private_and_can_be_read_again() -> Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("saved");
        let mut saving = SavedFileWriter::create(&path, &head())?;
        saving.add(&kv("/a"), Reason::Pruned)?;
        saving.add(&kv("/b"), Reason::Pruned)?;
        saving.finish()?;
        assert_eq!(std::fs::metadata(&path)?.permissions().mode() & 0o7777, 0o600);
        assert!(SavedFileWriter::create(&path, &head()).is_err(), "a file was overwritten");
        let mut keys = Vec::new();
        assert_eq!(read_saved_file(&path, |kv, _, _| keys.push(kv))?, head());
        assert_eq!(keys, [kv("/a"), kv("/b")]);
        Ok(())
    }

    #[test]
    fn value_is_read_again_only_while_its_line_is_unchanged() -> Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("saved");
        let mut saving = SavedFileWriter::create(&path, &head())?;
        saving.add(&kv("/a"), Reason::Pruned)?;
        saving.add(&kv("/b"), Reason::Pruned)?;
        saving.finish()?;
        let mut values = Vec::new();
        read_saved_file(&path, |_, _, value| values.push(value))?;
        std::fs::write(&path, std::fs::read_to_string(&path)?.replace("\"/a\"", "\"/c\""))?;
        assert!(values[0].load().is_err());
        assert_eq!(values[1].load()?, "value");
        Ok(())
    }

    #[test]
    fn unfinished_file_is_removed() -> Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("saved");
        SavedFileWriter::create(&path, &head())?.add(&kv("/a"), Reason::Pruned)?;
        assert!(!path.exists());
        Ok(())
    }

    #[test]
    fn dropping_writer_with_keep_on_drop_leaves_a_complete_readable_file() -> Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("saved");
        SavedFileWriter::create(&path, &head())?.keep_on_drop().add(&kv("/a"), Reason::Pruned)?;
        let mut keys = Vec::new();
        read_saved_file(&path, |kv, _, _| keys.push(kv))?;
        assert_eq!(keys, [kv("/a")]);
        Ok(())
    }
}
