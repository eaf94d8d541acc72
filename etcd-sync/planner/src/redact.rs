//! Command lines without their secrets.

use crate::saved::fingerprint;

/// A command line as plans and journals show it: it may hold a secret, so only its first word, unless that sets a variable,
/// and a digest by which it is recognized.
pub fn redacted_command(command: &str) -> String {
    let digest: String = fingerprint(command.as_bytes())[..4].iter().map(|byte| format!("{byte:02x}")).collect();
    match command.split_once(char::is_whitespace) {
        Some((first, _)) if first.contains('=') => format!("`…` ({digest})"),
        Some((first, _)) => format!("`{first} …` ({digest})"),
        None => format!("`{command}`"),
    }
}
