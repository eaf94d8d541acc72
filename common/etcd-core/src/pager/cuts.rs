//! Guesses split points for a range from one of its keys. A bad guess costs an extra count request, but loses no keys.

use bytes::Bytes;

use crate::kv::{KeyRange, prefix_end};

/// Maximum key bytes examined per split. A longer common prefix needs another split.
const DEPTH: usize = 64;

/// Random names usually differ within this many bytes.
const RANDOM_BYTES: usize = 2;

/// Minimum number of parts when splitting on one byte's values, because keys are rarely spread evenly.
const GUESSES_MIN: usize = 8;

/// Returns sorted split points that divide `range` into about `parts` parts. No key of the range sorts before `first`.
///
/// Keys share long prefixes (`/registry/secrets/team-`), so the range is cut where the prefixes of `first` end. The first key of such a
/// part shows at which byte the keys differ, and the next round cuts by the values of that byte. Numbers and generated names are
/// cut by their values at once, because every round makes etcd count the keys again.
pub(super) fn cuts(range: &KeyRange, first: &[u8], parts: usize) -> Vec<Bytes> {
    // Pad a trailing number with zeros, because the keys that sort directly after `item-1` are `item-10` and
    // `item-100`.
    let first = &[first, if first.last().is_some_and(u8::is_ascii_digit) { b"00" } else { b"" }].concat();
    let Some(from) = (0..first.len()).find(|&at| range.can_be_cut_at(&prefix_end(&first[..=at]))) else {
        return Vec::new();
    };
    // Drop the last byte, which was incremented to form the end of an earlier key's prefix.
    let earlier = &range.start[..range.start.len().saturating_sub(1)];
    let differs_at = earlier.iter().zip(first).take_while(|(a, b)| a == b).count();
    let mut cuts = Vec::new();
    let mut guesses = 0;
    for at in (from..first.len()).take(DEPTH) {
        let (word, offset) = word_at(first, at);
        let digits = word.iter().filter(|byte| byte.is_ascii_digit()).count();
        let is_likely = digits > 0 && (digits == word.len() || offset < RANDOM_BYTES);
        if at == differs_at || (at > differs_at && is_likely && guesses < parts) {
            let values = later_values(word, first[at]);
            let step = (values.len() / parts.max(GUESSES_MIN)).max(1);
            cuts.extend(values.iter().step_by(step).map(|&byte| prefix_end(&[&first[..at], &[byte]].concat())));
            guesses += values.len();
        } else if word.is_empty() || at + 1 == differs_at || (offset == 0 && guesses < parts) {
            cuts.push(prefix_end(&first[..=at]));
        }
    }
    if cuts.is_empty() {
        cuts.extend((from..first.len()).take(DEPTH).map(|at| prefix_end(&first[..=at])));
    }
    cuts.sort();
    cuts
}

/// Returns the word (consecutive letters and digits) that contains the byte at `at`, and that byte's offset in the
/// word. The word is empty if the byte is neither a letter nor a digit.
fn word_at(key: &[u8], at: usize) -> (&[u8], usize) {
    let start = key[..=at].iter().rposition(|byte| !byte.is_ascii_alphanumeric()).map_or(0, |before| before + 1);
    let end = at + key[at..].iter().take_while(|byte| byte.is_ascii_alphanumeric()).count();
    // The number in `secret000123` is a word of its own.
    let digits = key[..end].iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
    let start = if digits > RANDOM_BYTES && at >= end - digits { start.max(end - digits) } else { start };
    (key.get(start..end).unwrap_or_default(), at.saturating_sub(start))
}

/// Returns `byte`, followed by the values that later keys are likely to have at the same position.
fn later_values(word: &[u8], byte: u8) -> Vec<u8> {
    let is_in_name = |byte: &u8| byte.is_ascii_digit() || byte.is_ascii_lowercase();
    let last = match word {
        _ if !is_in_name(&byte) => return (byte..=byte.saturating_add(32)).collect(),
        _ if word.iter().all(u8::is_ascii_digit) => b'9',
        _ if word.iter().all(u8::is_ascii_hexdigit) => b'f',
        _ => b'z',
    };
    (byte..=last).filter(is_in_name).collect()
}
