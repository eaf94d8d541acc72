//! Compares the same object in two clusters, or two versions of it.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::decode::{is_harmless_annotation, remove_marks, to_value};
use crate::feed::{Alias, Feed};
use crate::row::{CLUSTER_ANNOTATION, Row, StoredRow};

/// The fields that a comparison omits, besides those that the catalog and etcd add.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ignore {
    /// Ignores no further fields, for comparing versions of one object.
    Nothing,
    /// Ignores the status and managed fields, for comparing a replicated copy.
    Status,
    /// Ignores the status, UIDs, creation time and generation, for objects that were created separately.
    StatusAndIdentity,
}

/// The rows with one resource, namespace and name in two clusters. At least one is present.
#[derive(Clone, Debug, Default)]
pub struct RowPair {
    /// The row of the first cluster.
    pub left: Option<StoredRow>,
    /// The row of the second cluster.
    pub right: Option<StoredRow>,
}

/// The result of comparing [`RowPair`]. A waiting object counts as present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// The stored contents are equal.
    Same,
    /// The stored contents are equal, but these fields were emptied and may differ.
    Redacted(Vec<String>),
    /// Only the first cluster has the object.
    OnlyLeft,
    /// Only the second cluster has the object.
    OnlyRight,
    /// These fields differ.
    Differs(Vec<String>),
    /// At least one object's content is unavailable, so the objects cannot be compared.
    Unknown,
}

/// Pairs the rows of two clusters by object. Rows of the same object must be adjacent in the input.
#[derive(Debug)]
pub struct Joiner<'a> {
    left: &'a Feed,
    right: &'a Feed,
    current: RowPair,
}

/// The object without the ignored fields; null if the row is damaged.
pub fn comparable(row: &Row, ignore: Ignore) -> Value {
    normalize(row, ignore).0
}

/// The result of [`comparable`], and whether the object is marked as redacted.
fn normalize(row: &Row, ignore: Ignore) -> (Value, bool) {
    let mut object = to_value(&row.object).unwrap_or_default();
    let is_redacted = remove_marks(&mut object);
    let mut remove = |parent: &str, keys: &[&str]| {
        if let Some(Value::Object(members)) = object.pointer_mut(parent) {
            members.retain(|key, _| !keys.contains(&key.as_str()));
        }
    };
    remove("/metadata", &["resourceVersion"]);
    remove("/metadata/annotations", &[CLUSTER_ANNOTATION]);
    if ignore != Ignore::Nothing {
        remove("", &["status"]);
        remove("/metadata", &["managedFields"]);
    }
    if ignore == Ignore::StatusAndIdentity {
        remove("/metadata", &["uid", "creationTimestamp", "generation"]);
        let owners = object.pointer_mut("/metadata/ownerReferences").and_then(Value::as_array_mut);
        for owner in owners.into_iter().flatten().filter_map(Value::as_object_mut) {
            owner.remove("uid");
        }
    }
    (object, is_redacted)
}

/// The paths of the fields that differ, in the notation of field selectors.
pub fn changed_fields(old: &Value, new: &Value) -> Vec<String> {
    let mut paths = Vec::new();
    collect_changes(old, new, "", &mut paths);
    paths
}

impl RowPair {
    /// The rows that are present.
    pub fn rows(&self) -> impl Iterator<Item = &StoredRow> {
        self.left.iter().chain(&self.right)
    }

    /// Compares the two rows.
    pub fn compare(&self, ignore: Ignore) -> Comparison {
        let (left, right) = match (&self.left, &self.right) {
            (Some(left), Some(right)) => (&left.row, &right.row),
            (Some(_), None) => return Comparison::OnlyLeft,
            (None, _) => return Comparison::OnlyRight,
        };
        let ([old, new], redacted) = normalize_pair([left, right], ignore);
        if left.flag.is_some() || right.flag.is_some() || old.is_null() || new.is_null() {
            return Comparison::Unknown;
        }
        match changed_fields(&old, &new) {
            fields if !fields.is_empty() => Comparison::Differs(fields),
            _ if !redacted.is_empty() => Comparison::Redacted(redacted),
            _ => Comparison::Same,
        }
    }

    /// Returns both objects, normalized for comparison. A value that is redacted on one side is emptied on both.
    pub fn objects(&self, ignore: Ignore) -> [Option<Value>; 2] {
        match (&self.left, &self.right) {
            (Some(left), Some(right)) => normalize_pair([&left.row, &right.row], ignore).0.map(Some),
            (left, right) => [left, right].map(|side| Some(comparable(&side.as_ref()?.row, ignore))),
        }
    }
}

impl<'a> Joiner<'a> {
    /// A joiner for the rows of these clusters.
    pub fn new(left: &'a Feed, right: &'a Feed) -> Joiner<'a> {
        Joiner { left, right, current: RowPair::default() }
    }

    /// Adds a row. Returns the previous object if the row belongs to another.
    pub fn push(&mut self, stored: StoredRow) -> Option<RowPair> {
        let is_next = self.current.rows().any(|known| identity(&known.row) != identity(&stored.row));
        let completed_pair = is_next.then(|| std::mem::take(&mut self.current));
        let (feed, side) = if stored.cluster == self.left.cluster {
            (self.left, &mut self.current.left)
        } else {
            (self.right, &mut self.current.right)
        };
        // A standby can have its own live object and a waiting object with the same name. Prefer the waiting one,
        // because it is the replicated copy.
        if side.is_none() || stored.row.waiting == (feed.alias == Some(Alias::Standby)) {
            *side = Some(stored);
        }
        completed_pair
    }

    /// Returns the last object.
    pub fn finish(&mut self) -> Option<RowPair> {
        Some(std::mem::take(&mut self.current)).filter(|sides| sides.rows().next().is_some())
    }
}

fn identity(row: &Row) -> impl PartialEq {
    (&row.name, &row.namespace, &row.resource)
}

/// Normalizes two objects for comparison, and returns them with the paths that redaction makes incomparable.
fn normalize_pair(rows: [&Row; 2], ignore: Ignore) -> ([Value; 2], Vec<String>) {
    let [(mut old, is_old_redacted), (mut new, is_new_redacted)] = rows.map(|row| normalize(row, ignore));
    let mut paths = Vec::new();
    match (is_old_redacted, is_new_redacted) {
        (false, false) => {}
        (true, false) => collect_emptied(&old, &mut new, "", false, &mut paths),
        (false, true) => collect_emptied(&new, &mut old, "", false, &mut paths),
        (true, true) => collect_emptied(&old, &mut new, "", true, &mut paths),
    }
    ([old, new], paths)
}

/// Collects the paths of a redacted object's emptied values, and empties the same values in `other`. If `both` objects
/// are redacted, a value that only one of them has is a difference.
fn collect_emptied(redacted: &Value, other: &mut Value, path: &str, both: bool, paths: &mut Vec<String>) {
    match (redacted, other) {
        (Value::Object(redacted), Value::Object(other)) => {
            for (key, value) in redacted {
                let Some(counterpart) = other.get_mut(key) else { continue };
                if !path.ends_with("metadata.annotations") {
                    collect_emptied(value, counterpart, &child_path(path, key), both, paths);
                } else if value == "" && !is_harmless_annotation(key) {
                    *counterpart = value.clone();
                    paths.push(child_path(path, key));
                }
            }
        }
        (Value::Array(redacted), Value::Array(other)) => {
            for (index, (value, counterpart)) in redacted.iter().zip(other).enumerate() {
                collect_emptied(value, counterpart, &format!("{path}[{index}]"), both, paths);
            }
        }
        (_, Value::Object(_) | Value::Array(_)) => {}
        (_, other) if (redacted.is_null() || redacted == "") && (!both || *other == *redacted) => {
            *other = redacted.clone();
            paths.push(path.to_owned());
        }
        _ => {}
    }
}

fn child_path(path: &str, key: &str) -> String {
    let is_plain = !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    let dot = if path.is_empty() { "" } else { "." };
    if is_plain { format!("{path}{dot}{key}") } else { format!("{path}['{key}']") }
}

fn collect_changes(old: &Value, new: &Value, path: &str, paths: &mut Vec<String>) {
    match (old, new) {
        _ if old == new => {}
        (Value::Object(old), Value::Object(new)) => {
            for key in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
                let path = child_path(path, key);
                match (old.get(key), new.get(key)) {
                    (Some(old), Some(new)) => collect_changes(old, new, &path, paths),
                    _ => paths.push(path),
                }
            }
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            for (index, (old, new)) in old.iter().zip(new).enumerate() {
                collect_changes(old, new, &format!("{path}[{index}]"), paths);
            }
        }
        _ => paths.push(path.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::decode::DO_NOT_APPLY;
    use crate::pair::samples::{row, with};
    use crate::row::Flag;

    #[test]
    fn comparison_ignores_status_and_optionally_uids() {
        let side = |cluster: &str| {
            let metadata = json!({
                "uid": cluster, "resourceVersion": cluster, "annotations": {CLUSTER_ANNOTATION: cluster},
                "ownerReferences": [{"name": "o", "uid": cluster}],
            });
            Some(row(cluster, "web", 1, json!({"metadata": metadata, "status": {"on": cluster}})))
        };
        let sides = RowPair { left: side("a"), right: side("b") };
        assert_eq!(sides.compare(Ignore::StatusAndIdentity), Comparison::Same);
        let uids = vec!["metadata.ownerReferences[0].uid".to_owned(), "metadata.uid".to_owned()];
        assert_eq!(sides.compare(Ignore::Status), Comparison::Differs(uids));
    }

    #[test]
    fn undecodable_objects_compare_as_unknown() {
        let side = |cluster| Some(with(row(cluster, "web", 1, json!({})), |row| row.flag = Some(Flag::Undecodable)));
        assert_eq!(RowPair { left: side("a"), right: side("b") }.compare(Ignore::Status), Comparison::Unknown);
    }

    #[test]
    fn redacted_values_are_reported_as_neither_equal_nor_different() {
        let side = |is_redacted: bool, annotations: Value, password: &str| {
            let mut object = json!({"metadata": {"annotations": annotations}, "data": {"password": password}});
            if is_redacted {
                object["metadata"]["annotations"][DO_NOT_APPLY] = "true".into();
                object["stringData"] = json!({DO_NOT_APPLY: ""});
            }
            Some(row("a", "web", 1, object))
        };
        let paths = |paths: &[&str]| paths.iter().map(|path| path.to_string()).collect::<Vec<_>>();
        let note = "metadata.annotations.note";
        let hook = "metadata.annotations['helm.sh/hook']";
        let emptied = || side(true, json!({"note": "", "helm.sh/hook": ""}), "");
        for (other, expected) in [
            (emptied(), Comparison::Redacted(paths(&["data.password", note]))),
            (side(true, json!({"helm.sh/hook": ""}), ""), Comparison::Differs(paths(&[note]))),
            (side(true, json!({"note": "", "helm.sh/hook": "test"}), ""), Comparison::Differs(paths(&[hook]))),
            (
                side(false, json!({"note": "a", "helm.sh/hook": ""}), "b"),
                Comparison::Redacted(paths(&["data.password", note])),
            ),
        ] {
            for (left, right) in [(emptied(), other.clone()), (other, emptied())] {
                let mut found = RowPair { left, right }.compare(Ignore::Status);
                if let Comparison::Redacted(paths) = &mut found {
                    paths.sort();
                }
                assert_eq!(found, expected);
            }
        }
        let plain = || side(true, json!({}), "");
        assert_eq!(
            RowPair { left: plain(), right: plain() }.compare(Ignore::Status),
            Comparison::Redacted(paths(&["data.password"]))
        );
    }

    #[test]
    fn deeply_nested_objects_are_compared() {
        let side = |leaf: u8| Some(row("a", "web", 1, (0..200).fold(json!(leaf), |inner, _| json!({"a": inner}))));
        let compare = |left, right| RowPair { left: side(left), right: side(right) }.compare(Ignore::Status);
        assert_eq!((compare(1, 1), compare(1, 2)), (Comparison::Same, Comparison::Differs(vec![["a"; 200].join(".")])));
    }

    #[test]
    fn changed_fields_returns_paths_of_differing_values() {
        let old = json!({"a": {"b.c": 1, "same": 1}, "grown": [1], "list": [{"x": 1}, {"x": 2}], "gone": null});
        let new = json!({"a": {"b.c": 2, "same": 1}, "grown": [1, 2], "list": [{"x": 1}, {"x": 3}]});
        assert_eq!(changed_fields(&old, &new), ["a['b.c']", "gone", "grown", "list[1].x"]);
    }

    #[test]
    fn comparison_uses_copy_awaiting_promotion_instead_of_live_standby_object() {
        let feed = |name: &str, alias| Feed { cluster: name.into(), alias: Some(alias), ..Feed::default() };
        let a = feed("a", Alias::Primary);
        let b = feed("b", Alias::Standby);
        let mut joiner = Joiner::new(&a, &b);
        let live = |cluster, name| row(cluster, name, 1, json!({}));
        let waiting = with(live("b", "2"), |row| row.waiting = true);
        let own = row("b", "2", 1, json!({"own": true}));
        let rows = [live("a", "1"), live("a", "2"), waiting, own, live("b", "3")];
        let mut joined: Vec<_> = rows.into_iter().filter_map(|stored| joiner.push(stored)).collect();
        joined.extend(joiner.finish());
        let compared: Vec<_> = joined.iter().map(|sides| sides.compare(Ignore::Status)).collect();
        assert_eq!(compared, [Comparison::OnlyLeft, Comparison::Same, Comparison::OnlyRight]);
        assert!(joiner.finish().is_none());
    }
}
