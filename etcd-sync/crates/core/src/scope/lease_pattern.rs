//! Patterns that name Leases or service accounts as `NAMESPACE/NAME`.

use crate::scope::policy::glob_matches;

/// Maximum number of patterns in one flag.
pub(super) const PATTERNS_MAX: usize = 1_000;
/// Length of the longest namespace, a slash and the longest object name.
const PATTERN_BYTES_MAX: usize = 63 + 1 + 253;

/// Whether `text` has the form `NAMESPACE/LEASE`, in which `*` may stand for any characters.
pub(super) fn is_pattern(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.*".contains(&byte);
    let is_part = |part: &str| !part.is_empty() && part.bytes().all(is_allowed);
    text.len() <= PATTERN_BYTES_MAX
        && text.split_once('/').is_some_and(|(namespace, name)| is_part(namespace) && is_part(name))
}

/// For a Lease, a pattern and a name have one slash each, so a star never matches across it.
pub(super) fn matches_any(patterns: &[impl AsRef<str>], name: &str) -> bool {
    patterns.iter().any(|pattern| glob_matches(pattern.as_ref().as_bytes(), name.as_bytes()))
}
