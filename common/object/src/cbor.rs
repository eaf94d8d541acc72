//! Reads the CBOR that Kubernetes stores (apimachinery's `cbor/internal/modes`) with [`minicbor`], without copying.
//!
//! The input is untrusted: a declared length never causes an allocation.

use std::borrow::Cow;

use minicbor::Decoder;
use minicbor::data::{IanaTag, Type};

/// Deepest nesting that the API server reads.
const MAX_DEPTH: usize = 10_000;

#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("malformed CBOR")]
pub struct CborError;

impl From<minicbor::decode::Error> for CborError {
    fn from(_: minicbor::decode::Error) -> CborError {
        CborError
    }
}

/// A scalar, or the start of a container. A container has its number of entries, or `None` for an indefinite length.
pub enum Item<'a> {
    Integer(i128),
    Float(f64),
    /// A text string, or a byte string, in which Kubernetes writes text. It may be invalid UTF-8.
    Text(Cow<'a, [u8]>),
    /// A byte string with the tag that makes JSON show it as base64.
    Binary(Cow<'a, [u8]>),
    List(Option<u64>),
    Map(Option<u64>),
    Bool(bool),
    Null,
}

pub struct Reader<'a> {
    decoder: Decoder<'a>,
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Reader { decoder: Decoder::new(bytes) }
    }

    pub fn is_at_end(&self) -> bool {
        self.decoder.position() == self.decoder.input().len()
    }

    /// Reads the next item. Tags are ignored, except for [`Item::Binary`].
    // Inlining saves the copy of each item, which is almost half of the time.
    #[inline(always)]
    pub fn item(&mut self) -> Result<Item<'a>, CborError> {
        let decoder = &mut self.decoder;
        let mut is_binary = false;
        let bytes = loop {
            match decoder.datatype()? {
                Type::Tag => is_binary = decoder.tag()? == IanaTag::ToBase64,
                Type::Bytes => break Cow::Borrowed(decoder.bytes()?),
                Type::BytesIndef => break Cow::Owned(join(decoder.bytes_iter()?)?),
                Type::String => return Ok(Item::Text(decoder.str()?.as_bytes().into())),
                Type::StringIndef => return Ok(Item::Text(join(decoder.str_iter()?)?.into())),
                Type::Array | Type::ArrayIndef => return Ok(Item::List(decoder.array()?)),
                Type::Map | Type::MapIndef => return Ok(Item::Map(decoder.map()?)),
                Type::F16 | Type::F32 | Type::F64 => return Ok(Item::Float(decoder.f64()?)),
                Type::Bool => return Ok(Item::Bool(decoder.bool()?)),
                Type::Null => return Ok(decoder.null().map(|()| Item::Null)?),
                // Kubernetes accepts no other type than these and integers.
                _ => return Ok(Item::Integer(decoder.int()?.into())),
            }
        };
        Ok(if is_binary { Item::Binary(bytes) } else { Item::Text(bytes) })
    }

    /// Whether a container has another entry. Decrements `left` or, for an indefinite length, consumes the break.
    pub fn has_next(&mut self, left: &mut Option<u64>) -> bool {
        if let Some(count) = left {
            return count.checked_sub(1).map(|less| *count = less).is_some();
        }
        let is_at_break = matches!(self.decoder.datatype(), Ok(Type::Break));
        if is_at_break {
            self.decoder.set_position(self.decoder.position() + 1);
        }
        !is_at_break
    }

    /// Skips one item and its content, without recursion. [`Decoder::skip`] has no depth limit, and accepts items that the
    /// API server refuses, such as a misplaced break.
    pub(crate) fn skip(&mut self) -> Result<(), CborError> {
        let mut outer_containers = Vec::new();
        let mut left = Some(1);
        loop {
            while !self.has_next(&mut left) {
                let Some(outer) = outer_containers.pop() else { return Ok(()) };
                left = outer;
            }
            let inner = match self.item()? {
                Item::List(count) => count,
                Item::Map(count) => count.map(|count| count.checked_mul(2).ok_or(CborError)).transpose()?,
                _ => continue,
            };
            if outer_containers.len() == MAX_DEPTH {
                return Err(CborError);
            }
            outer_containers.push(left);
            left = inner;
        }
    }
}

/// Joins the chunks of a string of indefinite length.
fn join(chunks: impl Iterator<Item = Result<impl AsRef<[u8]>, minicbor::decode::Error>>) -> Result<Vec<u8>, CborError> {
    let mut joined = Vec::new();
    for chunk in chunks {
        joined.extend_from_slice(chunk?.as_ref());
    }
    Ok(joined)
}
