//! etcd's keys, values, ranges and watch events.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;

/// A cluster-wide counter that every change increments. Revisions of different clusters are not comparable.
pub type Revision = i64;

/// One key with its value, as a range request returns it. `value` is empty in a keys-only read.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyValue {
    pub key: Bytes,
    pub value: Bytes,
    /// Revision at which the key was last created.
    pub create_revision: Revision,
    /// Revision of the last change of this key.
    pub mod_revision: Revision,
    /// ID of the attached lease, or 0.
    pub lease: i64,
}

/// A change reported by a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The key was created or changed.
    Put(KeyValue),
    /// The key was deleted at `revision`.
    Delete { key: Bytes, revision: Revision },
}

impl Event {
    pub fn key(&self) -> &Bytes {
        match self {
            Event::Put(kv) => &kv.key,
            Event::Delete { key, .. } => key,
        }
    }

    pub fn revision(&self) -> Revision {
        match self {
            Event::Put(kv) => kv.mod_revision,
            Event::Delete { revision, .. } => *revision,
        }
    }

    /// The new value, or `None` for a deletion.
    pub fn value(&self) -> Option<&[u8]> {
        match self {
            Event::Put(kv) => Some(&kv.value),
            Event::Delete { .. } => None,
        }
    }

    /// Bytes held in memory for this event.
    pub fn size_bytes(&self) -> usize {
        match self {
            Event::Put(kv) => kv.key.len() + kv.value.len(),
            Event::Delete { key, .. } => key.len(),
        }
    }
}

/// Prints only the length of the value, which may be a secret.
impl fmt::Debug for KeyValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyValue")
            .field("key", &self.key)
            .field("value_bytes", &self.value.len())
            .field("create_revision", &self.create_revision)
            .field("mod_revision", &self.mod_revision)
            .field("lease", &self.lease)
            .finish()
    }
}

/// A half-open range of keys: `start` included, `end` excluded; an empty `end` means no upper bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    pub start: Bytes,
    /// Exclusive upper bound; empty for an unbounded range.
    pub end: Bytes,
}

impl KeyRange {
    /// The smallest range that contains both ranges.
    pub fn span(self, other: KeyRange) -> Self {
        // An empty end means unbounded.
        let has_end = !self.end.is_empty() && !other.end.is_empty();
        let end = if has_end { self.end.max(other.end) } else { Bytes::new() };
        KeyRange { start: self.start.min(other.start), end }
    }

    /// Every key. An etcd user needs the permission `read "" --from-key=true` for it.
    pub fn all() -> Self {
        KeyRange { start: Bytes::from_static(b"\0"), end: Bytes::new() }
    }

    /// All keys that begin with `prefix`.
    pub fn prefix(prefix: &[u8]) -> Self {
        KeyRange { start: Bytes::copy_from_slice(prefix), end: prefix_end(prefix) }
    }

    pub fn single(key: Bytes) -> Self {
        KeyRange { end: successor(&key), start: key }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && (self.end.is_empty() || key < &self.end[..])
    }

    /// Splits the range at the sorted keys in `cuts`. Keys outside the range are ignored.
    pub fn cut<'a>(&self, cuts: impl IntoIterator<Item = &'a Bytes>) -> Vec<KeyRange> {
        let mut parts = Vec::new();
        let mut rest = self.clone();
        for at in cuts {
            if rest.can_be_cut_at(at) {
                parts.push(KeyRange { start: std::mem::replace(&mut rest.start, at.clone()), end: at.clone() });
            }
        }
        parts.push(rest);
        parts
    }

    /// Whether splitting at `at` gives two non-empty ranges.
    pub fn can_be_cut_at(&self, at: &[u8]) -> bool {
        self.contains(at) && self.start != at
    }

    /// Subtracts `holes`, and returns the remaining ranges in order.
    pub fn without(&self, holes: &[KeyRange]) -> Vec<KeyRange> {
        let edges: BTreeSet<&Bytes> = holes.iter().flat_map(|hole| [&hole.start, &hole.end]).collect();
        self.cut(edges).into_iter().filter(|part| !holes.iter().any(|hole| hole.contains(&part.start))).collect()
    }

    /// The part of the range from `start` on.
    pub fn from(&self, start: Bytes) -> Self {
        KeyRange { start, end: self.end.clone() }
    }
}

/// The exclusive upper bound of the keys with this prefix; empty if they are unbounded.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let Some(last) = prefix.iter().rposition(|&byte| byte != 0xff) else {
        return Bytes::new();
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end.into()
}

/// The smallest key that is greater than `key`.
pub fn successor(key: &[u8]) -> Bytes {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next.into()
}

/// Escapes a key for display. Visible UTF-8 text stays, other bytes become `\xNN`, and backslashes are doubled.
pub fn printable(key: &[u8]) -> String {
    let mut text = String::with_capacity(key.len());
    let escaped = |byte: &u8| format!("\\x{byte:02x}");
    for chunk in key.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                _ if is_visible(character) => text.push(character),
                _ => text.extend(character.encode_utf8(&mut [0; 4]).as_bytes().iter().map(escaped)),
            }
        }
        text.extend(chunk.invalid().iter().map(escaped));
    }
    text
}

/// Whether a reader can see the character. Control and format characters, combining accents, and all spaces but the usual
/// one could make one key look like another.
fn is_visible(character: char) -> bool {
    match character {
        '\0'..='\x7f' => !character.is_ascii_control(),
        // The Indic scripts, Thai and Tibetan need their combining marks, and have no invisible characters.
        '\u{900}'..='\u{fff}' => true,
        _ => character.escape_debug().len() == 1,
    }
}

/// Reverses [`printable`]. Returns `None` for invalid input.
pub fn from_printable(text: &str) -> Option<Bytes> {
    let mut key = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, tail @ ..] = rest {
        rest = match (first, tail) {
            (b'\\', [b'\\', tail @ ..]) => {
                key.push(b'\\');
                tail
            }
            (b'\\', [b'x', high, low, tail @ ..]) => {
                let digit = |byte: &u8| char::from(*byte).to_digit(16);
                key.push((digit(high)? << 4 | digit(low)?) as u8);
                tail
            }
            (0x20..=0x7e | 0x80.., tail) if *first != b'\\' => {
                key.push(*first);
                tail
            }
            _ => return None,
        };
    }
    Some(key.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_end_skips_trailing_ff() {
        assert_eq!(prefix_end(b"/registry/"), Bytes::from_static(b"/registry0"));
        assert_eq!(prefix_end(b"a\xff\xff"), Bytes::from_static(b"b"));
        assert_eq!(prefix_end(b"\xff\xff"), Bytes::new());
        assert_eq!(prefix_end(b""), Bytes::new());
    }

    #[test]
    fn range_with_an_empty_end_is_unbounded() {
        let all = KeyRange { start: Bytes::from_static(b"b"), end: Bytes::new() };
        assert!(all.contains(b"\xff\xff"));
        assert!(!all.contains(b"a"));
    }

    #[test]
    fn printable_escapes_bytes_unambiguously() {
        let key = Bytes::from_static(b"/a b\\\x00\xfe");
        assert_eq!(printable(&key), "/a b\\\\\\x00\\xfe");
        assert_eq!(from_printable(&printable(&key)), Some(key));
        for none in ["\\", "\\x0", "\\xg0", "\\y", "a\nb"] {
            assert_eq!(from_printable(none), None, "{none}");
        }
    }

    #[test]
    fn printable_keeps_visible_text_and_escapes_invisible_characters() {
        for key in ["/odd/日本語", "/größe", "/हिन्दी", "/😀"] {
            assert_eq!(printable(key.as_bytes()), key);
        }
        for invisible in ['\n', '\u{9b}', '\u{a0}', '\u{200b}', '\u{202e}', '\u{2028}', '\u{3164}', '\u{feff}'] {
            assert!(printable(invisible.to_string().as_bytes()).starts_with("\\x"), "{invisible:?}");
        }
        assert_eq!(printable(&"日本".as_bytes()[..4]), "日\\xe6");
        assert_eq!(from_printable("\\xe6\\x97\\xa5本"), Some("日本".into()), "earlier releases have stored escapes");
    }

    proptest::proptest! {
        #[test]
        fn every_key_is_read_back_from_its_printable_form(text in ".*", bytes: Vec<u8>) {
            let key = [text.as_bytes(), &bytes].concat();
            assert_eq!(from_printable(&printable(&key)), Some(key.into()));
        }
    }

    #[test]
    fn debug_output_omits_the_stored_value() {
        let kv = KeyValue {
            key: Bytes::from_static(b"k"),
            value: Bytes::from_static(b"hunter2"),
            create_revision: 1,
            mod_revision: 2,
            lease: 0,
        };
        assert!(!format!("{kv:?}").contains("hunter2"));
    }
}
