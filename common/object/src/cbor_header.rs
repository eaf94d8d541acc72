//! Decodes the header of an object in CBOR, through serde.

use std::fmt;

use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::cbor::{CborError, Item, Reader};
use super::loose::{Loose, Object};
use super::{DecodeError, Encoding, Header};

/// Decodes the bytes after the magic prefix.
pub(super) fn header(body: &[u8]) -> Result<Header, DecodeError> {
    let mut reader = Reader::new(body);
    let Loose(object) = Loose::<Object>::deserialize(&mut reader).map_err(|_| MALFORMED)?;
    if !reader.is_at_end() {
        return Err(MALFORMED);
    }
    object.unwrap_or_default().into_header(Encoding::Cbor)
}

const MALFORMED: DecodeError = DecodeError::Malformed("CBOR");

impl de::Error for CborError {
    fn custom<T: fmt::Display>(_: T) -> CborError {
        CborError
    }
}

impl<'a> Deserializer<'a> for &mut Reader<'a> {
    type Error = CborError;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, CborError> {
        match self.item()? {
            // Any number will do, because `Header` has no numeric input fields.
            Item::Integer(_) | Item::Float(_) => visitor.visit_u64(0),
            Item::Text(bytes) | Item::Binary(bytes) => visitor.visit_bytes(&bytes),
            Item::List(left) => visitor.visit_seq(Items { reader: self, left }),
            Item::Map(left) => visitor.visit_map(Items { reader: self, left }),
            Item::Bool(flag) => visitor.visit_bool(flag),
            Item::Null => visitor.visit_unit(),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, CborError> {
        self.skip()?;
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'a>>
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier
    }
}

/// The elements of a list, or the entries of a map.
struct Items<'r, 'a> {
    reader: &'r mut Reader<'a>,
    left: Option<u64>,
}

impl<'a> SeqAccess<'a> for Items<'_, 'a> {
    type Error = CborError;

    fn next_element_seed<T: DeserializeSeed<'a>>(&mut self, seed: T) -> Result<Option<T::Value>, CborError> {
        if self.reader.has_next(&mut self.left) { seed.deserialize(&mut *self.reader).map(Some) } else { Ok(None) }
    }
}

impl<'a> MapAccess<'a> for Items<'_, 'a> {
    type Error = CborError;

    fn next_key_seed<K: DeserializeSeed<'a>>(&mut self, seed: K) -> Result<Option<K::Value>, CborError> {
        if self.reader.has_next(&mut self.left) { seed.deserialize(&mut *self.reader).map(Some) } else { Ok(None) }
    }

    fn next_value_seed<V: DeserializeSeed<'a>>(&mut self, seed: V) -> Result<V::Value, CborError> {
        seed.deserialize(&mut *self.reader)
    }
}
