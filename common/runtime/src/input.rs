//! Reads files that users write, within a size limit. Errors never contain a file's content.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use common_text::encoding;

/// Size limit of a configuration file, which is also that of a ConfigMap.
pub const CONFIG_BYTES_MAX: u64 = 1 << 20;

/// Size limit of a kubeconfig or a PEM file. They may have many clusters or authorities.
pub const BUNDLE_BYTES_MAX: u64 = 16 << 20;

/// Size limit of a file with a token or a password.
pub const TOKEN_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The file cannot be read, or is too large.
    #[error("cannot read {}", .0.display())]
    Unreadable(PathBuf, #[source] io::Error),
    /// The file has nothing but white space.
    #[error("{} is empty: write a token into it, or omit the flag", .0.display())]
    Empty(PathBuf),
}

/// Reads a file without decoding it. Fails with [`io::ErrorKind::FileTooLarge`] if it exceeds `bytes_max`.
pub fn read_bytes(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let message = format!("it is larger than {} KiB: check that this is the right file", bytes_max >> 10);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

/// Reads a text file, and [decodes](encoding::decode) it.
///
/// # Errors
/// As [`read_bytes`], or the file is not text in a supported encoding.
pub fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    encoding::decode(&read_bytes(path, bytes_max)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Reads a password. Surrounding blank lines are removed, but spaces within its line are kept.
pub fn read_password(path: &Path) -> io::Result<String> {
    let text = read_text(path, TOKEN_BYTES_MAX)?;
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    Ok(match (lines.next(), lines.next()) {
        (Some(only), None) => only.to_owned(),
        _ => text.strip_suffix('\n').unwrap_or(&text).to_owned(),
    })
}

/// Splits a text into one entry per line, without blank lines and comments. A comment begins with `#` at the start of a
/// word.
pub fn entries(text: &str) -> impl Iterator<Item = &str> {
    fn without_comment(line: &str) -> &str {
        let begins_word = |at: &usize| line[..*at].chars().next_back().is_none_or(char::is_whitespace);
        &line[..line.match_indices('#').map(|(at, _)| at).find(begins_word).unwrap_or(line.len())]
    }
    text.lines().map(|line| without_comment(line).trim()).filter(|line| !line.is_empty())
}

/// Reads a token, and trims white space. Fails if it is empty.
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
    fn file_at_the_size_limit_is_read_and_endless_file_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "a".repeat(1024)).unwrap();
        assert_eq!(read_text(file.path(), 1024).unwrap().len(), 1024);
        let error = read_text(Path::new("/dev/zero"), 1024).unwrap_err();
        assert_eq!(error.to_string(), "it is larger than 1 KiB: check that this is the right file");
    }

    #[test]
    fn a_password_keeps_its_spaces_and_loses_blank_lines() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in [" a b ", " a b \n", "\u{feff}\r\n a b \r\n\r\n", " a b \n \n"] {
            std::fs::write(file.path(), text).unwrap();
            assert_eq!(read_password(file.path()).unwrap(), " a b ", "{text:?}");
        }
    }

    #[test]
    fn entries_skips_comments_and_blank_lines() {
        assert_eq!(entries("# a\n\n b c # d\nkey=e#f\n").collect::<Vec<_>>(), ["b c", "key=e#f"]);
    }

    #[test]
    fn file_in_another_encoding_is_refused_without_quoting_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), b"s3cr\xe9t").unwrap();
        assert_eq!(read_password(file.path()).unwrap_err().to_string(), "it is not UTF-8 text: save it as UTF-8");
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
