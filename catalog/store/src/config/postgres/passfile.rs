//! The password file, whose lines are `host:port:database:user:password`.

use std::os::unix::fs::MetadataExt;

use common_runtime::input::{CONFIG_BYTES_MAX, read_text};

use super::hosts::SOCKET_DIRECTORIES;
use super::{Host, Server};

/// Reads the password for a host. The error is the reason why the file is ignored.
pub(crate) fn find_password(server: &Server, host: &Host) -> Result<Option<String>, String> {
    let Some(file) = &server.passfile else { return Ok(None) };
    let ignored = |reason: String| format!("ignoring the password file {:?}: {reason}", file.path);
    match std::fs::metadata(&file.path) {
        Err(_) if !file.is_explicit => return Ok(None),
        Err(error) => return Err(ignored(error.to_string())),
        Ok(metadata) if !metadata.is_file() => return Err(ignored("it is not a plain file".to_owned())),
        Ok(metadata) if metadata.mode() & 0o077 != 0 => {
            return Err(ignored("other users have access to it, so change its mode to 0600".to_owned()));
        }
        Ok(_) => {}
    }
    let text = read_text(&file.path, CONFIG_BYTES_MAX).map_err(|error| ignored(error.to_string()))?;
    let name = if host.name == SOCKET_DIRECTORIES[0] { "localhost" } else { &host.name };
    let database = server.driver.get_dbname().unwrap_or_default();
    let user = server.driver.get_user().unwrap_or_default();
    let wanted = [name, &host.port.to_string(), database, user];
    Ok(text.lines().filter(|line| !line.starts_with('#')).find_map(|line| password_in(line, wanted)))
}

/// The password in a line whose first four fields match.
fn password_in(mut line: &str, wanted: [&str; 4]) -> Option<String> {
    for value in wanted {
        line = line.strip_prefix("*:").or_else(|| after_field(line, value))?;
    }
    let mut characters = line.chars();
    let mut password = String::new();
    while let Some(character) = characters.next().filter(|character| *character != ':') {
        password.push(if character == '\\' { characters.next().unwrap_or('\\') } else { character });
    }
    Some(password)
}

/// The rest of a line that starts with this field. The colons of an IPv6 address need no backslash.
fn after_field<'a>(line: &'a str, value: &str) -> Option<&'a str> {
    let step = |rest: &'a str, character| rest.strip_prefix('\\').unwrap_or(rest).strip_prefix(character);
    value.chars().try_fold(line, step)?.strip_prefix(':')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passfile_fields_match_exactly_or_by_wildcard() {
        for (line, expected) in [
            ("::1:5432:a:b:secret", Some("secret")),
            (r"\:\:1:*:*:b:a\:b\\c:comment", Some(r"a:b\c")),
            (r"*:*:*:*:ends\", Some(r"ends\")),
            ("*:54321:a:b:secret", None),
            (r"*:*:\*:b:secret", None),
            ("*:*:*:b", None),
        ] {
            assert_eq!(password_in(line, ["::1", "5432", "a", "b"]).as_deref(), expected, "{line}");
        }
    }
}
