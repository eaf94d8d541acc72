//! Reads single fields of a decrypted object, in any encoding.

use std::time::UNIX_EPOCH;

use serde_json::Value;

use crate::wire::{fields_at_path, number_at, text_at};
use crate::{Encoding, PROTOBUF, document};

/// An object whose fields are named by both their protobuf tags and their JSON pointer.
pub(crate) enum Object<'a> {
    Protobuf(&'a [u8]),
    Document(Value),
}

impl<'a> Object<'a> {
    pub fn of(plain: &'a [u8]) -> Option<Object<'a>> {
        match Encoding::of(plain)? {
            // The magic bytes are followed by runtime.Unknown, whose field 2 is the object.
            Encoding::Protobuf => fields_at_path(&plain[PROTOBUF.len()..], &[2]).pop().map(Object::Protobuf),
            Encoding::Json | Encoding::Cbor => document::parse(plain).map(Object::Document),
        }
    }

    pub fn has(&self, tags: &[u32], pointer: &str) -> bool {
        match self {
            Object::Protobuf(message) => !fields_at_path(message, tags).is_empty(),
            Object::Document(object) => object.pointer(pointer).is_some(),
        }
    }

    pub fn text(&self, tags: &[u32], pointer: &str) -> String {
        match self {
            Object::Protobuf(message) => text_at(message, tags),
            Object::Document(object) => object.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned(),
        }
    }

    pub fn number(&self, parent: &[u32], tag: u32, pointer: &str) -> Option<u64> {
        match self {
            Object::Protobuf(message) => number_at(message, parent, tag),
            Object::Document(object) => object.pointer(pointer)?.as_u64(),
        }
    }
}

/// Parses an RFC 3339 time as Unix seconds.
pub(crate) fn unix_seconds(time: &str) -> Option<i64> {
    humantime::parse_rfc3339(time).ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs().try_into().ok()
}
