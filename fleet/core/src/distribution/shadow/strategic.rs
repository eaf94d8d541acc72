//! Strategic merge patches. The merge keys come from the API server's OpenAPI v3 document.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::Deserialize;
use serde_json::{Map, Value};

const DIRECTIVE: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const DELETE_PREFIX: &str = "$deleteFromPrimitiveList/";
const ORDER_PREFIX: &str = "$setElementOrder/";

/// The parts of an OpenAPI v3 document that patches need.
#[derive(Debug, Deserialize)]
pub struct Document {
    components: Components,
}

/// The reason why a patch cannot be applied.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum PatchError {
    /// The document does not describe the object.
    #[error("the parent has no schema for this kind; use a JSON merge patch")]
    UnknownKind,
    /// A directive has an unknown value or the wrong type.
    #[error("the patch has an invalid {0} directive")]
    Directive(&'static str),
    /// An element of a merged list cannot be identified.
    #[error("a list element in the patch lacks the merge key {0:?}")]
    MissingKey(String),
}

#[derive(Debug, Deserialize)]
struct Components {
    schemas: BTreeMap<String, Schema>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Schema {
    #[serde(rename = "$ref")]
    reference: Option<String>,
    all_of: Vec<Schema>,
    properties: BTreeMap<String, Schema>,
    items: Option<Box<Schema>>,
    #[serde(rename = "x-kubernetes-patch-strategy")]
    strategy: String,
    #[serde(rename = "x-kubernetes-patch-merge-key")]
    merge_key: Option<String>,
    #[serde(rename = "x-kubernetes-group-version-kind")]
    kinds: Vec<Value>,
}

type Result<T> = std::result::Result<T, PatchError>;

impl Document {
    /// Patches an object of this document's group and version.
    pub fn patch(&self, object: Value, patch: &Value) -> Result<Value> {
        let describes = |schema: &&Schema| schema.kinds.iter().any(|kind| kind["kind"] == object["kind"]);
        let schema = self.components.schemas.values().find(describes).ok_or(PatchError::UnknownKind)?;
        self.merge(object, patch, Some(schema))
    }

    /// Applies a patch to a value. Returns null if the patch deletes the value.
    fn merge(&self, old: Value, patch: &Value, schema: Option<&Schema>) -> Result<Value> {
        let with_strategy = |name| schema.filter(|schema| schema.strategy.contains(name));
        match (old, patch, with_strategy("merge")) {
            (Value::Object(old), Value::Object(patch), _) if with_strategy("replace").is_none() => {
                self.merge_map(old, patch, schema)
            }
            (_, Value::Object(patch), _) => self.merge_map(Map::new(), patch, schema),
            (Value::Array(old), Value::Array(patch), Some(schema)) => self.merge_list(old, patch, schema),
            (_, Value::Array(patch), Some(schema)) => self.merge_list(Vec::new(), patch, schema),
            (_, Value::Array(patch), None) => Ok(patch.iter().filter(|item| !is_directive(item)).cloned().collect()),
            _ => Ok(patch.clone()),
        }
    }

    fn merge_map(
        &self,
        mut map: Map<String, Value>,
        patch: &Map<String, Value>,
        schema: Option<&Schema>,
    ) -> Result<Value> {
        match patch.get(DIRECTIVE).map(Value::as_str) {
            None => {}
            Some(Some("replace")) => map.clear(),
            Some(Some("delete")) => return Ok(Value::Null),
            Some(_) => return Err(PatchError::Directive(DIRECTIVE)),
        }
        if let Some(keys) = patch.get(RETAIN_KEYS) {
            let keys: HashSet<_> = list(keys, RETAIN_KEYS)?.iter().filter_map(Value::as_str).collect();
            map.retain(|key, _| keys.contains(key.as_str()));
        }
        let property = |name: &str| self.resolve(schema?)?.properties.get(name);
        let mut orders = Vec::new();
        for (name, value) in patch {
            if let Some(name) = name.strip_prefix(ORDER_PREFIX) {
                let original_positions = map.get(name).and_then(|old| Some(property(name)?.positions(old.as_array()?)));
                orders.push((name, list(value, ORDER_PREFIX)?, original_positions.unwrap_or_default()));
            }
        }
        for (name, value) in patch.iter().filter(|(name, _)| !name.starts_with(ORDER_PREFIX)) {
            if let Some(name) = name.strip_prefix(DELETE_PREFIX) {
                let deleted: HashSet<_> = list(value, DELETE_PREFIX)?.iter().collect();
                if let Some(Value::Array(items)) = map.get_mut(name) {
                    items.retain(|item| !deleted.contains(item));
                }
            } else if name != DIRECTIVE && name != RETAIN_KEYS {
                let merged = self.merge(map.remove(name).unwrap_or_default(), value, property(name))?;
                map.extend((!merged.is_null()).then(|| (name.clone(), merged)));
            }
        }
        for (name, order, original_positions) in orders {
            if let (Some(Value::Array(items)), Some(schema)) = (map.get_mut(name), property(name)) {
                reorder(items, order, &original_positions, schema);
            }
        }
        Ok(map.into())
    }

    fn merge_list(&self, mut items: Vec<Value>, patch: &[Value], schema: &Schema) -> Result<Value> {
        let identify = |item| match (schema.identity(item), &schema.merge_key) {
            (Value::Null, Some(key)) => Err(PatchError::MissingKey(key.clone())),
            (identity, _) => Ok(identity),
        };
        let mut deleted = HashSet::new();
        for item in patch.iter().filter(|item| is_directive(item)) {
            match item[DIRECTIVE].as_str() {
                Some("replace") => items.clear(),
                Some("delete") => deleted.extend([identify(item)?]),
                _ => return Err(PatchError::Directive(DIRECTIVE)),
            }
        }
        items.retain(|item| !deleted.contains(schema.identity(item)));
        let positions = schema.positions(&items);
        let mut merged = Vec::new();
        let element = schema.items.as_deref();
        for item in patch.iter().filter(|item| !is_directive(item)) {
            match positions.get(identify(item)?) {
                Some(&index) => items[index] = self.merge(items[index].take(), item, element)?,
                None => merged.push(self.merge(Value::Null, item, element)?),
            }
        }
        merged.append(&mut items);
        reorder(&mut merged, patch, &positions, schema);
        Ok(merged.into())
    }

    fn resolve<'a>(&'a self, schema: &'a Schema) -> Option<&'a Schema> {
        match &schema.all_of.first().unwrap_or(schema).reference {
            Some(reference) => self.components.schemas.get(reference.rsplit('/').next()?),
            None => Some(schema),
        }
    }
}

impl Schema {
    fn identity<'a>(&self, item: &'a Value) -> &'a Value {
        self.merge_key.as_ref().map_or(item, |key| &item[key])
    }

    /// Maps each merge key value to the index of its first occurrence.
    fn positions(&self, items: &[Value]) -> HashMap<Value, usize> {
        items.iter().enumerate().rev().map(|(index, item)| (self.identity(item).clone(), index)).collect()
    }
}

/// Sorts the elements that `order` lists. Each unlisted element goes before the first listed one that followed it in
/// `original_positions`.
fn reorder(items: &mut Vec<Value>, order: &[Value], original_positions: &HashMap<Value, usize>, schema: &Schema) {
    let ranks = schema.positions(order);
    let rank = |item: &Value| ranks.get(schema.identity(item)).copied();
    let position = |item: &Value| original_positions.get(schema.identity(item)).copied();
    let (mut listed, others): (Vec<_>, Vec<_>) = items.drain(..).partition(|item| rank(item).is_some());
    listed.sort_by_cached_key(rank);
    let mut others = others.into_iter().peekable();
    for item in listed {
        items.extend(std::iter::from_fn(|| others.next_if(|other| position(other) < position(&item))));
        items.push(item);
    }
    items.extend(others);
}

fn is_directive(item: &Value) -> bool {
    item.get(DIRECTIVE).is_some()
}

fn list<'a>(value: &'a Value, directive: &'static str) -> Result<&'a Vec<Value>> {
    value.as_array().ok_or(PatchError::Directive(directive))
}
