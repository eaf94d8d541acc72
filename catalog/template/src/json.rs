//! Conversions between template values and JSON.

use std::collections::BTreeMap;

use gtmpl_ng::{NumberKind, Value};

use crate::budget::{self, Result};

/// Converts parsed JSON, whose depth the parser has limited.
pub fn import(value: &serde_json::Value) -> Value {
    use serde_json::Value as Json;
    match value {
        Json::Null => Value::Nil,
        Json::Bool(value) => Value::Bool(*value),
        Json::Number(number) => number.as_i64().map_or_else(|| number.as_f64().unwrap_or_default().into(), Value::from),
        Json::String(text) => Value::String(text.clone()),
        Json::Array(items) => Value::Array(items.iter().map(import).collect()),
        Json::Object(map) => Value::Map(map.iter().map(|(key, value)| (key.clone(), import(value))).collect()),
    }
}

/// Parses a text; `None` if it is not JSON.
pub fn parse(text: &str) -> Result<Option<Value>> {
    budget::check(text.matches([',', ':', '[', '{']).count() * budget::NODE_BYTES)?;
    Ok(serde_json::from_str(text).ok().as_ref().map(import))
}

/// Formats a value as Go's `encoding/json` does, but without HTML escapes.
pub fn format(value: &Value, is_pretty: bool) -> Result<String> {
    let mut output = String::new();
    write(value, is_pretty.then_some(0), &mut output)?;
    Ok(output.replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029"))
}

/// Adds the HTML escapes that Go writes by default.
pub fn escape_html(json: String) -> String {
    json.replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026")
}

fn write(value: &Value, level: Option<usize>, output: &mut String) -> Result<()> {
    budget::check(output.len())?;
    let (open, close, entries): (_, _, Vec<_>) = match value {
        Value::Array(items) => ('[', ']', items.iter().map(|item| (None, item)).collect()),
        Value::Map(map) => ('{', '}', BTreeMap::from_iter(map).into_iter().map(|(k, v)| (Some(k), v)).collect()),
        _ => {
            *output += &scalar(value);
            return Ok(());
        }
    };
    let line = |level: Option<usize>| level.map(|level| format!("\n{}", "  ".repeat(level))).unwrap_or_default();
    let inner = level.map(|level| level + 1);
    output.push(open);
    for (index, (key, value)) in entries.iter().enumerate() {
        *output += &line(inner);
        if let Some(key) = key {
            output.extend([quote(key).as_str(), if level.is_some() { ": " } else { ":" }]);
        }
        write(value, inner, output)?;
        *output += &if index + 1 < entries.len() { ",".to_owned() } else { line(level) };
    }
    output.push(close);
    Ok(())
}

fn scalar(value: &Value) -> String {
    match value {
        Value::String(text) => quote(text),
        Value::Bool(value) => value.to_string(),
        Value::Number(number) => match number.kind() {
            NumberKind::Float(float) if (1e-6..1e21).contains(&float.abs()) => float.to_string(),
            _ => number.to_string().replace("e-0", "e-"),
        },
        _ => "null".to_owned(),
    }
}

fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
