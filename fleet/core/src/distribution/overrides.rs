//! Applies one override to a document. Errors never quote a value, because it can be a Secret.

use json_patch::{PatchErrorKind, PatchOperation};
use serde_json::Value;

use super::model::{FieldFormat, Override, OverrideType};
use super::names::MAX_DESCRIPTION_BYTES;

/// The deepest nesting that an override may produce.
const MAX_DEPTH: usize = 64;

/// The reason that an override was not applied.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum OverrideError {
    /// The document is unchanged, and rendering continues.
    #[error("the path {0:?} does not exist")]
    MissingPath(String),
    #[error("{0} is not one YAML or JSON document of at most 1 MiB and {MAX_DEPTH} levels (line {1})")]
    Syntax(&'static str, u64),
    #[error("the value must be a map")]
    NotAMap,
    #[error("the value must be a list of JSON patch operations")]
    NotAPatch,
    #[error("operation {0} failed: {1}")]
    Operation(usize, String),
    #[error("fieldPath must point to a string, as in /data/config.yaml")]
    FieldPath,
    #[error("fieldFormat must be JSON or YAML")]
    FieldFormat,
    #[error("the type must be Helm, JSONPatch, MergePatch, FieldJSONPatch or FieldMergePatch")]
    Type,
    #[error("the result exceeds the limit of 1 MiB or of {MAX_DEPTH} levels")]
    TooLarge,
}

/// Returns the changed document. An empty value changes nothing.
pub fn apply(document: &Value, change: &Override) -> Result<Value, OverrideError> {
    let (mut result, value) = (document.clone(), parse("the value", &change.value)?);
    match change.r#type {
        OverrideType::Unknown => return Err(OverrideError::Type),
        _ if value.is_null() => {}
        OverrideType::Helm if !change.override_chart => merge_values(&mut result, map(value)?),
        OverrideType::Helm | OverrideType::MergePatch => json_patch::merge(&mut result, &map(value)?),
        OverrideType::JsonPatch => patch(&mut result, value)?,
        OverrideType::FieldJsonPatch | OverrideType::FieldMergePatch => patch_field(&mut result, change, value)?,
    }
    if result.to_string().len() > MAX_DESCRIPTION_BYTES {
        return Err(OverrideError::TooLarge);
    }
    map(result)
}

/// Merges as `helm -f a -f b` does. A null is kept, so that it removes the chart's default.
fn merge_values(old: &mut Value, new: Value) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            for (key, value) in new {
                merge_values(old.entry(key).or_insert(Value::Null), value);
            }
        }
        (old, new) => *old = new,
    }
}

fn patch(document: &mut Value, value: Value) -> Result<(), OverrideError> {
    let operations: Vec<PatchOperation> = serde_json::from_value(value).map_err(|_| OverrideError::NotAPatch)?;
    let mut written = 0;
    for (index, operation) in operations.into_iter().enumerate() {
        let missing = |path: &str| OverrideError::MissingPath(path.to_owned());
        let read = |path: &str| document.pointer(path).ok_or_else(|| missing(path));
        let inserted = match &operation {
            PatchOperation::Add(add) => &add.value,
            PatchOperation::Replace(replace) => &replace.value,
            PatchOperation::Copy(copy) => read(copy.from.as_str())?,
            PatchOperation::Move(moved) => read(moved.from.as_str())?,
            PatchOperation::Remove(_) | PatchOperation::Test(_) => &Value::Null,
        };
        // Each copy can double the document, so the limits apply before the operation.
        written += inserted.to_string().len();
        if written > MAX_DESCRIPTION_BYTES || operation.path().count() + depth(inserted) > MAX_DEPTH {
            return Err(OverrideError::TooLarge);
        }
        json_patch::patch(document, &[operation]).map_err(|error| match error.kind {
            PatchErrorKind::InvalidPointer => missing(error.path.as_str()),
            kind => OverrideError::Operation(index + 1, kind.to_string()),
        })?;
    }
    Ok(())
}

fn patch_field(document: &mut Value, change: &Override, value: Value) -> Result<(), OverrideError> {
    let Some(Value::String(text)) = document.pointer_mut(&change.field_path) else {
        return Err(OverrideError::FieldPath);
    };
    let mut inner = parse("the field", text)?;
    match change.r#type {
        OverrideType::FieldJsonPatch => patch(&mut inner, value)?,
        _ => json_patch::merge(&mut inner, &map(value)?),
    }
    *text = match change.field_format {
        Some(FieldFormat::Json) => format!("{inner:#}"),
        Some(FieldFormat::Yaml) => serde_saphyr::to_string(&inner).map_err(|_| OverrideError::FieldFormat)?,
        Some(FieldFormat::Unknown) | None => return Err(OverrideError::FieldFormat),
    };
    Ok(())
}

fn parse(subject: &'static str, text: &str) -> Result<Value, OverrideError> {
    if let Some(json) = serde_json::from_str(text).ok().filter(|json| depth(json) <= MAX_DEPTH) {
        return Ok(json);
    }
    let budget = serde_saphyr::budget! { max_total_scalar_bytes: MAX_DESCRIPTION_BYTES, max_depth: MAX_DEPTH };
    // Helm and kubectl read a file mode such as 0644 as an octal number.
    let options = serde_saphyr::options! { budget: budget, legacy_octal_numbers: true };
    serde_saphyr::from_str_with_options(text, options)
        .map_err(|error| OverrideError::Syntax(subject, error.location().map_or(1, |place| place.line())))
}

fn map(value: Value) -> Result<Value, OverrideError> {
    Some(value).filter(Value::is_object).ok_or(OverrideError::NotAMap)
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
