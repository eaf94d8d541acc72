//! Reads CBOR into a tree, as `cbor/internal/modes` in apimachinery converts it to JSON.

use common_object::cbor::{Item, Reader};

use crate::node::{DecodeError, MAX_OBJECT_DEPTH, Node};

/// Parses a complete CBOR item. `level` is its nesting depth in the enclosing object.
pub(crate) fn parse(bytes: &[u8], level: usize) -> Result<Node<'_>, DecodeError> {
    let mut reader = Reader::new(bytes);
    let node = value(&mut reader, level)?;
    if reader.is_at_end() { Ok(node) } else { Err(MALFORMED) }
}

const MALFORMED: DecodeError = DecodeError::Malformed("CBOR");

fn value<'a>(reader: &mut Reader<'a>, level: usize) -> Result<Node<'a>, DecodeError> {
    match reader.item() {
        Ok(Item::List(_) | Item::Map(_)) if level > MAX_OBJECT_DEPTH => Err(DecodeError::TooDeep(level)),
        Ok(Item::List(left)) => list(reader, left, level),
        Ok(Item::Map(left)) => map(reader, left, level),
        item => item.ok().and_then(scalar).ok_or(MALFORMED),
    }
}

fn list<'a>(reader: &mut Reader<'a>, mut left: Option<u64>, level: usize) -> Result<Node<'a>, DecodeError> {
    let mut items = Vec::new();
    while reader.has_next(&mut left) {
        items.push(value(reader, level + 1)?);
    }
    Ok(Node::List(items))
}

fn map<'a>(reader: &mut Reader<'a>, mut left: Option<u64>, level: usize) -> Result<Node<'a>, DecodeError> {
    let mut members = Vec::new();
    while reader.has_next(&mut left) {
        let Node::Text(key) = value(reader, level + 1)? else { return Err(MALFORMED) };
        members.push((key, value(reader, level + 1)?));
    }
    Ok(Node::map(members))
}

fn scalar(item: Item<'_>) -> Option<Node<'_>> {
    match item {
        Item::Integer(number) => i64::try_from(number).ok().map(Node::Integer),
        Item::Float(number) => float(number),
        Item::Binary(bytes) => Some(Node::Binary(bytes)),
        Item::Text(text) => Some(Node::Text(text)),
        Item::Bool(flag) => Some(Node::Bool(flag)),
        Item::Null => Some(Node::Null),
        Item::List(_) | Item::Map(_) => None,
    }
}

/// Formats a number as Go's JSON encoder does. Returns `None` for infinity and NaN, which JSON cannot represent.
fn float(number: f64) -> Option<Node<'static>> {
    let text = match number.abs() {
        size if !size.is_finite() => return None,
        size if size >= 1e21 => format!("{number:e}").replace('e', "e+"),
        size if size < 1e-6 && size != 0.0 => format!("{number:e}"),
        _ => number.to_string(),
    };
    Some(Node::Number(text.into_bytes().into()))
}
