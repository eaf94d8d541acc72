//! Writes a tree as JSON, and enforces the limits of a stored object.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::node::{DecodeError, MAX_OBJECT_BYTES, MAX_OBJECT_DEPTH, Node};

/// Writes compact JSON. `size_hint` is the expected length.
pub fn to_json(node: &Node<'_>, size_hint: usize) -> Result<String, DecodeError> {
    let mut out = Vec::with_capacity(size_hint.min(MAX_OBJECT_BYTES));
    value(&mut out, node, 1)?;
    if out.len() > MAX_OBJECT_BYTES {
        return Err(DecodeError::TooLarge(out.len()));
    }
    // Release spare capacity, because the batch size limit counts only the length.
    out.shrink_to_fit();
    // One UTF-8 check of the whole output validates every string in it, because ASCII quotes separate the strings.
    String::from_utf8(out).map_err(|_| DecodeError::InvalidText)
}

fn value(out: &mut Vec<u8>, node: &Node<'_>, level: usize) -> Result<(), DecodeError> {
    match node {
        Node::Null => out.extend_from_slice(b"null"),
        Node::Bool(true) => out.extend_from_slice(b"true"),
        Node::Bool(false) => out.extend_from_slice(b"false"),
        Node::Integer(number) => write!(out, "{number}").expect("a Vec accepts every write"),
        Node::Number(text) => out.extend_from_slice(text),
        Node::Text(text) => string(out, text)?,
        Node::Binary(bytes) => {
            out.push(b'"');
            out.extend_from_slice(STANDARD.encode(bytes).as_bytes());
            out.push(b'"');
        }
        Node::TooDeep(levels) => return Err(DecodeError::TooDeep(*levels)),
        Node::List(_) | Node::Object(_) if level > MAX_OBJECT_DEPTH => return Err(DecodeError::TooDeep(level)),
        Node::List(items) => {
            out.push(b'[');
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    out.push(b',');
                }
                value(out, item, level + 1)?;
            }
            out.push(b']');
        }
        Node::Object(members) => {
            out.push(b'{');
            for (index, (key, member)) in members.iter().enumerate() {
                if index > 0 {
                    out.push(b',');
                }
                string(out, key)?;
                out.push(b':');
                value(out, member, level + 1)?;
            }
            out.push(b'}');
        }
    }
    Ok(())
}

fn string(out: &mut Vec<u8>, mut text: &[u8]) -> Result<(), DecodeError> {
    out.push(b'"');
    loop {
        let (plain, rest) = text.split_at(plain_length(text));
        out.extend_from_slice(plain);
        let Some((&byte, rest)) = rest.split_first() else { break };
        match byte {
            0 => return Err(DecodeError::Nul),
            b'"' | b'\\' => out.extend_from_slice(&[b'\\', byte]),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            _ => write!(out, "\\u{byte:04x}").expect("a Vec accepts every write"),
        }
        text = rest;
    }
    out.push(b'"');
    Ok(())
}

/// The number of bytes before the first one that a JSON string must escape.
pub fn plain_length(text: &[u8]) -> usize {
    text.iter().position(|&byte| byte < 0x20 || byte == b'"' || byte == b'\\').unwrap_or(text.len())
}
