//! The size limits of a query.

use super::error::QueryError;
use super::model::{Operator, Query};

/// Maximum number of bytes in a selector or a search text.
pub const TEXT_BYTES_MAX: usize = 32 << 10;
/// Maximum number of requirements in a query. Each substring of the name counts as one.
pub const REQUIREMENTS_MAX: usize = 100;
/// Maximum number of values in a query: names, clusters, namespaces and those of its requirements.
pub const VALUES_MAX: usize = 2_000;
/// Maximum number of steps in a field path.
pub const PATH_DEPTH_MAX: usize = 32;
/// The greatest `ownerSeniority`.
pub const SENIORITY_MAX: u8 = 16;

/// Refuses a text that is too long or has a NUL character, which PostgreSQL rejects.
pub fn check_text(subject: &str, text: &str) -> Result<(), QueryError> {
    check_size(&format!("the length of {subject} in bytes"), text.len(), TEXT_BYTES_MAX)?;
    if text.contains('\0') {
        Err(QueryError::Invalid(format!("{subject} must not contain a NUL character")))
    } else {
        Ok(())
    }
}

impl Query {
    /// Refuses a query with too many requirements or values.
    pub fn check_limits(&self) -> Result<(), QueryError> {
        let fields = self.fields.iter().chain(&self.any_field).map(|requirement| &requirement.operator);
        let operators = self.labels.iter().map(|requirement| &requirement.operator).chain(fields);
        let requirements = operators.clone().count() + self.name_contains.len();
        check_size("the number of requirements", requirements, REQUIREMENTS_MAX)?;
        let list_value_count =
            self.names.len() + self.clusters.len() + self.namespaces.len() + self.name_contains.len();
        check_size("the number of values", list_value_count + operators.map(value_count).sum::<usize>(), VALUES_MAX)
    }
}

pub(super) fn check_size(subject: &str, size: usize, limit: usize) -> Result<(), QueryError> {
    if size > limit {
        Err(QueryError::TooLarge { subject: subject.to_owned(), size: size as u64, limit: limit as u64 })
    } else {
        Ok(())
    }
}

fn value_count(operator: &Operator) -> usize {
    match operator {
        Operator::In(values) | Operator::NotIn(values) => values.len(),
        Operator::Exists | Operator::DoesNotExist => 0,
        Operator::GreaterThan(_) | Operator::LessThan(_) | Operator::Contains(_) => 1,
    }
}
