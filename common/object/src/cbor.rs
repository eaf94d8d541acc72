//! A zero-copy reader for the CBOR that Kubernetes stores (apimachinery's `cbor/internal/modes`).
//!
//! The input is untrusted: a declared length never causes an allocation.

use std::borrow::Cow;

/// Deepest nesting that the API server reads.
const MAX_DEPTH: usize = 10_000;

const BASE64_TAG: u64 = 22;
const BREAK: u8 = 0xff;

#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("malformed CBOR")]
pub struct CborError;

/// A scalar, or the start of a container. A container has its number of entries, or `None` for an indefinite length.
pub enum Item<'a> {
    Integer(i128),
    Float(f64),
    /// A byte string. Kubernetes writes text in this form.
    Bytes(Cow<'a, [u8]>),
    /// A byte string with the tag that makes JSON show it as base64.
    Binary(Cow<'a, [u8]>),
    /// A text string, not yet validated as UTF-8.
    Text(Cow<'a, [u8]>),
    List(Option<u64>),
    Map(Option<u64>),
    Bool(bool),
    Null,
    /// The end of a container of indefinite length.
    Break,
}

pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Reader { rest: bytes }
    }

    pub fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    /// Reads the next item. Tags are ignored, except for [`Item::Binary`].
    pub fn item(&mut self) -> Result<Item<'a>, CborError> {
        let mut base64 = false;
        loop {
            return Ok(match self.head()? {
                (0, _, Some(number)) => Item::Integer(number.into()),
                (1, _, Some(number)) => Item::Integer(-1 - i128::from(number)),
                (2, _, length) if base64 => Item::Binary(self.string(2, length)?),
                (2, _, length) => Item::Bytes(self.string(2, length)?),
                (3, _, length) => Item::Text(self.string(3, length)?),
                (4, _, count) => Item::List(count),
                (5, _, count) => Item::Map(count),
                (6, _, Some(tag)) => {
                    base64 = tag == BASE64_TAG;
                    continue;
                }
                (7, 20, _) => Item::Bool(false),
                (7, 21, _) => Item::Bool(true),
                (7, 22, _) => Item::Null,
                (7, 25, Some(bits)) => Item::Float(half_precision(bits as u16)),
                (7, 26, Some(bits)) => Item::Float(f32::from_bits(bits as u32).into()),
                (7, 27, Some(bits)) => Item::Float(f64::from_bits(bits)),
                (7, _, None) => Item::Break,
                _ => return Err(CborError),
            });
        }
    }

    /// Whether a container has another entry. Decrements `left` or, for an indefinite length, consumes the break.
    pub fn has_next(&mut self, left: &mut Option<u64>) -> bool {
        match left {
            Some(count) => count.checked_sub(1).map(|less| *count = less).is_some(),
            None => self.rest.strip_prefix(&[BREAK]).map(|rest| self.rest = rest).is_none(),
        }
    }

    /// Skips one item and its content, without recursion.
    pub(crate) fn skip(&mut self) -> Result<(), CborError> {
        let mut open = Vec::new();
        let mut remaining_items = Some(1);
        loop {
            match &mut remaining_items {
                Some(0) => match open.pop() {
                    Some(outer) => {
                        remaining_items = outer;
                        continue;
                    }
                    None => return Ok(()),
                },
                Some(count) => *count -= 1,
                None => {}
            }
            let inner = match self.item()? {
                // A break is valid only inside a container of indefinite length.
                Item::Break if remaining_items.is_none() => {
                    remaining_items = open.pop().ok_or(CborError)?;
                    continue;
                }
                Item::Break => return Err(CborError),
                Item::List(count) => count,
                Item::Map(count) => count.map(|count| count.checked_mul(2).ok_or(CborError)).transpose()?,
                _ => continue,
            };
            if open.len() == MAX_DEPTH {
                return Err(CborError);
            }
            open.push(remaining_items);
            remaining_items = inner;
        }
    }

    /// Reads the major type, the additional information and the argument, which is `None` for an indefinite length.
    fn head(&mut self) -> Result<(u8, u8, Option<u64>), CborError> {
        let first = self.take(1)?[0];
        let major = first >> 5;
        let info = first & 31;
        let argument = match info {
            0..24 => Some(u64::from(info)),
            24..28 => Some(self.take(1 << (info - 24))?.iter().fold(0, |number, &byte| number << 8 | u64::from(byte))),
            31 => None,
            _ => return Err(CborError),
        };
        Ok((major, info, argument))
    }

    fn string(&mut self, major: u8, length: Option<u64>) -> Result<Cow<'a, [u8]>, CborError> {
        if let Some(length) = length {
            return self.take(length).map(Cow::Borrowed);
        }
        let mut joined_chunks = Vec::new();
        while self.has_next(&mut None) {
            let (chunk_major, _, length) = self.head()?;
            joined_chunks.extend_from_slice(self.take(length.filter(|_| chunk_major == major).ok_or(CborError)?)?);
        }
        Ok(joined_chunks.into())
    }

    fn take(&mut self, length: u64) -> Result<&'a [u8], CborError> {
        usize::try_from(length).ok().and_then(|length| self.rest.split_off(..length)).ok_or(CborError)
    }
}

/// Decodes a 16-bit float (RFC 8949, appendix D).
fn half_precision(bits: u16) -> f64 {
    let exponent = i32::from(bits >> 10 & 31);
    let fraction = f64::from(bits & 1023);
    let size = match exponent {
        0 => fraction * 2f64.powi(-24),
        31 => f64::NAN,
        _ => (fraction + 1024.0) * 2f64.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}
