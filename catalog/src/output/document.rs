//! Incrementally serializes a JSON or YAML object with an `items` list of any length.

use anyhow::Result;
use common_text::escape_json;
use serde::Serialize;

use super::text::yaml;

/// An incremental JSON or YAML writer. Fields can precede or follow the items, but must not interrupt them.
#[derive(Debug)]
pub struct Document {
    is_json: bool,
    is_empty: bool,
    items: Items,
}

#[derive(Debug, PartialEq, Eq)]
enum Items {
    NotStarted,
    Open,
    Closed,
}

impl Document {
    pub fn json() -> Document {
        Document { is_json: true, is_empty: true, items: Items::NotStarted }
    }

    pub fn yaml() -> Document {
        Document { is_json: false, ..Document::json() }
    }

    /// The text of a value as a document of its own.
    pub fn render_standalone(&self, value: &impl Serialize) -> Result<String> {
        if self.is_json { Ok(json(value)? + "\n") } else { yaml(value) }
    }

    pub fn fields(&mut self, fields: &impl Serialize) -> Result<String> {
        let mut text = self.close_items();
        if self.is_json {
            let object = json(fields)?;
            text += self.separator();
            text += object.strip_prefix("{\n").and_then(|rest| rest.strip_suffix("\n}")).unwrap_or_default();
        } else {
            text += &yaml(fields)?;
        }
        Ok(text)
    }

    pub fn item(&mut self, item: &impl Serialize) -> Result<String> {
        let is_first = std::mem::replace(&mut self.items, Items::Open) == Items::NotStarted;
        if !self.is_json {
            return Ok(format!("{}{}", if is_first { "items:\n" } else { "" }, yaml(&[item].as_slice())?));
        }
        let before = if is_first { format!("{}  \"items\": [", self.separator()) } else { ",".to_owned() };
        Ok(format!("{before}\n    {}", json(item)?.replace('\n', "\n    ")))
    }

    pub fn end(&mut self) -> String {
        match (self.is_json, self.items == Items::NotStarted) {
            (true, true) => format!("{}  \"items\": []\n}}\n", self.separator()),
            (true, false) => self.close_items() + "\n}\n",
            (false, true) => "items: []\n".to_owned(),
            (false, false) => String::new(),
        }
    }

    fn separator(&mut self) -> &'static str {
        if std::mem::take(&mut self.is_empty) { "{\n" } else { ",\n" }
    }

    fn close_items(&mut self) -> String {
        if self.items != Items::Open {
            return String::new();
        }
        self.items = Items::Closed;
        if self.is_json { "\n  ]" } else { "" }.to_owned()
    }
}

/// Indented JSON. It also escapes the control characters that JSON allows in strings.
fn json(value: &impl Serialize) -> Result<String> {
    Ok(escape_json(&serde_json::to_string_pretty(value)?))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn json_and_yaml_output_round_trips_and_escapes_control_characters() {
        let texts = ["a\n b\n\n", "\u{1b}[2J", "\u{9b}\u{7f}", "x\n\u{1b}\r\n", "a\tb", "yes", "010", "1e3", "", "- #"];
        let needs_escaping = json!({"texts": texts, "\u{1b}": {}, "z": "last\n\n"});
        for items in [vec![], vec![needs_escaping.clone()], vec![needs_escaping, json!({"b": [1]})]] {
            for mut document in [Document::json(), Document::yaml()] {
                let mut text = document.fields(&json!({"first": 1})).unwrap();
                text.extend(items.iter().map(|item| document.item(item).unwrap()));
                text += &(document.fields(&json!({"last": [2]})).unwrap() + &document.end());
                let parsed: Value = if document.is_json {
                    serde_json::from_str(&text).unwrap()
                } else {
                    serde_saphyr::from_str(&text).unwrap()
                };
                assert_eq!(parsed, json!({"first": 1, "items": items, "last": [2]}), "{text}");
                assert!(!text.contains(|c: char| c.is_control() && c != '\n'), "{text:?}");
            }
        }
    }
}
