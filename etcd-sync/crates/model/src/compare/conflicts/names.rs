//! Objects that have an address or a node name of the primary in them.

use aho_corasick::AhoCorasick;

/// Matcher for the primary's addresses and node names.
#[derive(Debug, Default)]
pub struct Names(Option<AhoCorasick>);

impl Names {
    pub fn new(names: impl IntoIterator<Item = String>) -> Names {
        Names(AhoCorasick::new(names.into_iter().filter(|name| !name.is_empty())).ok())
    }

    /// Whether the object contains one of the names as a whole word.
    pub(super) fn occur_in(&self, plain: &[u8]) -> bool {
        let is_name_byte =
            |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || b".-".contains(byte));
        self.0.iter().flat_map(|names| names.find_overlapping_iter(plain)).any(|found| {
            let before = plain[..found.start()].last();
            // In protobuf, the length byte before a string and the tag after it may look like letters. A match that
            // directly follows its own length is therefore taken as a whole field.
            let is_field = before.is_some_and(|&length| usize::from(length) == found.len());
            is_field || !(is_name_byte(before) || is_name_byte(plain.get(found.end())))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_only_as_whole_words() {
        let names = Names::new(["10.0.0.1".to_owned(), "node-1".to_owned()]);
        for plain in ["https://10.0.0.1:6443", r#"{"node":"node-1"}"#, "\x06node-1Z"] {
            assert!(names.occur_in(plain.as_bytes()), "{plain}");
        }
        for plain in ["10.0.0.12", "110.0.0.1", "my-node-1", "\x07node-12"] {
            assert!(!names.occur_in(plain.as_bytes()), "{plain}");
        }
    }
}
