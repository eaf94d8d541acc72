//! The fields of Kubernetes' own selectors whose value is not the JSON at the same path.
//!
//! An API server selects on its internal types. So it knows some fields by other names, and compares the zero values that
//! JSON omits. All its other selectable fields are in the JSON under their own names, or are empty strings.
//!
//! Source: `GetAttrs` in `pkg/registry`, and the field label conversions in `pkg/apis`, of Kubernetes 1.31 to 1.37.

use std::sync::LazyLock;

use super::model::{FieldPath, Operator, Requirement};
use super::path::parse_path;
use crate::kind::GroupResource;
use crate::row::Row;

static FIELDS: LazyLock<[SelectableField; 6]> = LazyLock::new(|| {
    let path = |text: &str| parse_path(text).expect("a valid path");
    let field = |group: &str, resource: &str, name: &str, sources: &[&str], default: &'static str| SelectableField {
        resource: GroupResource::new(group, resource),
        name: path(name),
        sources: sources.iter().copied().map(path).collect(),
        default,
    };
    [
        field("", "events", "source", &["source.component", "reportingComponent"], ""),
        field("", "nodes", "spec.unschedulable", &["spec.unschedulable"], "false"),
        field("", "pods", "spec.host", &["spec.nodeName"], ""),
        field("", "pods", "spec.hostNetwork", &["spec.hostNetwork"], "false"),
        // Kubernetes accepts this name, but never gives it a value.
        field("", "pods", "status.podIPs", &[], ""),
        field("batch", "jobs", "status.successful", &["status.succeeded"], "0"),
    ]
});

/// A field whose value an API server computes for selectors.
#[derive(Debug)]
pub struct SelectableField {
    /// The only resource in which the name has this meaning.
    pub resource: GroupResource,
    name: FieldPath,
    /// The paths in the JSON. The first that is neither absent nor empty gives the value.
    pub sources: Vec<FieldPath>,
    /// The value if no source has one.
    pub default: &'static str,
}

impl SelectableField {
    /// Finds the fields whose value a requirement compares. A test for presence always refers to the JSON.
    pub fn compared_by(requirement: &Requirement<FieldPath>) -> impl Iterator<Item = &'static SelectableField> {
        let is_comparison = !matches!(requirement.operator, Operator::Exists | Operator::DoesNotExist);
        FIELDS.iter().filter(move |field| is_comparison && field.name == requirement.key)
    }

    /// Whether a row has this field. A flagged row has only metadata, so its value is unknown rather than the default.
    pub(super) fn applies_to(&self, row: &Row) -> bool {
        row.resource == self.resource && row.flag.is_none()
    }
}
