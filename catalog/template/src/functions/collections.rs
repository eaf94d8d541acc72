//! Sprig's functions for lists and dictionaries.

use std::collections::BTreeMap;

use gtmpl_ng::Value;

use super::call::{Argument, Map, Table, table};
use crate::budget::{self, Result};

pub const TABLE: Table = table! {
    "list" | "tuple", 0.., |a| a.to_vec();
    "first" | "mustFirst", 1..=1, |a| a[0].list()?.first().cloned().unwrap_or(Value::Nil);
    "last" | "mustLast", 1..=1, |a| a[0].list()?.last().cloned().unwrap_or(Value::Nil);
    "rest" | "mustRest", 1..=1, |a| a[0].list()?.get(1..).unwrap_or_default().to_vec();
    "initial" | "mustInitial", 1..=1, |a| a[0].list()?.split_last().map_or(Vec::new(), |(_, rest)| rest.to_vec());
    "append" | "mustAppend" | "push" | "mustPush", 2..=2, |a| [a[0].list()?, &a[1..]].concat();
    "prepend" | "mustPrepend", 2..=2, |a| [&a[1..], a[0].list()?].concat();
    "concat", 0.., |a| a.iter().map(Value::list).collect::<Result<Vec<_>>>()?.concat();
    "reverse" | "mustReverse", 1..=1, |a| Vec::from_iter(a[0].list()?.iter().rev().cloned());
    "compact" | "mustCompact", 1..=1, |a| filter(&a[0], |item, _| !item.is_empty())?;
    "uniq" | "mustUniq", 1..=1, |a| filter(&a[0], |item, kept| !kept.contains(item))?;
    "without" | "mustWithout", 1.., |a| filter(&a[0], |item, _| !a[1..].contains(item))?;
    "has" | "mustHas", 2..=2, |a| a[1] != Value::Nil && a[1].list()?.contains(&a[0]);
    "slice" | "mustSlice", 1..=3, |a| slice(a[0].list()?, &a[1..])?;
    "chunk" | "mustChunk", 2..=2, |a| chunk(a[0].count()?, a[1].list()?)?;
    "until", 1..=1, |a| sequence(0, a[0].integer()?, a[0].integer()?.signum())?;
    "untilStep", 3..=3, |a| sequence(a[0].integer()?, a[1].integer()?, a[2].integer()?)?;

    "dict", 0.., |a| Value::Map(a.chunks(2).map(|pair| (pair[0].to_string(), or_blank(pair.get(1)))).collect());
    "get", 2..=2, |a| or_blank(a[0].map()?.get(a[1].text()?));
    "hasKey", 2..=2, |a| a[0].map()?.contains_key(a[1].text()?);
    "set", 3..=3, |a| set(&a[0], a[1].text()?, &a[2])?;
    "unset", 2..=2, |a| partition(a[0].map()?, &a[1..])?.1;
    "pick", 1.., |a| partition(a[0].map()?, &a[1..])?.0;
    "omit", 1.., |a| partition(a[0].map()?, &a[1..])?.1;
    "keys", 0.., |a| Vec::from_iter(entries(a)?.map(|(key, _)| key.clone()));
    "values", 1..=1, |a| Vec::from_iter(entries(a)?.map(|(_, value)| value.clone()));
    "pluck", 1.., |a| pluck(a[0].text()?, &a[1..])?;
    "dig", 3.., |a| dig(&a[..a.len() - 2], &a[a.len() - 1])?.unwrap_or(&a[a.len() - 2]).clone();
    "merge" | "mustMerge", 1.., |a| merge_all(a, false)?;
    "mergeOverwrite" | "mustMergeOverwrite", 1.., |a| merge_all(a, true)?;
    "deepCopy" | "mustDeepCopy", 1..=1, |a| Some(a[0].clone()).filter(|copy| *copy != Value::Nil).ok_or(MISSING)?;
};

const MISSING: &str = "the value is missing";

fn or_blank(value: Option<&Value>) -> Value {
    value.cloned().unwrap_or_else(|| "".into())
}

/// Keeps the items that `keeps` accepts, given those kept so far.
fn filter(list: &Value, keeps: impl Fn(&Value, &[Value]) -> bool) -> Result<Vec<Value>> {
    let mut kept = Vec::new();
    for item in list.list()? {
        // Check the deadline for each item, because the comparisons take quadratic time.
        budget::check(0)?;
        if keeps(item, &kept) {
            kept.push(item.clone());
        }
    }
    Ok(kept)
}

fn slice(items: &[Value], bounds: &[Value]) -> Result<Value> {
    if items.is_empty() {
        return Ok(Value::Nil);
    }
    let bound = |index: usize, default| bounds.get(index).map_or(Ok(default), Value::count);
    Ok(items.get(bound(0, 0)?..bound(1, items.len())?).ok_or("an index is outside the list")?.to_vec().into())
}

fn chunk(size: usize, items: &[Value]) -> Result<Vec<Value>> {
    match size {
        0 => Err("the size must be positive"),
        _ => Ok(items.chunks(size).map(|chunk| chunk.to_vec().into()).collect()),
    }
}

fn sequence(start: i64, end: i64, step: i64) -> Result<Vec<i64>> {
    if step == 0 || (end > start) != (step > 0) {
        return Ok(Vec::new());
    }
    let count = start.abs_diff(end).div_ceil(step.unsigned_abs()) as usize;
    budget::check(count.saturating_mul(budget::NODE_BYTES))?;
    Ok(std::iter::successors(Some(start), |number| number.checked_add(step)).take(count).collect())
}

fn set(map: &Value, key: &str, value: &Value) -> Result<Value> {
    let Value::Map(mut map) = map.clone() else { return Err("expected a dictionary") };
    map.insert(key.to_owned(), value.clone());
    Ok(Value::Map(map))
}

/// Returns the entries with these keys, and the others.
fn partition(map: &Map, keys: &[Value]) -> Result<(Value, Value)> {
    let mut named = Map::new();
    let mut others = map.clone();
    for key in keys {
        named.extend(others.remove_entry(key.text()?));
    }
    Ok((Value::Map(named), Value::Map(others)))
}

/// The entries of each dictionary, sorted by key. Go's order is random.
fn entries(maps: &[Value]) -> Result<impl Iterator<Item = (&String, &Value)>> {
    Ok(maps.iter().map(Value::map).collect::<Result<Vec<_>>>()?.into_iter().flat_map(BTreeMap::from_iter))
}

fn pluck(wanted: &str, maps: &[Value]) -> Result<Vec<Value>> {
    Ok(entries(maps)?.filter(|(key, _)| *key == wanted).map(|(_, value)| value.clone()).collect())
}

fn dig<'a>(keys: &[Value], mut value: &'a Value) -> Result<Option<&'a Value>> {
    for key in keys {
        let Value::Map(map) = value else { return Err("expected a dictionary") };
        let Some(inner) = map.get(key.text()?) else { return Ok(None) };
        value = inner;
    }
    Ok(Some(value))
}

fn merge_all(maps: &[Value], overwrites: bool) -> Result<Value> {
    let mut merged = Map::new();
    for (index, map) in maps.iter().enumerate() {
        merge(&mut merged, map.map()?, overwrites || index == 0);
    }
    Ok(Value::Map(merged))
}

fn merge(target: &mut Map, source: &Map, overwrites: bool) {
    for (key, new) in source {
        match (target.get_mut(key), new) {
            (Some(Value::Map(old)), Value::Map(new)) => merge(old, new, overwrites),
            (_, Value::Nil) if !overwrites => {}
            (Some(old), _) if !overwrites && !old.is_empty() => {}
            _ => drop(target.insert(key.clone(), new.clone())),
        }
    }
}
