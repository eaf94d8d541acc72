//! Redacts secrets in command lines.

use crate::saved::fingerprint;

/// Redacts a command line, which may contain a secret. Keeps the first word, unless that sets a variable, and adds a
/// digest. Plans store and compare the result, so its format must not change.
pub fn redacted_command(command: &str) -> String {
    let digest = hex::encode(&fingerprint(command.as_bytes())[..4]);
    match command.split_once(char::is_whitespace) {
        Some((first, _)) if first.contains('=') => format!("`…` ({digest})"),
        Some((first, _)) => format!("`{first} …` ({digest})"),
        None => format!("`{command}`"),
    }
}
