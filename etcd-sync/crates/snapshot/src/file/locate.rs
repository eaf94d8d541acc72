//! Opens the file that a path stands for: the file itself, the database of a data directory, or standard input.

use std::fs::{File, Permissions};
use std::io::{self, IsTerminal, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::error::{Error, SIZE_MAX};

/// The places of the database below a data directory, or below one of its directories.
const DATABASE_PATHS: [&str; 3] = ["member/snap/db", "snap/db", "db"];

pub(crate) fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Returns `None` for a pipe or a device, and leaves it unread.
pub(crate) fn open(path: &Path) -> Result<Option<File>, Error> {
    if is_stdin(path) {
        return copy_stdin().map(Some);
    }
    let metadata = match path.metadata() {
        Err(_) if path.to_string_lossy().contains("://") => return Err(Error::Url),
        metadata => metadata?,
    };
    if metadata.is_dir() {
        let mut databases = DATABASE_PATHS.iter().map(|relative| path.join(relative));
        // A path that may not be read counts too, so that the error names the permission.
        let database = databases.find(|database| !matches!(database.try_exists(), Ok(false)));
        return Ok(Some(File::open(database.ok_or(Error::NoDataDirectory)?)?));
    }
    Ok(metadata.is_file().then(|| File::open(path)).transpose()?)
}

/// Creates a file without a name, which no other user can open, and which disappears even if the process is killed.
pub(crate) fn temporary_file() -> Result<File, Error> {
    let file = tempfile::tempfile().map_err(Error::TemporaryFile)?;
    file.set_permissions(Permissions::from_mode(0o600)).map_err(Error::TemporaryFile)?;
    Ok(file)
}

fn copy_stdin() -> Result<File, Error> {
    if io::stdin().is_terminal() {
        return Err(Error::Terminal);
    }
    let mut copy = temporary_file()?;
    let size = io::copy(&mut io::stdin().lock().take(SIZE_MAX + 1), &mut copy).map_err(Error::TemporaryFile)?;
    if size > SIZE_MAX {
        return Err(Error::TooLarge);
    }
    io::Seek::rewind(&mut copy)?;
    Ok(copy)
}
