//! Reads JSON into a tree.
//!
//! `serde_json` does not fit: it stops at 128 levels, rounds large numbers, and rejects the whole document for one invalid
//! string, while a flagged row still needs its metadata.

use std::collections::HashSet;

use crate::node::{DecodeError, MAX_JSON_VALUES, MAX_OBJECT_DEPTH, Members, Node, Text};
use crate::write::plain_length;

/// Parses a complete JSON document. `level` is its nesting depth in the enclosing object.
pub fn parse(text: &[u8], level: usize) -> Result<Node<'_>, DecodeError> {
    let mut parser = Parser { rest: text, values: 0 };
    let node = parser.value(level);
    if parser.values > MAX_JSON_VALUES {
        return Err(DecodeError::TooManyValues);
    }
    parser.skip_space();
    node.filter(|_| parser.rest.is_empty()).ok_or(DecodeError::Malformed("JSON"))
}

struct Parser<'a> {
    rest: &'a [u8],
    values: usize,
}

impl<'a> Parser<'a> {
    fn value(&mut self, level: usize) -> Option<Node<'a>> {
        self.values += 1;
        (self.values <= MAX_JSON_VALUES).then_some(())?;
        self.skip_space();
        match self.rest.first()? {
            b'{' | b'[' if level > MAX_OBJECT_DEPTH => self.skip(level),
            b'{' => self.object(level),
            b'[' => self.list(level),
            b'"' => self.string().map(Node::Text),
            b't' => self.consume_literal(b"true").then_some(Node::Bool(true)),
            b'f' => self.consume_literal(b"false").then_some(Node::Bool(false)),
            b'n' => self.consume_literal(b"null").then_some(Node::Null),
            _ => self.number(),
        }
    }

    fn object(&mut self, level: usize) -> Option<Node<'a>> {
        self.token(b'{');
        let mut members = Vec::new();
        while !self.token(b'}') {
            (members.is_empty() || self.token(b',')).then_some(())?;
            let key = self.string()?;
            self.token(b':').then_some(())?;
            members.push((key, self.value(level + 1)?));
        }
        // Keep only the last value of a repeated key, because databases interpret repeated keys differently, and
        // pruning would remove only one occurrence.
        Some(if has_repeated_key(&members) { Node::map(members) } else { Node::Object(members) })
    }

    fn list(&mut self, level: usize) -> Option<Node<'a>> {
        self.token(b'[');
        let mut items = Vec::new();
        while !self.token(b']') {
            (items.is_empty() || self.token(b',')).then_some(())?;
            items.push(self.value(level + 1)?);
        }
        Some(Node::List(items))
    }

    /// Steps over a list or an object without recursion.
    fn skip(&mut self, level: usize) -> Option<Node<'a>> {
        let mut open = 0;
        let mut deepest = 0;
        loop {
            match self.rest.first()? {
                b'"' => {
                    self.string()?;
                    continue;
                }
                b'{' | b'[' => open += 1,
                b'}' | b']' => open -= 1,
                _ => {}
            }
            self.rest = &self.rest[1..];
            deepest = deepest.max(open);
            if open == 0 {
                return Some(Node::TooDeep(level - 1 + deepest));
            }
        }
    }

    fn number(&mut self) -> Option<Node<'a>> {
        let start = self.rest;
        self.consume_literal(b"-");
        if !self.consume_literal(b"0") {
            self.digits()?;
        }
        if self.consume_literal(b".") {
            self.digits()?;
        }
        if self.consume_literal(b"e") || self.consume_literal(b"E") {
            let _sign = self.consume_literal(b"+") || self.consume_literal(b"-");
            self.digits()?;
        }
        Some(Node::Number(start[..start.len() - self.rest.len()].into()))
    }

    fn digits(&mut self) -> Option<()> {
        let count = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.rest = &self.rest[count..];
        (count > 0).then_some(())
    }

    fn string(&mut self) -> Option<Text<'a>> {
        self.token(b'"').then_some(())?;
        let mut text = Text::Borrowed(self.take(plain_length(self.rest))?);
        loop {
            match self.take(1)? {
                b"\"" => return Some(text),
                b"\\" => self.escape(text.to_mut())?,
                _ => return None,
            }
            text.to_mut().extend_from_slice(self.take(plain_length(self.rest))?);
        }
    }

    fn escape(&mut self, text: &mut Vec<u8>) -> Option<()> {
        let byte = match self.take(1)?[0] {
            byte @ (b'"' | b'\\' | b'/') => byte,
            b'b' => 8,
            b'f' => 12,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'u' => {
                let first = self.code_unit()?;
                let second = if (0xd800..0xdc00).contains(&first) && self.consume_literal(b"\\u") {
                    Some(self.code_unit()?)
                } else {
                    None
                };
                match char::decode_utf16([first].into_iter().chain(second)).next()? {
                    Ok(character) => text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
                    // Mark an unpaired surrogate with a byte that is invalid in UTF-8, so that the writer rejects the
                    // string.
                    Err(_) => text.push(0xff),
                }
                return Some(());
            }
            _ => return None,
        };
        text.push(byte);
        Some(())
    }

    fn code_unit(&mut self) -> Option<u16> {
        self.take(4)?.iter().try_fold(0, |unit, &digit| Some(unit << 4 | char::from(digit).to_digit(16)? as u16))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..length)
    }

    fn skip_space(&mut self) {
        while let [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] = self.rest {
            self.rest = rest;
        }
    }

    /// Consumes white space, and then this byte if it is next.
    fn token(&mut self, byte: u8) -> bool {
        self.skip_space();
        self.consume_literal(&[byte])
    }

    /// Consumes these bytes if they are next.
    fn consume_literal(&mut self, word: &[u8]) -> bool {
        self.rest.strip_prefix(word).map(|rest| self.rest = rest).is_some()
    }
}

fn has_repeated_key(members: &Members<'_>) -> bool {
    if members.len() <= 16 {
        return (1..members.len()).any(|end| members[..end].iter().any(|(key, _)| *key == members[end].0));
    }
    !members.is_sorted_by(|a, b| a.0 < b.0)
        && members.iter().map(|(key, _)| key).collect::<HashSet<_>>().len() < members.len()
}
