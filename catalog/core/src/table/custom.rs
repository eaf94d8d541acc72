//! The tables of custom resources, from the printer columns of their CRDs.
//!
//! Source: `pkg/registry/customresource/tableconvertor` in k8s.io/apiextensions-apiserver.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use super::jsonpath::JsonPath;
use super::text::{duration, text, time};
use crate::kind::{PrinterColumn, PrinterColumns};
use crate::version::escape_as_go;

/// Size limit in bytes for the printer columns of all versions of a CRD. A version that would exceed it gets no
/// columns.
pub const DEFINITION_BYTES_MAX: usize = 16 << 10;
/// Maximum number of columns of one version.
const COLUMNS_MAX: usize = 64;
const DESCRIPTION_BYTES_MAX: usize = 512;
/// Maximum number of values that the paths of one row may visit. Later cells are empty.
const VISITS_PER_ROW_MAX: usize = 50_000;
/// Maximum number of bytes of text in the cells of one row. Longer text is cut.
const TEXT_PER_ROW_MAX: usize = 32 << 10;

/// The prefix of an API server's default column description. The column's JSONPath follows it.
const PATH_DESCRIPTION: &str = "Custom resource definition column (in JSONPath format): ";
const CREATION_PATH: &str = ".metadata.creationTimestamp";
const UNKNOWN: &str = "<unknown>";

/// The columns of one version of a custom resource, after `Cluster` and `Name`.
#[derive(Clone, Debug)]
pub struct Printer(Vec<Column>);

#[derive(Clone, Debug)]
struct Column {
    definition: PrinterColumn,
    /// `None` if the path is unknown.
    path: Option<JsonPath>,
    /// The path of the column with the same name and type in each other version.
    other_paths: BTreeMap<String, JsonPath>,
}

/// The columns in the JSON of a `v1` CRD.
pub fn defined_columns(crd: &[u8]) -> PrinterColumns {
    #[derive(Deserialize)]
    struct Crd {
        spec: Spec,
    }
    #[derive(Deserialize)]
    struct Spec {
        versions: Vec<Version>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Version {
        name: String,
        additional_printer_columns: Option<Vec<PrinterColumn>>,
    }
    let age = || PrinterColumn {
        name: "Age".to_owned(),
        r#type: "date".to_owned(),
        description: "The time since creation.".to_owned(),
        json_path: CREATION_PATH.to_owned(),
        ..PrinterColumn::default()
    };
    let mut all = PrinterColumns::new();
    for version in serde_json::from_slice::<Crd>(crd).map(|crd| crd.spec.versions).unwrap_or_default() {
        let columns = version.additional_printer_columns.filter(|columns| !columns.is_empty());
        add_columns(&mut all, &version.name, columns.unwrap_or_else(|| vec![age()]));
    }
    all
}

/// Recovers printer columns from the `columnDefinitions` of an API server's table. The JSONPath is parsed from the
/// default description, so it is unknown for a column with a custom description.
pub fn described_columns(definitions: Vec<PrinterColumn>) -> Vec<PrinterColumn> {
    let complete = |column: PrinterColumn| {
        let is_age = column.r#type == "date" && column.name.eq_ignore_ascii_case("Age");
        let path = column.description.strip_prefix(PATH_DESCRIPTION).or(is_age.then_some(CREATION_PATH));
        PrinterColumn { json_path: path.unwrap_or_default().to_owned(), ..column }
    };
    // The first column is the name.
    definitions.into_iter().skip(1).map(complete).collect()
}

/// Sets the columns of a version, within the limits.
pub fn add_columns(all: &mut PrinterColumns, version: &str, mut columns: Vec<PrinterColumn>) {
    columns.truncate(COLUMNS_MAX);
    for PrinterColumn { description, .. } in &mut columns {
        description.truncate(description.floor_char_boundary(DESCRIPTION_BYTES_MAX));
    }
    all.insert(version.to_owned(), columns);
    if serde_json::to_vec(all).map_or(true, |json| json.len() > DEFINITION_BYTES_MAX) {
        all.remove(version);
    }
}

impl Printer {
    /// Builds a printer from the first definition that has columns for `version`. Missing JSONPaths are taken from the
    /// other definitions.
    pub fn new(definitions: &[PrinterColumns], version: &str) -> Option<Printer> {
        let mut columns = Vec::new();
        for definition in definitions.iter().find_map(|all| all.get(version))? {
            let mut paths = BTreeMap::new();
            for (version, candidates) in definitions.iter().flatten() {
                let is_same = |other: &&PrinterColumn| {
                    other.name == definition.name && other.r#type == definition.r#type && !other.json_path.is_empty()
                };
                if let Some(same) = candidates.iter().find(is_same) {
                    paths.entry(version.as_str()).or_insert(same.json_path.as_str());
                }
            }
            let version_path =
                Some(definition.json_path.as_str()).filter(|path| !path.is_empty()).or(paths.remove(version));
            let path = version_path.map(JsonPath::parse);
            // An API server omits an invalid column and all columns after it.
            if matches!(path, Some(None)) {
                break;
            }
            let parsed_paths =
                paths.into_iter().filter_map(|(name, path)| Some((name.to_owned(), JsonPath::parse(path)?)));
            columns.push(Column {
                definition: definition.clone(),
                path: path.flatten(),
                other_paths: parsed_paths.collect(),
            });
        }
        Some(Printer(columns))
    }

    /// The names of the columns whose paths are unknown.
    pub fn unknown_columns(&self) -> Vec<&str> {
        self.0.iter().filter(|column| column.path.is_none()).map(|column| column.definition.name.as_str()).collect()
    }

    /// The `columnDefinitions` of the table.
    pub fn columns(&self) -> Vec<Value> {
        let custom_columns = self.0.iter().map(|Column { definition, .. }| {
            let PrinterColumn { name, r#type, format, description, priority, json_path } = definition;
            let description =
                if description.is_empty() { format!("{PATH_DESCRIPTION}{json_path}") } else { description.clone() };
            json!({"name": name, "type": r#type, "format": format, "description": description, "priority": priority})
        });
        super::columns(&Default::default()).into_iter().take(2).chain(custom_columns).collect()
    }

    /// The `cells` of an object's row. `other_version` is the object's version if it was not converted.
    pub fn cells(&self, cluster: &str, object: &Value, other_version: Option<&str>, now_ms: i64) -> Vec<Value> {
        let mut visits = VISITS_PER_ROW_MAX;
        let mut room = TEXT_PER_ROW_MAX;
        let custom_cells = self.0.iter().map(|column| {
            let path = match other_version {
                Some(version) if !column.definition.json_path.starts_with(".metadata.") => {
                    column.other_paths.get(version)
                }
                _ => column.path.as_ref(),
            };
            let Some(path) = path else { return UNKNOWN.into() };
            let value = path.first(object, &mut visits);
            let mut cell = value.and_then(|value| cell(&column.definition.r#type, value, now_ms)).unwrap_or_default();
            if let Value::String(text) = &mut cell {
                if text.len() > room {
                    *text = format!("{}...", &text[..text.floor_char_boundary(room)]);
                }
                room = room.saturating_sub(text.len());
            }
            cell
        });
        [cluster.into(), text(&object["metadata"]["name"]).into()].into_iter().chain(custom_cells).collect()
    }
}

/// Converts a value to a table cell; `None` if it does not have the column's type.
fn cell(kind: &str, value: &Value, now_ms: i64) -> Option<Value> {
    Some(match (kind, value) {
        ("string", Value::Null) => "<no value>".into(),
        ("string", Value::Number(number)) if number.is_f64() => format_float(number.as_f64()?).into(),
        ("string", Value::String(_)) | ("number", Value::Number(_)) | ("boolean", Value::Bool(_)) => value.clone(),
        ("string", _) => {
            let mut sorted = value.clone();
            sorted.sort_all_objects();
            escape_as_go(&sorted.to_string()).into()
        }
        ("integer", Value::Number(number)) => number.as_i64().or(number.as_f64().map(|number| number as i64))?.into(),
        ("date", Value::String(text)) if matches!(text.as_str(), "" | "null" | "0001-01-01T00:00:00Z") => {
            UNKNOWN.into()
        }
        ("date", Value::String(text)) => match time(value).filter(|_| text.get(10..11) == Some("T")) {
            Some(then) => duration(now_ms.saturating_sub(then)).into(),
            None => "<invalid>".into(),
        },
        _ => return None,
    })
}

/// Formats a number as Go's `%v` does.
fn format_float(number: f64) -> String {
    let scientific = format!("{number:e}");
    match scientific.split_once('e').and_then(|(digits, power)| Some((digits, power.parse::<i32>().ok()?))) {
        Some((digits, power)) if !(-4..6).contains(&power) => format!("{digits}e{power:+03}"),
        _ => number.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defined(columns: &[Value]) -> PrinterColumns {
        let version = json!({"name": "v1", "additionalPrinterColumns": columns});
        defined_columns(json!({"spec": {"versions": [version]}}).to_string().as_bytes())
    }

    #[test]
    fn printer_column_definitions_and_cells_have_size_limits() {
        let column = |path: &str| json!({"name": "A", "type": "string", "jsonPath": path});
        assert!(defined(&[column(&".a".repeat(DEFINITION_BYTES_MAX / 2))]).is_empty());
        let printer = Printer::new(&[defined(&vec![column(".a"); COLUMNS_MAX + 1])], "v1").unwrap();
        let cells = printer.cells("c", &json!({"a": "x".repeat(TEXT_PER_ROW_MAX - 1)}), None, 0);
        assert_eq!((cells.len(), text(&cells[3]), text(&cells[4])), (2 + COLUMNS_MAX, "x...", "..."));
    }
}
