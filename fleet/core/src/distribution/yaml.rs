//! Reads YAML with the types that Helm and kubectl give to it. Their parser follows neither YAML 1.1 nor 1.2 exactly.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value, json};
use serde_saphyr::granit_parser::{self, Event, Parser, ScalarStyle, StrInput, Tag};

use super::names::MAX_DESCRIPTION_BYTES;

/// The deepest nesting of a document.
pub const MAX_DEPTH: usize = 64;
/// An `f64` represents every integer up to this magnitude exactly.
const MAX_EXACT_INTEGER: f64 = (1_u64 << 53) as f64;

/// The rules for converting YAML keys and scalars.
#[derive(Clone, Copy, PartialEq)]
pub enum Dialect {
    /// Values of a chart. Keys have types too, so `on` is the key `true`, as in the chart's own values.
    Helm,
    /// A patch or an embedded configuration file. Keys remain strings, as do digit strings such as `08540`.
    Patch,
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    dialect: Dialect,
    /// Each anchor's value and size.
    anchors: BTreeMap<usize, (Value, usize)>,
    /// The remaining size budget for the parsed values and anchors.
    remaining_bytes: usize,
    line: usize,
}

/// Returns the documents that are not empty, or the line of an error.
pub fn parse(text: &str, dialect: Dialect) -> Result<Vec<Value>, usize> {
    let parser = Parser::new_from_str_with_options(text, granit_parser::options! { emit_comments: false });
    let mut reader =
        Reader { parser, dialect, anchors: BTreeMap::new(), remaining_bytes: MAX_DESCRIPTION_BYTES, line: 1 };
    reader.documents().ok_or(reader.line)
}

/// The levels of nesting.
pub fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

impl<'a> Reader<'a> {
    fn documents(&mut self) -> Option<Vec<Value>> {
        let mut documents = Vec::new();
        loop {
            match self.event()? {
                Event::StreamEnd { .. } => return Some(documents),
                event if event.is_node() => documents.extend(Some(self.node(event, 0)?).filter(|it| !it.is_null())),
                _ => {}
            }
        }
    }

    fn event(&mut self) -> Option<Event<'a>> {
        let (event, span) = self.parser.next_event()?.map_err(|error| self.line = error.marker().line()).ok()?;
        self.line = span.start.line();
        Some(event)
    }

    fn node(&mut self, event: Event<'a>, level: usize) -> Option<Value> {
        let before = self.remaining_bytes;
        self.remaining_bytes = before.checked_sub(1 + event.scalar().map_or(0, |(text, _)| text.len()))?;
        let (value, anchor) = match event {
            Event::Alias { anchor_id, .. } => {
                let (value, size) = self.anchors.get(&anchor_id)?;
                self.remaining_bytes = self.remaining_bytes.checked_sub(*size)?;
                return (level + depth(value) <= MAX_DEPTH).then(|| value.clone());
            }
            Event::Scalar { value, style, anchor_id, tag, .. } => {
                (scalar(&value, style, tag.as_deref(), self.dialect)?, anchor_id)
            }
            Event::SequenceStart { anchor_id, .. } if level < MAX_DEPTH => (self.sequence(level + 1)?, anchor_id),
            Event::MappingStart { anchor_id, .. } if level < MAX_DEPTH => (self.mapping(level + 1)?, anchor_id),
            _ => return None,
        };
        if anchor != 0 {
            let size = before - self.remaining_bytes;
            self.remaining_bytes = self.remaining_bytes.checked_sub(size)?;
            self.anchors.insert(anchor, (value.clone(), size));
        }
        Some(value)
    }

    fn sequence(&mut self, level: usize) -> Option<Value> {
        let mut items = Vec::new();
        loop {
            match self.event()? {
                Event::SequenceEnd { .. } => return Some(Value::Array(items)),
                event => items.push(self.node(event, level)?),
            }
        }
    }

    /// Parses a mapping. The last duplicate key wins; in the Helm dialect, this includes keys merged with `<<`.
    fn mapping(&mut self, level: usize) -> Option<Value> {
        let mut fields = Map::new();
        loop {
            let event = self.event()?;
            let is_merge = matches!(event.scalar(), Some(("<<", ScalarStyle::Plain { .. })));
            let verbatim = event.scalar().filter(|_| self.dialect == Dialect::Patch).map(|(text, _)| text.to_owned());
            let key = match (event, verbatim) {
                (Event::MappingEnd { .. }, _) => return Some(Value::Object(fields)),
                (event, Some(text)) => self.node(event, level).map(|_| text)?,
                (event, None) => match self.node(event, level)? {
                    Value::String(text) => text,
                    key @ (Value::Bool(_) | Value::Number(_)) => key.to_string(),
                    _ => return None,
                },
            };
            let event = self.event()?;
            match self.node(event, level)? {
                value if is_merge => self.merge(&mut fields, value)?,
                value => _ = fields.insert(key, value),
            }
        }
    }

    fn merge(&self, fields: &mut Map<String, Value>, value: Value) -> Option<()> {
        let mut merged = Map::new();
        let sources = if let Value::Array(items) = value { items } else { vec![value] };
        for source in sources.into_iter().rev() {
            let Value::Object(source) = source else { return None };
            merged.extend(source);
        }
        merged.retain(|key, _| self.dialect == Dialect::Helm || !fields.contains_key(key));
        fields.extend(merged);
        Some(())
    }
}

fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>, dialect: Dialect) -> Option<Value> {
    match tag.and_then(|tag| tag.suffix_in_namespace("tag:yaml.org,2002:")).as_deref() {
        None if tag.is_none() && matches!(style, ScalarStyle::Plain { .. }) => resolve(text, dialect),
        Some("bool" | "float" | "int" | "null") => resolve(text, dialect).filter(|value| !value.is_string()),
        Some("binary") => {
            let bytes = BASE64_STANDARD.decode(String::from_iter(text.split_whitespace())).ok()?;
            Some(json!(String::from_utf8_lossy(&bytes)))
        }
        _ => Some(json!(text)),
    }
}

/// The value of a scalar without quotes. `None` if JSON cannot express it.
fn resolve(text: &str, dialect: Dialect) -> Option<Value> {
    Some(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => json!(true),
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => json!(false),
        ".nan" | ".NaN" | ".NAN" => return None,
        _ if matches!(text.strip_prefix(['+', '-']).unwrap_or(text), ".inf" | ".Inf" | ".INF") => return None,
        _ => number(text, dialect).unwrap_or_else(|| json!(text)),
    })
}

/// Parses a number. Returns `None` for other text and on overflow, as for the commit hash `12e4567`.
fn number(text: &str, dialect: Dialect) -> Option<Value> {
    let is_digit = |c: char| c.is_ascii_digit();
    let is_candidate = match text.chars().next()? {
        '.' => text
            .match_indices('_')
            .all(|(at, _)| text[..at].ends_with(is_digit) && text[at + 1..].starts_with(is_digit)),
        first => is_digit(first) || first == '+' || first == '-',
    };
    let text = is_candidate.then(|| text.replace('_', "").to_ascii_lowercase())?;
    integer(&text).or_else(|| {
        let float = text.parse::<f64>().ok().filter(|float| float.is_finite())?;
        match dialect {
            Dialect::Helm if float.fract() == 0.0 && float.abs() < MAX_EXACT_INTEGER => Some(json!(float as i64)),
            Dialect::Patch if !text.contains(['.', 'e']) => None,
            _ => Some(json!(float)),
        }
    })
}

fn integer(text: &str) -> Option<Value> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8)];
    let prefixed = prefixes.into_iter().find_map(|(prefix, radix)| Some((unsigned.strip_prefix(prefix)?, radix)));
    let (digits, radix) = prefixed.filter(|_| unsigned != "0").unwrap_or((unsigned, 10));
    let size = u64::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'))?;
    if text.starts_with('-') { 0_i64.checked_sub_unsigned(size).map(Value::from) } else { Some(json!(size)) }
}
