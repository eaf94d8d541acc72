//! Applies one override to a document. Errors never quote a value, because it can be a Secret.

use json_patch::{PatchErrorKind, PatchOperation};
use serde_json::Value;

use super::model::{FieldFormat, Override, OverrideType};
use super::names::MAX_DESCRIPTION_BYTES;
use super::yaml::{self, Dialect, MAX_DEPTH, depth};

/// The reason that an override was not applied.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum OverrideError {
    /// The document is unchanged, and rendering continues.
    #[error("the path {0:?} does not exist")]
    MissingPath(String),
    #[error("{0} is not one YAML or JSON document of at most 1 MiB and {MAX_DEPTH} levels (line {1})")]
    Syntax(&'static str, usize),
    #[error("the value must be a map")]
    NotAMap,
    #[error("the value must be a list of JSON patch operations")]
    NotAPatch,
    #[error("operation {0} failed: {1}")]
    Operation(usize, String),
    #[error("operation {0} would reveal a value of the Secret in another field; remove it")]
    RevealsSecret(usize),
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
    let is_values = change.r#type == OverrideType::Helm && !change.override_chart;
    let dialect = if is_values { Dialect::Helm } else { Dialect::Patch };
    let mut result = document.clone();
    let value = parse("the value", &change.value, dialect)?;
    match change.r#type {
        OverrideType::Unknown => return Err(OverrideError::Type),
        _ if value.is_null() => {}
        OverrideType::Helm if is_values => merge_values(&mut result, map(value)?),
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
    // Check only the kind, because an earlier override can change `apiVersion`.
    let is_secret = document["kind"] == "Secret";
    let mut written_bytes = 0;
    for (index, operation) in operations.into_iter().enumerate() {
        if is_secret && exposes_secret_data(&operation) {
            return Err(OverrideError::RevealsSecret(index + 1));
        }
        let missing_path_error = |path: &str| OverrideError::MissingPath(path.to_owned());
        let read = |path: &str| document.pointer(path).ok_or_else(|| missing_path_error(path));
        let inserted = match &operation {
            PatchOperation::Add(add) => &add.value,
            PatchOperation::Replace(replace) => &replace.value,
            PatchOperation::Copy(copy) => read(copy.from.as_str())?,
            PatchOperation::Move(moved) => read(moved.from.as_str())?,
            PatchOperation::Remove(_) | PatchOperation::Test(_) => &Value::Null,
        };
        // A `copy` operation can double the size of the document, so check the limits before applying the operation.
        written_bytes += inserted.to_string().len();
        if written_bytes > MAX_DESCRIPTION_BYTES || operation.path().count() + depth(inserted) > MAX_DEPTH {
            return Err(OverrideError::TooLarge);
        }
        json_patch::patch(document, &[operation]).map_err(|error| match error.kind {
            PatchErrorKind::InvalidPointer => missing_path_error(error.path.as_str()),
            kind => OverrideError::Operation(index + 1, kind.to_string()),
        })?;
    }
    Ok(())
}

/// Whether an operation takes a Secret's data to a field that more people can read, such as an annotation.
fn exposes_secret_data(operation: &PatchOperation) -> bool {
    let is_data = |path: &str| matches!(path.split('/').nth(1), Some("data" | "stringData"));
    let from = match operation {
        PatchOperation::Copy(copy) => copy.from.as_str(),
        PatchOperation::Move(moved) => moved.from.as_str(),
        _ => return false,
    };
    (from.is_empty() || is_data(from)) && !is_data(operation.path().as_str())
}

fn patch_field(document: &mut Value, change: &Override, value: Value) -> Result<(), OverrideError> {
    let Some(Value::String(text)) = document.pointer_mut(&change.field_path) else {
        return Err(OverrideError::FieldPath);
    };
    let mut inner = parse("the field", text, Dialect::Patch)?;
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

fn parse(subject: &'static str, text: &str, dialect: Dialect) -> Result<Value, OverrideError> {
    if let Some(json) = serde_json::from_str(text).ok().filter(|json| depth(json) <= MAX_DEPTH) {
        return Ok(json);
    }
    let mut documents = yaml::parse(text, dialect).map_err(|line| OverrideError::Syntax(subject, line))?.into_iter();
    let mut result = documents.next().unwrap_or_default();
    for document in documents {
        if dialect != Dialect::Helm {
            return Err(OverrideError::Syntax(subject, text.lines().count()));
        }
        merge_values(&mut result, map(document)?);
    }
    Ok(result)
}

fn map(value: Value) -> Result<Value, OverrideError> {
    Some(value).filter(Value::is_object).ok_or(OverrideError::NotAMap)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn patch_copying_secret_data_to_annotations_is_rejected_for_any_api_version() {
        for version in ["v1", "v2"] {
            let mut secret = json!({"apiVersion": version, "kind": "Secret", "metadata": {}, "data": {"key": "YQ=="}});
            let result = patch(&mut secret, json!([{"op": "copy", "from": "/data", "path": "/metadata/annotations"}]));
            assert!(matches!(result, Err(OverrideError::RevealsSecret(1))), "{version}");
        }
    }
}
