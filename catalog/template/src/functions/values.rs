//! Sprig's functions for defaults, encodings and integers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use gtmpl_ng::Value;

use super::call::{Argument, Table, table};
use crate::budget::Result;
use crate::{json, yaml};

pub const TABLE: Table = table! {
    "default", 1.., |a| a.get(1).filter(|value| !value.is_empty()).unwrap_or(&a[0]).clone();
    "empty", 1..=1, |a| a[0].is_empty();
    "coalesce", 0.., |a| a.iter().find(|value| !value.is_empty()).cloned().unwrap_or(Value::Nil);
    "all", 0.., |a| !a.iter().any(Value::is_empty);
    "any", 0.., |a| !a.iter().all(Value::is_empty);
    "ternary", 3..=3, |a| match a[2] {
        Value::Bool(condition) => a[usize::from(!condition)].clone(),
        _ => return Err("expected true or false"),
    };
    "deepEqual", 2..=2, |a| a[0] == a[1];

    "b64enc", 1..=1, |a| STANDARD.encode(a[0].text()?);
    "b64dec", 1..=1, |a| decode(a[0].text()?)?;
    "toJson" | "mustToJson", 1..=1, |a| json::escape_html(json::format(&a[0], false)?);
    "toPrettyJson" | "mustToPrettyJson", 1..=1, |a| json::escape_html(json::format(&a[0], true)?);
    "toRawJson" | "mustToRawJson", 1..=1, |a| json::format(&a[0], false)?;
    "fromJson", 1..=1, |a| json::parse(a[0].text()?)?.unwrap_or(Value::Nil);
    "mustFromJson", 1..=1, |a| json::parse(a[0].text()?)?.ok_or("the string is not JSON")?;
    "toYaml", 1..=1, |a| yaml::format(&a[0])?;

    "atoi", 1..=1, |a| a[0].text()?.parse::<i64>().unwrap_or(0);
    "int" | "int64", 1..=1, |a| to_integer(&a[0]);
    "add", 0.., |a| a.iter().map(to_integer).fold(0, i64::wrapping_add);
    "sub", 2..=2, |a| to_integer(&a[0]).wrapping_sub(to_integer(&a[1]));
};

fn decode(text: &str) -> Result<String> {
    let bytes = STANDARD.decode(text.replace(['\r', '\n'], "")).map_err(|_| "the string is not base64")?;
    String::from_utf8(bytes).map_err(|_| "the decoded data is not UTF-8 text")
}

fn to_integer(value: &Value) -> i64 {
    match value {
        Value::Number(number) => number.as_i64().unwrap_or_else(|| number.as_f64().unwrap_or_default() as i64),
        Value::String(text) => text.parse().unwrap_or(0),
        Value::Bool(value) => i64::from(*value),
        _ => 0,
    }
}
