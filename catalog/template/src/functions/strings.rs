//! Sprig's functions for strings. As in Go, positions count bytes.

use std::collections::BTreeSet;

use gtmpl_ng::{Value, funcs};

use super::builtin::format;
use super::call::{Argument, Map, Table, table};
use crate::budget::{self, Result};

pub const TABLE: Table = table! {
    "trim", 1..=1, |a| a[0].text()?.trim();
    "trimAll" | "trimall", 2..=2, |a| trim_all(a[0].text()?, a[1].text()?);
    "trimPrefix", 2..=2, |a| a[1].text()?.strip_prefix(a[0].text()?).unwrap_or(a[1].text()?);
    "trimSuffix", 2..=2, |a| a[1].text()?.strip_suffix(a[0].text()?).unwrap_or(a[1].text()?);
    "contains", 2..=2, |a| a[1].text()?.contains(a[0].text()?);
    "hasPrefix", 2..=2, |a| a[1].text()?.starts_with(a[0].text()?);
    "hasSuffix", 2..=2, |a| a[1].text()?.ends_with(a[0].text()?);
    "nospace", 1..=1, |a| a[0].text()?.split_whitespace().collect::<String>();
    "repeat", 2..=2, |a| repeat(a[0].count()?, a[1].text()?)?;
    "replace", 3..=3, |a| replace(a[0].text()?, a[1].text()?, a[2].text()?)?;
    "indent", 2..=2, |a| indent(a[0].count()?, a[1].text()?)?;
    "nindent", 2..=2, |a| format!("\n{}", indent(a[0].count()?, a[1].text()?)?);
    "substr", 3..=3, |a| substring(a[0].integer()?, a[1].integer()?, a[2].text()?)?;
    "trunc", 2..=2, |a| truncate(a[0].integer()?, a[1].text()?)?;
    "abbrev", 2..=2, |a| abbreviate(0, a[0].integer()?, a[1].text()?)?;
    "abbrevboth", 3..=3, |a| abbreviate(a[0].integer()?, a[1].integer()?, a[2].text()?)?;
    "plural", 3..=3, |a| a[usize::from(a[2].integer()? != 1)].text()?;
    "cat", 0.., |a| texts(a).join(" ");
    "quote", 0.., |a| texts(a).into_iter().map(quote).collect::<Result<Vec<_>>>()?.join(" ");
    "squote", 0.., |a| Vec::from_iter(texts(a).iter().map(|text| format!("'{text}'"))).join(" ");
    "toString", 1..=1, |a| a[0].to_string();
    "toStrings", 1..=1, |a| texts(a[0].list().unwrap_or(a));
    "join", 2..=2, |a| join(a[0].text()?, &texts(a[1].list().unwrap_or(&a[1..])))?;
    "sortAlpha", 1..=1, |a| sorted(a[0].list().map_or_else(|_| vec![a[0].to_string()], texts));
    "splitList", 2..=2, |a| split(a[0].text()?, -1, a[1].text()?)?;
    "split", 2..=2, |a| numbered(split(a[0].text()?, -1, a[1].text()?)?);
    "splitn", 3..=3, |a| numbered(split(a[0].text()?, a[1].integer()?, a[2].text()?)?);
};

/// The values that are not nil, as text.
fn texts(values: &[Value]) -> Vec<String> {
    values.iter().filter(|value| **value != Value::Nil).map(Value::to_string).collect()
}

fn sorted(mut texts: Vec<String>) -> Vec<String> {
    texts.sort();
    texts
}

fn quote(text: String) -> Result<String> {
    Ok(format(funcs::printf, &["%q".into(), text.into()])?.to_string())
}

fn trim_all<'a>(characters: &str, text: &'a str) -> &'a str {
    let characters = BTreeSet::from_iter(characters.chars());
    text.trim_matches(|c| characters.contains(&c))
}

fn repeat(count: usize, text: &str) -> Result<String> {
    budget::check(text.len().saturating_mul(count))?;
    Ok(text.repeat(count))
}

fn replace(old: &str, new: &str, text: &str) -> Result<String> {
    budget::check(text.matches(old).count().saturating_mul(new.len()))?;
    Ok(text.replace(old, new))
}

fn join(separator: &str, parts: &[String]) -> Result<String> {
    budget::check(separator.len().saturating_mul(parts.len()))?;
    Ok(parts.join(separator))
}

fn indent(width: usize, text: &str) -> Result<String> {
    let padding = repeat(width, " ")?;
    Ok(format!("{padding}{}", replace("\n", &format!("\n{padding}"), text)?))
}

fn substring(start: i64, end: i64, text: &str) -> Result<&str> {
    let end = usize::try_from(end).unwrap_or(usize::MAX);
    let part = match usize::try_from(start) {
        Ok(start) => text.get(start..end.min(text.len())),
        Err(_) => text.get(..end),
    };
    part.ok_or("a position is outside the string or inside a character")
}

fn truncate(length: i64, text: &str) -> Result<&str> {
    if length < 0 { substring((text.len() as i64 + length).max(0), -1, text) } else { substring(0, length, text) }
}

/// Shortens a text to `width` bytes, including the dots that replace its end and the part before `offset`.
fn abbreviate(offset: i64, width: i64, text: &str) -> Result<String> {
    let length = text.len() as i64;
    if length <= width || width < if offset > 0 { 7 } else { 4 } {
        return Ok(text.to_owned());
    }
    let last_start = length - (width - 3);
    Ok(match offset.min(last_start) {
        ..=4 => format!("{}...", substring(0, width - 3, text)?),
        start if start == last_start => format!("...{}", substring(start, -1, text)?),
        start => format!("...{}...", substring(start, start + width - 6, text)?),
    })
}

/// Splits into at most `count` parts, or into all for a negative count. An empty separator splits after each character.
fn split<'a>(separator: &str, count: i64, text: &'a str) -> Result<Vec<&'a str>> {
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    budget::check(text.matches(separator).take(count).count() * budget::NODE_BYTES)?;
    Ok(match separator {
        "" if count > 0 => text.splitn(count.saturating_add(1), "").filter(|part| !part.is_empty()).collect(),
        _ => text.splitn(count, separator).collect(),
    })
}

fn numbered(parts: Vec<&str>) -> Value {
    Value::Map(Map::from_iter(parts.into_iter().enumerate().map(|(index, part)| (format!("_{index}"), part.into()))))
}
