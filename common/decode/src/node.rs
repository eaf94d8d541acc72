//! The tree into which every encoding is read. It borrows its text from the stored value.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

/// Maximum size of an object as JSON.
pub const MAX_OBJECT_BYTES: usize = 4 << 20;

/// The deepest nesting of an object. The object itself is the first level.
pub const MAX_OBJECT_DEPTH: usize = 500;

/// Maximum number of values in a JSON document. Each takes about 100 bytes while it is parsed, however short its text
/// is.
pub const MAX_JSON_VALUES: usize = 500_000;

/// Text that is not validated until it is written, so that a redacted value cannot flag its row.
pub type Text<'a> = Cow<'a, [u8]>;

/// The members of an object, in the order of output.
pub type Members<'a> = Vec<(Text<'a>, Node<'a>)>;

/// A JSON value.
#[derive(Clone, Default)]
pub enum Node<'a> {
    #[default]
    Null,
    Bool(bool),
    Integer(i64),
    /// A number in JSON syntax.
    Number(Text<'a>),
    Text(Text<'a>),
    /// Bytes that are written as base64.
    Binary(Text<'a>),
    List(Vec<Node<'a>>),
    Object(Members<'a>),
    /// A value that was skipped for exceeding [`MAX_OBJECT_DEPTH`], with the nesting depth it reaches.
    TooDeep(usize),
}

/// The reason why an object cannot be decoded or stored. It never contains a stored value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the value is not protobuf, JSON or CBOR")]
    UnknownEncoding,
    #[error("the value is malformed {0}")]
    Malformed(&'static str),
    #[error("the value has no kind or no metadata")]
    NotAnObject,
    #[error("there is no protobuf schema for this kind and version")]
    UnknownKind,
    #[error("the object has at least {0} bytes as JSON; the limit is {MAX_OBJECT_BYTES} (4 MiB)")]
    TooLarge(usize),
    #[error("the object has at least {0} levels of nesting; the limit is {MAX_OBJECT_DEPTH}")]
    TooDeep(usize),
    #[error("the object has more values than the limit of {MAX_JSON_VALUES}")]
    TooManyValues,
    #[error("the object contains invalid UTF-8 or an unpaired surrogate")]
    InvalidText,
    #[error("the object contains a NUL character")]
    Nul,
}

impl<'a> Node<'a> {
    pub fn text(text: &'a str) -> Node<'a> {
        Node::Text(text.as_bytes().into())
    }

    pub fn owned(text: String) -> Node<'a> {
        Node::Text(text.into_bytes().into())
    }

    pub fn object(members: impl IntoIterator<Item = (&'a str, Node<'a>)>) -> Node<'a> {
        Node::Object(members.into_iter().map(|(key, value)| (key.as_bytes().into(), value)).collect())
    }

    /// Builds a map as Go writes it: sorted by key, and with the last value of a repeated key.
    pub fn map(mut members: Members<'a>) -> Node<'a> {
        if !members.is_sorted_by(|a, b| a.0 < b.0) {
            members.reverse();
            members.sort_by(|a, b| a.0.cmp(&b.0));
            members.dedup_by(|a, b| a.0 == b.0);
        }
        Node::Object(members)
    }

    /// The value of a key; null if it is absent.
    pub fn get(&self, key: &str) -> &Node<'a> {
        let member = self.members().iter().rfind(|(name, _)| **name == *key.as_bytes());
        member.map_or(&Node::Null, |(_, value)| value)
    }

    pub fn get_mut(&mut self, key: &str) -> Option<&mut Node<'a>> {
        let Node::Object(members) = self else { return None };
        let position = members.iter().rposition(|(name, _)| **name == *key.as_bytes())?;
        Some(&mut members[position].1)
    }

    /// Removes a key and returns its value, unless that is null.
    pub fn take(&mut self, key: &str) -> Option<Node<'a>> {
        let Node::Object(members) = self else { return None };
        let position = members.iter().rposition(|(name, _)| **name == *key.as_bytes())?;
        Some(members.remove(position).1).filter(|value| !matches!(value, Node::Null))
    }

    /// Replaces or appends a member. A value that is not an object becomes one.
    pub fn set(&mut self, key: &'a str, value: Node<'a>) {
        match self.get_mut(key) {
            Some(existing) => *existing = value,
            None => self.insert(usize::MAX, key, value),
        }
    }

    /// Adds a member at a position, or at the end. A value that is not an object becomes one.
    pub fn insert(&mut self, position: usize, key: &'a str, value: Node<'a>) {
        match self {
            Node::Object(members) => members.insert(position.min(members.len()), (key.as_bytes().into(), value)),
            _ => *self = Node::object([(key, value)]),
        }
    }

    pub fn members(&self) -> &[(Text<'a>, Node<'a>)] {
        if let Node::Object(members) = self { members } else { &[] }
    }

    pub fn items(&self) -> &[Node<'a>] {
        if let Node::List(items) = self { items } else { &[] }
    }

    /// The text of a string that is valid UTF-8 without NUL characters.
    pub fn as_str(&self) -> Option<&str> {
        if let Node::Text(text) = self { storable(text) } else { None }
    }

    /// The result of [`Node::as_str`], or else an empty string.
    pub fn str(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    pub fn is_true(&self) -> bool {
        matches!(self, Node::Bool(true))
    }

    /// Converts the tree. A number beyond the range of `f64` becomes null.
    pub fn to_value(&self) -> Option<Value> {
        Some(match self {
            Node::Null => Value::Null,
            Node::Bool(flag) => Value::Bool(*flag),
            Node::Integer(number) => Value::from(*number),
            Node::Number(text) => serde_json::from_slice(text).unwrap_or_default(),
            Node::Text(text) => Value::from(str::from_utf8(text).ok()?),
            Node::Binary(bytes) => Value::from(STANDARD.encode(bytes)),
            Node::List(items) => {
                let mut values = Vec::with_capacity(items.len());
                for item in items {
                    values.push(item.to_value()?);
                }
                Value::Array(values)
            }
            Node::Object(members) => {
                let mut values = Map::new();
                for (key, member) in members {
                    values.insert(str::from_utf8(key).ok()?.to_owned(), member.to_value()?);
                }
                Value::Object(values)
            }
            Node::TooDeep(_) => return None,
        })
    }
}

/// The text, if every database accepts it.
pub fn storable(text: &[u8]) -> Option<&str> {
    str::from_utf8(text).ok().filter(|_| !text.contains(&0))
}
