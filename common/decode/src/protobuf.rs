//! Reads a protobuf object into the tree that Go's JSON encoder would write for it.

use std::collections::BTreeMap;
use std::ops::Range;

use common_object::Encoding;
use common_object::wire::{self, Field as Wire, WireError};

use crate::node::{DecodeError, MAX_OBJECT_BYTES, MAX_OBJECT_DEPTH, Members, Node};
use crate::schema::{Field, MessageId, SCHEMA, Schema, Shape, Type};
use crate::time::{ZERO_TIME, format_duration, format_time};
use crate::{cbor, json};

/// Prefix of the JSON key for a protobuf field that is missing from the schema. The field number follows it.
pub const UNKNOWN_FIELD_PREFIX: &str = "catalog.etcd-sync.io/field-";

/// The `runtime.Unknown` message around a stored object.
pub(crate) struct Envelope<'a> {
    pub(crate) api_version: &'a str,
    pub(crate) kind: &'a str,
    object: &'a [u8],
}

/// Reads the messages of one object.
pub(crate) struct Reader<'a> {
    /// The number of unknown fields so far, whether they were kept or not.
    pub(crate) unknown_fields: u64,
    keep_unknown_fields: bool,
    keep_managed_fields: bool,
    schema: &'static Schema,
    /// The wire fields of all open messages, so that a message needs no allocation of its own.
    stack: Vec<(u32, Wire<'a>)>,
    /// A lower bound of the JSON's size. Two bytes of protobuf can expand to hundreds.
    size: usize,
}

const MALFORMED: DecodeError = DecodeError::Malformed("protobuf");

impl From<WireError> for DecodeError {
    fn from(_: WireError) -> DecodeError {
        MALFORMED
    }
}

impl<'a> Envelope<'a> {
    /// Reads a value that starts with protobuf's four magic bytes.
    pub(crate) fn parse(value: &'a [u8]) -> Result<Envelope<'a>, DecodeError> {
        let [type_meta, object, content_encoding] = first_fields(value.get(4..).ok_or(MALFORMED)?)?;
        let [api_version, kind] = first_fields(bytes(type_meta)?)?;
        let text = |field| str::from_utf8(bytes(field)?).map_err(|_| MALFORMED);
        if !bytes(content_encoding)?.is_empty() {
            return Err(MALFORMED);
        }
        Ok(Envelope { api_version: text(api_version)?, kind: text(kind)?, object: bytes(object)? })
    }
}

impl<'a> Reader<'a> {
    pub(crate) fn new(keep_unknown_fields: bool, keep_managed_fields: bool) -> Reader<'a> {
        let schema = &*SCHEMA;
        let stack = Vec::with_capacity(96);
        Reader { unknown_fields: 0, keep_unknown_fields, keep_managed_fields, schema, stack, size: 0 }
    }

    /// Reads the whole object.
    pub(crate) fn object(&mut self, envelope: &Envelope<'a>) -> Result<Node<'a>, DecodeError> {
        let message = self.schema.kind(envelope.api_version, envelope.kind).ok_or(DecodeError::UnknownKind)?;
        let mut members = Vec::with_capacity(6);
        members.push((b"kind".into(), Node::text(envelope.kind)));
        members.push((b"apiVersion".into(), Node::text(envelope.api_version)));
        self.message(message, envelope.object, 1, &mut members)?;
        Ok(Node::Object(members))
    }

    /// Reads only the metadata, which is the first field of every kind.
    pub(crate) fn metadata(envelope: &Envelope<'a>) -> Option<Node<'a>> {
        let (_, metadata) = wire::fields(envelope.object).map_while(Result::ok).find(|(number, _)| *number == 1)?;
        let (node, _) = Reader::new(false, false).value(Type::Message(SCHEMA.metadata), Some(metadata), 2).ok()?;
        Some(node)
    }

    /// Appends a message's fields to `members`, and returns whether Go's struct would be zero.
    fn message(
        &mut self,
        id: MessageId,
        bytes: &'a [u8],
        level: usize,
        members: &mut Members<'a>,
    ) -> Result<bool, DecodeError> {
        if level > MAX_OBJECT_DEPTH {
            return Err(DecodeError::TooDeep(level));
        }
        let start = self.stack.len();
        for field in wire::fields(bytes) {
            self.stack.push(field?);
        }
        // This sort is cheap, because Go already writes fields in the order of their numbers.
        self.stack[start..].sort_by_key(|(number, _)| *number);
        let mut unread = self.stack.len() - start;
        let mut zero = true;
        let fields = self.schema.fields(id);
        for field in fields {
            let first = start + self.stack[start..].partition_point(|(number, _)| *number < field.number);
            let count = self.stack[first..].iter().take_while(|(number, _)| *number == field.number).count();
            unread -= count;
            if count == 0 && is_omitted_if_absent(field) {
                continue;
            }
            // Skip decoding managed fields if they are not kept, because they are often the largest part of an object.
            let is_pruned = level == 2 && !self.keep_managed_fields && field.name == Some("managedFields");
            if !is_pruned {
                zero &= self.field(field, first..first + count, level, members)?;
            }
        }
        self.stack.truncate(start);
        if unread > 0 {
            let unknown = unknown_fields(bytes, fields).map_err(|_| MALFORMED)?;
            self.unknown_fields += unknown.len() as u64;
            for (number, encoded) in unknown.into_iter().filter(|_| self.keep_unknown_fields) {
                self.size += UNKNOWN_FIELD_PREFIX.len();
                let key = format!("{UNKNOWN_FIELD_PREFIX}{number}");
                members.push((key.into_bytes().into(), Node::Binary(encoded.into())));
                zero = false;
            }
        }
        if self.size > MAX_OBJECT_BYTES { Err(DecodeError::TooLarge(self.size)) } else { Ok(zero) }
    }

    /// Appends the field whose occurrences are at `found` in the stack, and returns whether it is zero.
    fn field(
        &mut self,
        field: &Field,
        found: Range<usize>,
        level: usize,
        members: &mut Members<'a>,
    ) -> Result<bool, DecodeError> {
        let last = self.stack[found.clone()].last().map(|(_, wire)| *wire);
        let Some(name) = field.name else {
            let Type::Message(id) = field.value else { return Err(MALFORMED) };
            return self.message(id, bytes(last)?, level, members);
        };
        let (node, zero) = match field.shape {
            Shape::Plain => self.value(field.value, last, level + 1)?,
            _ if last.is_none() => (Node::Null, true),
            Shape::Pointer => (self.value(field.value, last, level + 1)?.0, false),
            Shape::List => (self.list(field.value, found, level + 1)?, false),
            Shape::Map => (self.map(field.value, found, level + 1)?, false),
        };
        if !(zero && (field.omit_zero || field.omit_empty && !field.value.is_struct())) {
            self.size += name.len() + 4;
            members.push((name.as_bytes().into(), node));
        }
        Ok(zero)
    }

    fn list(&mut self, item: Type, found: Range<usize>, level: usize) -> Result<Node<'a>, DecodeError> {
        let mut items = Vec::with_capacity(found.len());
        for position in found {
            match (item, self.stack[position].1) {
                (Type::Int32 | Type::Int64, Wire::Bytes(mut packed)) => {
                    while !packed.is_empty() {
                        let number = Wire::Number(wire::varint(&mut packed).ok_or(MALFORMED)?);
                        items.push(self.value(item, Some(number), level + 1)?.0);
                    }
                }
                (_, wire) => items.push(self.value(item, Some(wire), level + 1)?.0),
            }
        }
        Ok(Node::List(items))
    }

    fn map(&mut self, item: Type, found: Range<usize>, level: usize) -> Result<Node<'a>, DecodeError> {
        let mut members = Vec::with_capacity(found.len());
        for position in found {
            let [key, value] = first_fields(self.stack[position].1.bytes()?)?;
            // Go reads an entry without a value as empty, never as nil.
            let value = value.or((item == Type::Bytes).then_some(Wire::Bytes(&[])));
            members.push((bytes(key)?.into(), self.value(item, value, level + 1)?.0));
        }
        Ok(Node::map(members))
    }

    /// Reads one value, and returns whether it is zero.
    fn value(&mut self, kind: Type, wire: Option<Wire<'a>>, level: usize) -> Result<(Node<'a>, bool), DecodeError> {
        let node = match kind {
            Type::Message(id) => {
                let mut members = Vec::new();
                let zero = self.message(id, bytes(wire)?, level, &mut members)?;
                return Ok((Node::Object(members), zero));
            }
            Type::Bool => Node::Bool(number(wire)? != 0),
            Type::Int32 => Node::Integer((number(wire)? as i32).into()),
            Type::Int64 => Node::Integer(number(wire)?),
            Type::String => Node::Text(bytes(wire)?.into()),
            Type::Bytes if wire.is_none() => Node::Null,
            Type::Bytes => Node::Binary(bytes(wire)?.into()),
            _ => decode_well_known_type(kind, bytes(wire)?, level)?,
        };
        let zero = match &node {
            Node::Null | Node::Bool(false) | Node::Integer(0) => true,
            Node::Text(text) | Node::Binary(text) => text.is_empty(),
            _ => false,
        };
        Ok((node, zero))
    }
}

fn is_omitted_if_absent(field: &Field) -> bool {
    // Go always serializes non-pointer fields, so an absent one does not exist in the Kubernetes release that wrote the
    // object.
    field.release_specific
        || field.omit_zero
        || match field.shape {
            Shape::Plain => field.omit_empty && !field.value.is_struct(),
            _ => field.omit_empty || field.name.is_none(),
        }
}

/// Reads a message of a type that has its own JSON encoding.
fn decode_well_known_type(kind: Type, message: &[u8], level: usize) -> Result<Node<'_>, DecodeError> {
    let [first, second, third] = first_fields(message)?;
    Ok(match kind {
        Type::Time | Type::MicroTime if message.is_empty() || number(first)? == ZERO_TIME => Node::Null,
        Type::Time | Type::MicroTime => {
            let microseconds = (kind == Type::MicroTime).then_some(number(second)?.clamp(0, 999_999_999) / 1_000);
            Node::owned(format_time(number(first)?, microseconds).ok_or(MALFORMED)?)
        }
        Type::Duration => Node::owned(format_duration(number(first)?)),
        Type::Quantity if first.is_none() => Node::text("0"),
        Type::Quantity => Node::Text(bytes(first)?.into()),
        Type::IntOrString if number(first)? == 0 => Node::Integer((number(second)? as i32).into()),
        Type::IntOrString => Node::Text(bytes(third)?.into()),
        Type::Strings if first.is_some() => {
            let items = wire::fields(message).flatten().filter(|(number, _)| *number == 1);
            Node::List(items.map(|(_, item)| Ok(Node::Text(item.bytes()?.into()))).collect::<Result<_, DecodeError>>()?)
        }
        _ => match bytes(first)? {
            [] => Node::Null,
            raw if Encoding::of(raw) == Some(Encoding::Cbor) => cbor::parse(raw, level)?,
            raw => json::parse(raw, level)?,
        },
    })
}

/// The fields that are not in `known`, by number. Each has all of its bytes on the wire, including its tags, so that
/// its wire type and its repetitions are preserved.
fn unknown_fields(message: &[u8], known: &[Field]) -> Result<BTreeMap<u32, Vec<u8>>, WireError> {
    let mut unknown = BTreeMap::<_, Vec<u8>>::new();
    let mut fields = wire::fields(message);
    let mut start = message;
    while let Some((number, _)) = fields.next().transpose()? {
        let encoded;
        (encoded, start) = start.split_at(start.len() - fields.rest().len());
        if !known.iter().any(|field| field.number == number) {
            unknown.entry(number).or_default().extend_from_slice(encoded);
        }
    }
    Ok(unknown)
}

/// The fields with the numbers 1 to `N`.
fn first_fields<const N: usize>(message: &[u8]) -> Result<[Option<Wire<'_>>; N], WireError> {
    let mut found = [None; N];
    for field in wire::fields(message) {
        let (number, wire) = field?;
        if let Some(slot) = found.get_mut(number as usize - 1) {
            *slot = Some(wire);
        }
    }
    Ok(found)
}

fn bytes(wire: Option<Wire<'_>>) -> Result<&[u8], WireError> {
    wire.map_or(Ok(&[]), Wire::bytes)
}

fn number(wire: Option<Wire<'_>>) -> Result<i64, WireError> {
    wire.map_or(Ok(0), Wire::number).map(u64::cast_signed)
}
