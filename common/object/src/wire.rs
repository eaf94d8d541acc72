//! A zero-copy reader of the protobuf wire format, and a small writer.
//!
//! Supports varints, fixed-size numbers and length-delimited fields. Groups, which Kubernetes never writes, are an
//! error.

/// The bytes are not a protobuf message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WireError;

/// One field's content.
#[derive(Clone, Copy)]
pub enum Field<'a> {
    /// A varint: numbers, booleans, enums.
    Number(u64),
    /// A string, bytes, or an embedded message.
    Bytes(&'a [u8]),
    /// A fixed-size number, which nothing here needs.
    Fixed,
}

impl<'a> Field<'a> {
    /// The bytes of a length-delimited field.
    pub fn bytes(self) -> Result<&'a [u8], WireError> {
        match self {
            Field::Bytes(bytes) => Ok(bytes),
            _ => Err(WireError),
        }
    }

    /// The text of a string field. Invalid UTF-8 is replaced, because Kubernetes does not reject it either.
    pub fn text(self) -> Result<String, WireError> {
        self.bytes().map(lossy)
    }

    /// The number of a varint field.
    pub fn number(self) -> Result<u64, WireError> {
        match self {
            Field::Number(number) => Ok(number),
            _ => Err(WireError),
        }
    }
}

/// Like [`String::from_utf8_lossy`], but tries the strict conversion first, which is several times faster.
pub(crate) fn lossy(text: &[u8]) -> String {
    std::str::from_utf8(text).map_or_else(|_| String::from_utf8_lossy(text).into_owned(), str::to_owned)
}

/// The fields of a message in the order they were written, each with its tag. Ends after the first [`WireError`].
pub fn fields(message: &[u8]) -> Fields<'_> {
    Fields { rest: message }
}

/// An iterator over a protobuf message's fields.
pub struct Fields<'a> {
    rest: &'a [u8],
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<(u32, Field<'a>), WireError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let field = self.field();
        if field.is_none() {
            self.rest = &[];
        }
        Some(field.ok_or(WireError))
    }
}

impl<'a> Fields<'a> {
    /// The bytes of the fields that were not read yet.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    fn field(&mut self) -> Option<(u32, Field<'a>)> {
        let key = varint(&mut self.rest)?;
        let tag = u32::try_from(key >> 3).ok().filter(|tag| *tag != 0)?;
        let field = match key & 7 {
            0 => Field::Number(varint(&mut self.rest)?),
            1 => self.take(8).map(|_| Field::Fixed)?,
            2 => {
                let length = usize::try_from(varint(&mut self.rest)?).ok()?;
                Field::Bytes(self.take(length)?)
            }
            5 => self.take(4).map(|_| Field::Fixed)?,
            _ => return None,
        };
        Some((tag, field))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(taken)
    }
}

/// A message that is written field by field.
#[derive(Default)]
pub struct Message(Vec<u8>);

impl Message {
    /// Appends a string, bytes, or an embedded message.
    pub fn bytes(mut self, tag: u32, bytes: impl AsRef<[u8]>) -> Message {
        self.push_varint(u64::from(tag) << 3 | 2);
        self.push_varint(bytes.as_ref().len() as u64);
        self.0.extend_from_slice(bytes.as_ref());
        self
    }

    /// Appends a varint.
    pub fn number(mut self, tag: u32, number: u64) -> Message {
        self.push_varint(u64::from(tag) << 3);
        self.push_varint(number);
        self
    }

    fn push_varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
    }
}

impl AsRef<[u8]> for Message {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// All fields at a path of tags.
pub(crate) fn fields_at_path<'a>(message: &'a [u8], path: &[u32]) -> Vec<&'a [u8]> {
    let Some((tag, rest)) = path.split_first() else { return vec![message] };
    let inner = fields(message).filter_map(Result::ok).filter(|(found, _)| found == tag);
    inner.filter_map(|(_, field)| field.bytes().ok()).flat_map(|message| fields_at_path(message, rest)).collect()
}

/// The last string at a path of tags, or an empty one.
pub(crate) fn text_at(message: &[u8], path: &[u32]) -> String {
    fields_at_path(message, path).pop().map(lossy).unwrap_or_default()
}

/// A number in the last message at a path of tags.
pub(crate) fn number_at(message: &[u8], parent: &[u32], tag: u32) -> Option<u64> {
    let parent = fields_at_path(message, parent).pop()?;
    fields(parent).map_while(Result::ok).find(|(found, _)| *found == tag)?.1.number().ok()
}

/// Replaces the embedded message at a path of tags. All other bytes stay as they are.
pub(crate) fn edit_at(message: &[u8], path: &[u32], edit: impl FnOnce(&[u8]) -> Vec<u8>) -> Option<Vec<u8>> {
    let Some((wanted, rest)) = path.split_first() else { return Some(edit(message)) };
    let mut remaining = fields(message);
    loop {
        let before = &message[..message.len() - remaining.rest().len()];
        let (tag, field) = remaining.next()?.ok()?;
        if tag == *wanted {
            let changed = Message::default().bytes(tag, edit_at(field.bytes().ok()?, rest, edit)?);
            return Some([before, changed.as_ref(), remaining.rest()].concat());
        }
    }
}

/// Takes a varint from the start of `bytes`; `None` if it is incomplete or too long.
pub fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for (index, byte) in bytes.iter().take(10).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            *bytes = &bytes[index + 1..];
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_supported_wire_types_are_read() {
        let message = [8, 0x96, 1, 0x12, 2, b'h', b'i', 0x19, 1, 2, 3, 4, 5, 6, 7, 8, 0x25, 1, 2, 3, 4];
        let mut fields = fields(&message);
        assert!(matches!(fields.next(), Some(Ok((1, Field::Number(150))))));
        assert!(matches!(fields.next(), Some(Ok((2, Field::Bytes(b"hi"))))));
        assert!(matches!(fields.next(), Some(Ok((3, Field::Fixed)))));
        assert!(matches!(fields.next(), Some(Ok((4, Field::Fixed)))));
        assert!(fields.next().is_none());
    }

    #[test]
    fn iteration_stops_after_a_malformed_field() {
        let long = [0xff; 11];
        for message in
            [&[8][..], &[0, 1], &[0x12, 5, b'x'], &[0x0b, 0x0c], &long, &[0x12, 0xff, 0xff, 0xff, 0xff, 0x0f]]
        {
            let mut fields = fields(message);
            assert!(matches!(fields.next(), Some(Err(WireError))), "{message:?}");
            assert!(fields.next().is_none());
        }
    }
}
