//! Removes values from the error messages of Helm and of API servers, which often quote their input.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;

use super::field_paths::{self, is_separator};

/// The size limit of a message in a status or an event.
pub const MAX_MESSAGE_BYTES: usize = 1000;

/// Values shorter than this are redacted only as whole words, because they occur inside other words by chance.
const MIN_INFIX_BYTES: usize = 5;
/// Words of at least this length are redacted if they are substrings of a value, because parsers truncate quoted input.
const MIN_FRAGMENT_BYTES: usize = 7;

/// Hides each word that occurs in a string or a number of `values`, also in another case or in base64.
/// The names in a field path stay.
pub fn redact(message: &str, values: &Value) -> String {
    let message = &message[..message.floor_char_boundary(4 * MAX_MESSAGE_BYTES)];
    let message = message.lines().map(without_rejected_value).collect::<Vec<_>>().join(" ");
    let mut text = String::new();
    collect(values, &mut text);
    let text = text.to_ascii_lowercase();
    let lower = message.to_ascii_lowercase();
    let value_words: BTreeSet<&str> = text.split(is_separator).filter(|word| lower.contains(word)).collect();
    let is_value = |word: &str| {
        value_words.contains(word)
            || value_words.iter().any(|part| part.len() >= MIN_INFIX_BYTES && word.contains(part))
            || word.len() >= MIN_FRAGMENT_BYTES && text.contains(word)
    };
    let fields = field_paths::find(&message, values, |path| text.contains(&path.to_ascii_lowercase()));
    // Adjacent hidden words become a single `***`, because the punctuation between them may be a part of the value.
    let mut result = String::new();
    let mut hidden_until = None;
    let mut offset = 0;
    for piece in message.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        let is_field = fields.contains(&offset);
        offset += piece.len();
        if word.is_empty() {
            result.push_str(piece);
        } else if !is_field && is_value(&word.to_ascii_lowercase()) {
            match hidden_until {
                Some(end) => result.truncate(end),
                None => result.push_str("***"),
            }
            hidden_until = Some(result.len());
            result.push_str(&piece[word.len()..]);
        } else {
            hidden_until = None;
            result.push_str(piece);
        }
    }
    result
}

/// Escapes control characters, and cuts the message at [`MAX_MESSAGE_BYTES`].
pub fn printable(message: &str) -> String {
    let message = common_text::escape(message.trim());
    message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned()
}

/// Redacts the value quoted in a Kubernetes validation error. A chart may have computed it or read it from the cluster.
fn without_rejected_value(line: &str) -> String {
    let Some((before, after)) = line.split_once(" value: ").filter(|(before, _)| !before.ends_with("Required")) else {
        return line.to_owned();
    };
    let end = after.rfind(['"', '}']).unwrap_or_default();
    format!("{before} value: ***{}", after[end..].find(": ").map_or("", |reason| &after[end + reason..]))
}

fn collect(value: &Value, text: &mut String) {
    let scalar = match value {
        Value::Array(items) => return items.iter().for_each(|item| collect(item, text)),
        Value::Object(fields) => return fields.values().for_each(|field| collect(field, text)),
        Value::Null | Value::Bool(_) => return,
        Value::Number(number) => &number.to_string(),
        Value::String(string) => string,
    };
    let decoded = BASE64_STANDARD.decode(scalar).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    text.extend([scalar, " ", &BASE64_STANDARD.encode(scalar), " ", &decoded.unwrap_or_default(), " "]);
}
