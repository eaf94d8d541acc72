//! Classifies a cluster's objects by their replication state on the standby.

use std::collections::BTreeMap;

use common_object::job::json_has_ended;
use serde::Serialize;
use serde_json::Value;

use super::compare::{Comparison, Ignore, RowPair};
use super::replication::Replication;
use crate::decode::{has_mark, to_value};
use crate::kind::GroupResource;
use crate::row::Row;

/// The standby's state of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicationState {
    /// The standby has a live copy.
    Replicated,
    /// The standby has a copy that waits for the promotion.
    Waiting,
    /// The copy differs, is older than the last change, or cannot be compared.
    Different,
    /// The standby has no copy of this object in scope.
    Missing,
    /// The object is not replicated, for this reason.
    Filtered(String),
}

/// Object counts by [`ReplicationState`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Counts {
    /// All objects.
    pub objects: u64,
    /// See [`ReplicationState::Replicated`].
    pub replicated: u64,
    /// See [`ReplicationState::Waiting`].
    pub waiting: u64,
    /// See [`ReplicationState::Different`].
    pub different: u64,
    /// See [`ReplicationState::Missing`].
    pub missing: u64,
    /// See [`ReplicationState::Filtered`].
    pub filtered: u64,
    /// The filtered objects by reason.
    pub reasons: BTreeMap<String, u64>,
    /// The workloads whose copies run pods on the standby, now or after the promotion.
    pub would_start: u64,
}

/// Whether an object is a top-level workload that asks for pods.
pub fn runs_pods(row: &Row) -> bool {
    let requests_pods: fn(&Value) -> bool = match (row.resource.group.as_str(), row.resource.resource.as_str()) {
        ("apps", "deployments" | "statefulsets") => |object| object["spec"]["replicas"] != 0,
        ("apps", "replicasets") | ("", "replicationcontrollers") if row.owner_uid.is_empty() => {
            |object| object["spec"]["replicas"] != 0
        }
        ("apps", "daemonsets") => |_| true,
        ("batch", "cronjobs") => |object| object["spec"]["suspend"] != true,
        ("batch", "jobs") => |object| object["spec"]["suspend"] != true && !json_has_ended(object),
        _ => return false,
    };
    row.deleted_ms.is_none() && requests_pods(&to_value(&row.object).unwrap_or_default())
}

impl ReplicationState {
    /// Classifies the primary's row (left) against the standby's copy (right). Returns `None` if only the standby has
    /// the object.
    pub fn of(sides: &RowPair, replication: Option<&Replication>) -> Option<ReplicationState> {
        let object = sides.left.as_ref()?;
        match object.row.in_scope {
            Some(true) => {}
            Some(false) => return Some(ReplicationState::Filtered(object.row.scope_rule.clone())),
            None => return Some(ReplicationState::Filtered("the cluster is not part of the pair".to_owned())),
        }
        let Some(copy) = &sides.right else { return Some(ReplicationState::Missing) };
        // Redacted or unreadable values cannot be compared, so the checkpoint determines whether they were replicated.
        let is_covered_by_checkpoint = replication.map(|replication| replication.change(object).is_none());
        let is_redacted = object.row.resource == GroupResource::new("", "secrets")
            || sides.rows().any(|stored| has_mark(&stored.row.object.0));
        let is_equal = match sides.compare(Ignore::Status) {
            Comparison::Same | Comparison::Redacted(_) if is_redacted => {
                is_covered_by_checkpoint == Some(true)
                    && replication.is_some_and(|link| !link.may_have_skipped(&object.row))
            }
            Comparison::Same => is_covered_by_checkpoint != Some(false),
            Comparison::Unknown => {
                is_covered_by_checkpoint == Some(true) && replication.is_some_and(|link| !link.skips_changes())
            }
            _ => false,
        };
        Some(match (is_equal, copy.row.waiting) {
            (false, _) => ReplicationState::Different,
            (true, true) => ReplicationState::Waiting,
            (true, false) => ReplicationState::Replicated,
        })
    }
}

impl Counts {
    /// Counts an object. `copy` is the standby's row with its name.
    pub fn add(&mut self, state: &ReplicationState, copy: Option<&Row>) {
        self.objects += 1;
        match state {
            ReplicationState::Replicated => self.replicated += 1,
            ReplicationState::Waiting => self.waiting += 1,
            ReplicationState::Different => self.different += 1,
            ReplicationState::Missing => self.missing += 1,
            ReplicationState::Filtered(reason) => {
                self.filtered += 1;
                *self.reasons.entry(reason.clone()).or_default() += 1;
                // A standby object with the same name is not a replica, so it is excluded from `would_start`.
                return;
            }
        }
        self.would_start += u64::from(copy.is_some_and(runs_pods));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::decode::DO_NOT_APPLY;
    use crate::pair::samples::{row, with};
    use crate::query::parse_group_resource;
    use crate::row::Flag;

    #[test]
    fn objects_are_classified_by_replication_state() {
        let object = |replicas: u32| row("a", "web", 1, json!({"spec": {"replicas": replicas}}));
        let filtered = with(object(1), |row| (row.in_scope, row.scope_rule) = (Some(false), "rule".into()));
        let cases = [
            (object(1), Some(object(1)), ReplicationState::Replicated),
            (object(1), Some(with(object(1), |row| row.waiting = true)), ReplicationState::Waiting),
            (object(1), Some(object(0)), ReplicationState::Different),
            (
                with(object(0), |row| row.flag = Some(Flag::CannotBeDecrypted)),
                Some(object(0)),
                ReplicationState::Different,
            ),
            (object(1), None, ReplicationState::Missing),
            (filtered, Some(object(1)), ReplicationState::Filtered("rule".into())),
        ];
        let mut counts = Counts::default();
        for (left, right, state) in cases {
            let sides = RowPair { left: Some(left), right };
            assert_eq!(ReplicationState::of(&sides, None).as_ref(), Some(&state));
            counts.add(&state, sides.right.as_ref().map(|copy| &copy.row));
        }
        let Counts { objects, replicated, waiting, different, missing, filtered, would_start, reasons } = counts;
        assert_eq!([objects, replicated, waiting, different, missing, filtered, would_start], [6, 1, 1, 2, 1, 1, 2]);
        assert_eq!(reasons, [("rule".to_owned(), 1)].into());
        assert_eq!(ReplicationState::of(&RowPair { left: None, right: Some(object(1)) }, None), None);
    }

    #[test]
    fn redacted_object_is_classified_as_different_without_checkpoint() {
        let side = |cluster| Some(row(cluster, "web", 1, json!({"metadata": {"annotations": {DO_NOT_APPLY: "true"}}})));
        assert_eq!(
            ReplicationState::of(&RowPair { left: side("a"), right: side("b") }, None),
            Some(ReplicationState::Different)
        );
    }

    #[test]
    fn runs_pods_is_false_for_idle_or_owned_workloads() {
        let finished = json!({"status": {"conditions": [{"type": "Complete", "status": "True"}]}});
        let cases = [
            ("daemonsets.apps", "", json!({}), true),
            ("replicasets.apps", "", json!({"spec": {"replicas": 2}}), true),
            ("replicasets.apps", "deployment", json!({"spec": {"replicas": 2}}), false),
            ("cronjobs.batch", "", json!({"spec": {"suspend": true}}), false),
            ("jobs.batch", "cronjob", json!({}), true),
            ("jobs.batch", "", finished, false),
            ("configmaps", "", json!({}), false),
        ];
        for (resource, owner, object, runs) in cases {
            let set = |row: &mut Row| (row.resource, row.owner_uid) = (parse_group_resource(resource), owner.into());
            assert_eq!(runs_pods(&with(row("b", "x", 1, object), set).row), runs, "{resource} {owner}");
        }
    }
}
