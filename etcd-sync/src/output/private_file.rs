//! Atomically writes files that only their owner may read.

use std::fs::OpenOptions;
use std::io::{Result, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Replaces a file atomically.
pub fn replace(path: &Path, content: &[u8]) -> Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    // A temporary file left by a killed process may have a different mode.
    let _ = std::fs::remove_file(&name);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&name)?;
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(&name, path)
}
