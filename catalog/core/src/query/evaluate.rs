//! A naive evaluator of queries, which defines the results that the SQL must return.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::model::{Column, FieldPath, Operator, Owner, OwnerId, PathStep, Query, Requirement, Waiting};
use super::selectable::SelectableField;
use crate::decode::to_value;
use crate::row::{Ended, Position, Row, StoredRow};
use crate::version::is_copy;

/// Maximum number of digits of a value that `<` and `>` compare. Longer numbers could overflow in a database.
const INTEGER_DIGITS_MAX: usize = 18;

/// Filters and sorts rows. Rows with `ended` set are treated as past versions.
pub fn evaluate<'a>(query: &Query, rows: &'a [StoredRow]) -> Vec<&'a StoredRow> {
    let current: Vec<_> = rows.iter().filter(|stored| stored.ended.is_none()).collect();
    let owners = query.owner.as_ref().map(|owner| owner_uids(owner, &query.namespaces, &current));
    let mut found = if query.removed { removed(rows) } else { current };
    found.retain(|stored| {
        owners.as_ref().is_none_or(|owners| owners.contains(&(stored.cluster.as_str(), stored.row.owner_uid.as_str())))
            && matches(query, stored)
    });
    found.sort_by(|a, b| compare(query, a, b));
    found
}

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

/// The last version of each key that is deleted now, unless the object has only moved.
fn removed(rows: &[StoredRow]) -> Vec<&StoredRow> {
    let mut oldest_first: Vec<_> = rows.iter().collect();
    oldest_first.sort_by_key(|stored| (stored.ended.is_none(), stored.timeline, stored.row.revision));
    let newest: BTreeMap<_, _> =
        oldest_first.into_iter().map(|stored| ((&stored.cluster, &stored.row.key), stored)).collect();
    let deleted = newest.into_values().filter(|stored| stored.ended.is_some_and(|ended| ended.deleted));
    deleted.filter(|old| !rows.iter().any(|new| has_moved(old, new))).collect()
}

/// Whether `new` is the object of `old` after a move between waiting and live.
fn has_moved(old: &StoredRow, new: &StoredRow) -> bool {
    let Some(Ended { position: deletion, .. }) = old.ended else { return false };
    let (from, to) = (&old.row, &new.row);
    let is_same_revision = deletion == Position { timeline: new.timeline, revision: to.create_revision };
    (&old.cluster, &from.resource, &from.namespace, &from.name) == (&new.cluster, &to.resource, &to.namespace, &to.name)
        && from.waiting != to.waiting
        && (is_same_revision || !from.uid.is_empty() && from.uid == to.uid)
        && new.ended.is_none_or(|ended| ended.position > deletion)
}

/// The clusters and UIDs of the objects whose children are selected.
fn owner_uids<'a>(owner: &'a Owner, namespaces: &[String], current: &[&'a StoredRow]) -> BTreeSet<(&'a str, &'a str)> {
    let with_uid = || current.iter().filter(|stored| !stored.row.uid.is_empty());
    let identify = |stored: &&'a StoredRow| (stored.cluster.as_str(), stored.row.uid.as_str());
    let mut generation: BTreeSet<_> = match &owner.id {
        OwnerId::Uid(uid) => current.iter().map(|stored| (stored.cluster.as_str(), uid.as_str())).collect(),
        OwnerId::Name { name, resource } => with_uid()
            .filter(|stored| stored.row.name == *name && allows(resource.as_slice(), &stored.row.resource))
            .filter(|stored| stored.row.namespace.is_empty() || allows(namespaces, &stored.row.namespace))
            .map(identify)
            .collect(),
    };
    let mut owners = BTreeSet::new();
    for seniority in 0..=*owner.seniority.end() {
        if owner.seniority.contains(&seniority) {
            owners.extend(&generation);
        }
        let is_child = |stored: &&&StoredRow| generation.contains(&(&stored.cluster, &stored.row.owner_uid));
        generation = with_uid().filter(is_child).map(identify).collect();
    }
    owners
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

fn compare(query: &Query, a: &StoredRow, b: &StoredRow) -> Ordering {
    let requested = query.order.iter().map(|order| {
        if order.descending { compare_column(order.column, b, a) } else { compare_column(order.column, a, b) }
    });
    let default = [Column::Namespace, Column::Name, Column::Cluster].map(|column| compare_column(column, a, b));
    requested.chain(default).fold(Ordering::Equal, Ordering::then).then_with(|| a.row.key.cmp(&b.row.key))
}

fn compare_column(column: Column, a: &StoredRow, b: &StoredRow) -> Ordering {
    match column {
        Column::Cluster => a.cluster.cmp(&b.cluster),
        Column::Namespace => a.row.namespace.cmp(&b.row.namespace),
        Column::Name => a.row.name.cmp(&b.row.name),
        Column::Group => a.row.resource.group.cmp(&b.row.resource.group),
        Column::Resource => a.row.resource.resource.cmp(&b.row.resource.resource),
        Column::Kind => a.row.kind.cmp(&b.row.kind),
        Column::CreatedAt => a.row.created_ms.cmp(&b.row.created_ms),
        Column::SyncedAt => a.synced_ms.cmp(&b.synced_ms),
        Column::ResourceVersion => a.row.revision.cmp(&b.row.revision),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::query::{Order, parse_fields, parse_labels};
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
        evaluate(query, rows).iter().map(|stored| stored.row.name.as_str()).collect()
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

    #[test]
    fn owner_query_selects_descendants_at_requested_depth() {
        let rows =
            [("d", "", 9), ("r", "d", 10), ("p", "r", 2), ("x", "", 1)].map(|(n, o, r)| stored(n, o, r, json!({})));
        for (seniority, expected) in [(0..=0, "r"), (1..=1, "p"), (0..=16, "rp"), (2..=2, "")] {
            let owner = Some(Owner { id: OwnerId::Name { name: "d".into(), resource: None }, seniority });
            let order = vec![Order { column: Column::ResourceVersion, descending: true }];
            assert_eq!(names(&Query { owner, order, ..Query::default() }, &rows), expected);
        }
    }

    #[test]
    fn query_for_removed_objects_excludes_recreated_ones() {
        let deleted = |name, revision| {
            let ended = Ended { position: Position { timeline: 0, revision }, time_ms: 0, deleted: true };
            StoredRow { ended: Some(ended), ..stored(name, "", revision - 1, json!({})) }
        };
        let rows = [deleted("a", 2), stored("a", "", 3, json!({})), deleted("b", 5), deleted("b", 7), deleted("c", 4)];
        let query = Query { removed: true, ..Query::default() };
        assert_eq!(names(&query, &rows), "bc");
        assert_eq!(names(&Query { changed_after: Some(Position { timeline: 0, revision: 6 }), ..query }, &rows), "b");
    }
}
