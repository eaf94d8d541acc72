//! Gives JSON and CBOR one form, so that a rule about an object's fields is written once for both.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Number, Value};

use crate::Encoding;
use crate::cbor::{Item, Reader};

/// The deepest nesting that `serde_json` reads.
const DEPTH_MAX: usize = 128;

/// Returns a decrypted object in JSON, as the API server converts it. `None` for protobuf and for malformed CBOR.
pub fn as_json(plain: &[u8]) -> Option<Cow<'_, [u8]>> {
    match Encoding::of(plain)? {
        Encoding::Json => Some(plain.into()),
        Encoding::Cbor => serde_json::to_vec(&parse(plain)?).ok().map(Cow::Owned),
        Encoding::Protobuf => None,
    }
}

/// Like [`as_json`], and parses the object.
pub fn parse(plain: &[u8]) -> Option<Value> {
    match Encoding::of(plain)? {
        Encoding::Json => serde_json::from_slice(plain).ok(),
        Encoding::Cbor => {
            let mut reader = Reader::new(plain);
            value(&mut reader, 0).filter(|_| reader.is_at_end())
        }
        Encoding::Protobuf => None,
    }
}

fn value(reader: &mut Reader<'_>, depth: usize) -> Option<Value> {
    if depth == DEPTH_MAX {
        return None;
    }
    Some(match reader.item().ok()? {
        Item::Integer(number) => i64::try_from(number).ok()?.into(),
        // Go writes a whole number without a fraction.
        Item::Float(number) if number == (number as i64) as f64 => (number as i64).into(),
        Item::Float(number) => Number::from_f64(number)?.into(),
        Item::Text(text) => String::from_utf8_lossy(&text).into(),
        Item::Binary(bytes) => STANDARD.encode(bytes).into(),
        Item::Bool(flag) => flag.into(),
        Item::Null => Value::Null,
        Item::List(mut left) => {
            let mut items = Vec::new();
            while reader.has_next(&mut left) {
                items.push(value(reader, depth + 1)?);
            }
            items.into()
        }
        Item::Map(mut left) => {
            let mut members = Map::new();
            while reader.has_next(&mut left) {
                let Value::String(key) = value(reader, depth + 1)? else { return None };
                members.insert(key, value(reader, depth + 1)?);
            }
            members.into()
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::CBOR;

    #[test]
    fn cbor_is_read_like_its_json() {
        // {"a": [1, -2, 1.0, 1.5, true, null], "b": h'78', "c": 22(h'ff')}
        let cbor = b"\xa3\x41a\x86\x01\x21\xf9\x3c\x00\xf9\x3e\x00\xf5\xf6\x61b\x41x\x41c\xd6\x41\xff";
        let expected = json!({"a": [1, -2, 1, 1.5, true, null], "b": "x", "c": "/w=="});
        assert_eq!(parse(&[CBOR, cbor].concat()), Some(expected));
    }

    #[test]
    fn malformed_or_deep_cbor_is_not_read() {
        for cbor in [&b"\xa1\x41a"[..], b"\xa1\x01\x01", b"\xa0\x00", b"\x9f", &[0x81; 100_000]] {
            assert_eq!(parse(&[CBOR, cbor].concat()), None);
        }
    }
}
