//! Decodes text that a user has saved in a file, a Secret or a ConfigMap.

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The bytes are neither UTF-8, nor UTF-16 with a byte order mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is not UTF-8 text: save it as UTF-8")]
pub struct NotText;

/// Decodes UTF-8, or UTF-16 with a byte order mark, and [normalizes](normalize) the text.
///
/// ```
/// assert_eq!(common_text::encoding::decode(b"\xff\xfea\0\r\0\n\0").as_deref(), Ok("a\n"));
/// ```
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed { Err(NotText) } else { Ok(normalize(&text)) }
}

/// Turns all line endings into line feeds, and removes byte order marks. Concatenated files have those in the middle too.
pub fn normalize(text: &str) -> String {
    text.replace(BYTE_ORDER_MARK, "").replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn undecodable_bytes_are_refused() {
        let latin_1 = &b"caf\xe9"[..];
        let cut_utf16 = b"\xff\xfea\0b";
        let lone_surrogate = b"\xff\xfe\x00\xd8a\0";
        for bytes in [latin_1, cut_utf16, lone_surrogate] {
            assert_eq!(decode(bytes), Err(NotText), "{bytes:?}");
        }
    }

    #[test]
    fn concatenated_files_lose_every_byte_order_mark() {
        assert_eq!(decode("\u{feff}a\r\n\u{feff}b\r\n".as_bytes()).as_deref(), Ok("a\nb\n"));
    }

    proptest! {
        #[test]
        fn encodings_and_line_endings_are_normalized(lines in vec("[ -~äö€]{1,20}", 0..5), end in "\r|\n|\r\n") {
            let saved = format!("\u{feff}{}", lines.join(&end));
            let utf16 = |bytes: fn(u16) -> [u8; 2]| saved.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
            for bytes in [saved.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                prop_assert_eq!(decode(&bytes), Ok(lines.join("\n")));
            }
        }
    }
}
