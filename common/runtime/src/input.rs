//! Reads files that users write, within a size limit. Errors never contain a file's content.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// Size limit of a configuration file.
pub const CONFIG_BYTES_MAX: u64 = 16 << 20;

/// Size limit of a file with a token.
pub const TOKEN_BYTES_MAX: u64 = 64 << 10;

/// Why a token file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The file cannot be read, or is too large.
    #[error("cannot read {}", .0.display())]
    Unreadable(PathBuf, #[source] io::Error),
    /// The file has nothing but white space.
    #[error("{} is empty: write a token into it, or omit the flag", .0.display())]
    Empty(PathBuf),
}

/// Reads a UTF-8 file.
///
/// # Errors
/// The system's error, or [`io::ErrorKind::FileTooLarge`] after `bytes_max` bytes.
pub fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let message = format!("it is larger than {} KiB: check that this is the right file", bytes_max >> 10);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    String::from_utf8(bytes)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8 text: save it as UTF-8"))
}

/// Reads a token, without the white space around it.
///
/// # Errors
/// The file cannot be read, or has no token.
pub fn read_token(path: &Path) -> Result<String, TokenError> {
    let text = read_text(path, TOKEN_BYTES_MAX).map_err(|source| TokenError::Unreadable(path.to_owned(), source))?;
    match text.trim() {
        "" => Err(TokenError::Empty(path.to_owned())),
        token => Ok(token.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_inclusive_and_stops_an_endless_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "a".repeat(1024)).unwrap();
        assert_eq!(read_text(file.path(), 1024).unwrap().len(), 1024);
        let error = read_text(Path::new("/dev/zero"), 1024).unwrap_err();
        assert_eq!(error.to_string(), "it is larger than 1 KiB: check that this is the right file");
    }

    #[test]
    fn a_token_is_trimmed_and_must_not_be_empty() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), " \r\n").unwrap();
        assert!(matches!(read_token(file.path()), Err(TokenError::Empty(_))));
        std::fs::write(file.path(), "abc\r\n").unwrap();
        assert_eq!(read_token(file.path()).unwrap(), "abc");
    }
}
