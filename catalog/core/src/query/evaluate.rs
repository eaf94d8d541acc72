//! Tests single rows against a query. The SQL must select the same rows.

use serde_json::Value;

use super::model::{FieldPath, Operator, PathStep, Query, Requirement, Waiting};
use super::selectable::SelectableField;
use crate::decode::to_value;
use crate::row::{Position, Row, StoredRow};
use crate::version::is_copy;

/// Maximum number of digits of a value that `<` and `>` compare. Longer numbers could overflow in a database.
const INTEGER_DIGITS_MAX: usize = 18;

/// Whether a row meets all conditions of a query except `owner` and `removed`, which depend on other rows.
pub fn matches(query: &Query, stored: &StoredRow) -> bool {
    columns_match(query, stored) && object_matches(query, stored) && matches_converted(query, stored)
}

/// Whether a row meets the query's `converted_fields`. A row that cannot be converted is tested as it is.
pub fn matches_converted(query: &Query, stored: &StoredRow) -> bool {
    if query.converted_fields.is_empty() {
        return true;
    }
    let converted = query.view_of(&stored.row).and_then(|view| view.convert(stored));
    let object = converted.or_else(|| to_value(&stored.row.object)).unwrap_or_default();
    query.converted_fields.iter().all(|field| field_holds(field, &stored.row, &object))
}

fn allows<T: PartialEq>(list: &[T], value: &T) -> bool {
    list.is_empty() || list.contains(value)
}

fn columns_match(query: &Query, stored: &StoredRow) -> bool {
    let row = &stored.row;
    let change_position =
        stored.ended.map_or(Position { timeline: stored.timeline, revision: row.revision }, |end| end.position);
    allows(&query.resources, &row.resource)
        && query.view_of(row).map_or(!is_copy(&row.key), |view| view.selects(stored))
        && allows(&query.clusters, &stored.cluster)
        && allows(&query.namespaces, &row.namespace)
        && allows(&query.names, &row.name)
        && query.name_contains.iter().all(|part| row.name.contains(part))
        && query.since_ms.is_none_or(|since| row.created_ms >= since)
        && query.before_ms.is_none_or(|before| row.created_ms < before)
        && query.changed_after.is_none_or(|after| change_position > after)
        && match query.waiting {
            Waiting::Exclude => !row.waiting,
            Waiting::Include => true,
            Waiting::Only => row.waiting,
        }
}

fn object_matches(query: &Query, stored: &StoredRow) -> bool {
    if query.labels.is_empty() && query.fields.is_empty() && query.any_field.is_empty() {
        return true;
    }
    let object = to_value(&stored.row.object).unwrap_or_default();
    let label_holds = |label: &Requirement<String>| {
        let value = object["metadata"]["labels"].get(&label.key).filter(|value| value.is_string());
        operator_matches(&label.operator, value.as_slice())
    };
    let field_holds = |field| field_holds(field, &stored.row, &object);
    query.labels.iter().all(label_holds)
        && query.fields.iter().all(field_holds)
        && (query.any_field.is_empty() || query.any_field.iter().any(field_holds))
}

fn field_holds(field: &Requirement<FieldPath>, row: &Row, object: &Value) -> bool {
    if let Some(selectable) = SelectableField::compared_by(field).find(|selectable| selectable.applies_to(row)) {
        let values = selectable.sources.iter().flat_map(|path| values_at(object, &path.0));
        let text = values.filter_map(scalar_text).find(|text| !text.is_empty());
        return operator_matches(&field.operator, &[&text.as_deref().unwrap_or(selectable.default).into()]);
    }
    let values = values_at(object, &field.key.0);
    match field.operator {
        // Kubernetes compares an absent field as the empty string.
        Operator::In(_) | Operator::NotIn(_) if values.is_empty() => {
            operator_matches(&field.operator, &[&Value::from("")])
        }
        _ => operator_matches(&field.operator, &values),
    }
}

fn values_at<'a>(value: &'a Value, path: &[PathStep]) -> Vec<&'a Value> {
    let Some((step, rest)) = path.split_first() else {
        return if value.is_null() { Vec::new() } else { vec![value] };
    };
    let children: Vec<_> = match step {
        PathStep::Key(key) => value.get(key).into_iter().collect(),
        PathStep::Index(index) => value.get(*index as usize).into_iter().collect(),
        PathStep::Each => value.as_array().into_iter().flatten().collect(),
    };
    children.into_iter().flat_map(|child| values_at(child, rest)).collect()
}

fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn operator_matches(operator: &Operator, values: &[&Value]) -> bool {
    let mut texts = values.iter().copied().filter_map(scalar_text);
    match operator {
        Operator::In(accepted) => texts.any(|text| accepted.contains(&text)),
        Operator::NotIn(refused) => !texts.any(|text| refused.contains(&text)),
        Operator::Exists => !values.is_empty(),
        Operator::DoesNotExist => values.is_empty(),
        Operator::GreaterThan(bound) => texts.any(|text| integer(&text).is_some_and(|number| number > *bound)),
        Operator::LessThan(bound) => texts.any(|text| integer(&text).is_some_and(|number| number < *bound)),
        Operator::Contains(part) => texts.any(|text| text.contains(part)),
    }
}

fn integer(text: &str) -> Option<i64> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    text.parse().ok().filter(|_| digits.len() <= INTEGER_DIGITS_MAX && !text.starts_with('+'))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::query::{parse_fields, parse_labels};
    use crate::row::Json;

    fn stored(name: &str, owner: &str, revision: i64, object: Value) -> StoredRow {
        let key = name.to_owned();
        let uid = name.to_owned();
        let owner_uid = owner.to_owned();
        let object = Json(object.to_string());
        StoredRow {
            row: Row { key, name: name.into(), uid, owner_uid, revision, object, ..Row::default() },
            ..StoredRow::default()
        }
    }

    fn names(query: &Query, rows: &[StoredRow]) -> String {
        rows.iter().filter(|stored| matches(query, stored)).map(|stored| stored.row.name.as_str()).collect()
    }

    #[test]
    fn selectors_treat_absent_values_as_kubernetes_does() {
        let rows = [
            stored("a", "", 1, json!({"metadata": {"labels": {"x": "1"}}, "n": 5, "list": [{"v": "p"}, {"v": true}]})),
            stored("b", "", 2, json!({"metadata": {"labels": {"x": ""}}, "n": "10", "list": [{"v": "q"}]})),
            stored("c", "", 3, json!({"n": null, "list": {"v": "p"}})),
        ];
        for (selector, expected) in [("x!=1", "bc"), ("x=", "b"), ("!x", "c"), ("x>0", "a")] {
            let query = Query { labels: parse_labels(selector).unwrap(), ..Query::default() };
            assert_eq!(names(&query, &rows), expected, "{selector}");
        }
        let scalars = [("n=5", "a"), ("n>5", "b"), ("n!=5", "bc"), ("n=", "c"), ("n!=", "ab"), ("n", "ab")];
        let lists = [("list[].v=p", "a"), ("list[].v!=true", "bc"), ("list[1]", "a"), ("list.v=p", "c")];
        for (selector, expected) in scalars.into_iter().chain(lists) {
            let query = Query { fields: parse_fields(selector).unwrap(), ..Query::default() };
            assert_eq!(names(&query, &rows), expected, "{selector}");
        }
    }
}
