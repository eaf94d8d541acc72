//! Reads the TSIG key.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use common_runtime::input::{TOKEN_BYTES_MAX, read_text};
use common_text::quoted;
use tracing::warn;
use zeroize::Zeroizing;

use super::error::DnsError;
use crate::plan::TsigKey;

pub fn read_key(file: &Path) -> Result<TsigKey, DnsError> {
    let unreadable = |source| DnsError::KeyFileUnreadable { file: file.to_owned(), source };
    let text = read_text(file, TOKEN_BYTES_MAX).map(Zeroizing::new).map_err(unreadable)?;
    let mode = file.metadata().map_err(unreadable)?.permissions().mode() & 0o777;
    // Group access is allowed, because a pod reads the file through its group.
    if mode & 0o007 != 0 {
        let file = quoted(&file.to_string_lossy());
        warn!("{file} (--dns-tsig-key-file) is readable by other users (mode {mode:04o}): run chmod 600 {file}");
    }
    TsigKey::parse(&text).map_err(|source| DnsError::KeyFile { file: file.to_owned(), source })
}
