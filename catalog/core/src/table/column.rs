//! A column, and the object from which it computes its cell.

use serde_json::{Value, json};

use super::text::{duration, items, text, time};

pub(super) struct Column {
    name: &'static str,
    description: &'static str,
    /// The OpenAPI type. Kubernetes declares some columns of numbers as strings.
    kind: &'static str,
    wide: bool,
    cell: fn(&Object<'_>) -> Value,
}

/// An object's parts. A missing part is null.
pub(super) struct Object<'a> {
    pub(super) root: &'a Value,
    pub(super) metadata: &'a Value,
    pub(super) spec: &'a Value,
    pub(super) status: &'a Value,
    pub(super) now_ms: i64,
}

pub(super) const NAME: Column = Column::new("Name", "The object's name.", |o| text(&o.metadata["name"]).into());

pub(super) const AGE: Column =
    Column::new("Age", "The time since creation.", |o| o.since(&o.metadata["creationTimestamp"]).into());

impl Column {
    /// A column of strings that kubectl always prints.
    pub(super) const fn new(name: &'static str, description: &'static str, cell: fn(&Object<'_>) -> Value) -> Column {
        Column { name, description, kind: "string", wide: false, cell }
    }

    /// Makes kubectl print the column only with `-o wide`.
    pub(super) const fn wide(self) -> Column {
        Column { wide: true, ..self }
    }

    pub(super) const fn typed(self, kind: &'static str) -> Column {
        Column { kind, ..self }
    }

    pub(super) fn definition(&self) -> Value {
        // In a list of several kinds, kubectl puts the kind before the cell with the format `name`.
        let format = if self.name == NAME.name { "name" } else { "" };
        json!({"name": self.name, "type": self.kind, "format": format, "description": self.description, "priority": i32::from(self.wide)})
    }

    pub(super) fn cell(&self, object: &Object<'_>) -> Value {
        (self.cell)(object)
    }
}

impl<'a> Object<'a> {
    pub(super) fn new(root: &'a Value, now_ms: i64) -> Object<'a> {
        Object { root, metadata: &root["metadata"], spec: &root["spec"], status: &root["status"], now_ms }
    }

    /// The time since a timestamp, such as `5m3s`.
    pub(super) fn since(&self, timestamp: &Value) -> String {
        time(timestamp).map_or_else(|| "<unknown>".to_owned(), |then| duration(self.now_ms.saturating_sub(then)))
    }

    pub(super) fn is_deleted(&self) -> bool {
        !self.metadata["deletionTimestamp"].is_null()
    }

    /// The condition of this type; null if it is absent.
    pub(super) fn condition(&self, kind: &str) -> &'a Value {
        let mut conditions = items(&self.status["conditions"]).iter();
        conditions.find(|condition| condition["type"] == kind).unwrap_or(&Value::Null)
    }

    pub(super) fn is(&self, condition: &str) -> bool {
        self.condition(condition)["status"] == "True"
    }
}
