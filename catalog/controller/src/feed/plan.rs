//! Decides which resources a feed reads, and in which versions.

use std::collections::{BTreeMap, BTreeSet};

use etcd_sync_catalog_core::decode::{built_in, stored_resource};
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use serde::Deserialize;

use super::target::{ServedResource, Target};

/// Maximum number of names in the lists of one PediaCluster.
const NAMES_MAX: usize = 2_000;

/// The resources that a PediaCluster asks for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Selection {
    pub groups: Vec<GroupSelection>,
    pub all_custom_resources: bool,
    pub ignore_leases: bool,
}

/// An entry of `syncResources`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GroupSelection {
    pub group: String,
    pub versions: Vec<String>,
    pub resources: Vec<String>,
    pub events_involved_resources: Vec<String>,
}

/// The result of matching a selection with a cluster's resources.
#[derive(Debug, Default)]
pub struct Plan {
    /// The API versions to read for each resource. The first is the main version; the others are stored as copies.
    pub targets: BTreeMap<GroupResource, Vec<Target>>,
    pub not_served: Vec<String>,
    /// Redacted resources that are read in only one API version, because a redacted field's path can differ in others.
    pub single_version: Vec<String>,
}

/// The limit that a selection exceeds.
#[derive(Debug, thiserror::Error)]
pub enum SelectionTooLarge {
    #[error("syncResources has {count} names, and the limit is {NAMES_MAX}. Use \"*\" for whole groups")]
    Names { count: usize },
    #[error("a name in syncResources has {length} bytes, and the limit is 253")]
    NameLength { length: usize },
}

impl Selection {
    /// Refuses lists that are too long to be matched quickly.
    pub fn check_size(&self) -> Result<(), SelectionTooLarge> {
        let names = self.groups.iter().flat_map(|entry| {
            [&entry.group]
                .into_iter()
                .chain(&entry.versions)
                .chain(&entry.resources)
                .chain(&entry.events_involved_resources)
        });
        match (names.clone().count(), names.map(String::len).max().unwrap_or(0)) {
            (count, _) if count > NAMES_MAX => Err(SelectionTooLarge::Names { count }),
            (_, length) if length > 253 => Err(SelectionTooLarge::NameLength { length }),
            _ => Ok(()),
        }
    }

    /// Whether the plan depends on the discovery data of a group.
    pub fn needs_group(&self, group: &str) -> bool {
        let needs_events =
            |entry: &GroupSelection| entry.group == "events.k8s.io" || !entry.events_involved_resources.is_empty();
        self.groups
            .iter()
            .any(|entry| entry.group == "*" || entry.group == group || group.is_empty() && needs_events(entry))
    }

    /// Whether the selection asks for a stored resource, whatever the cluster serves now.
    pub fn selects(&self, kind: &Kind) -> bool {
        let in_group = self.groups.iter().filter(|entry| entry.group == "*" || entry.group == kind.resource.group);
        let is_named = in_group.flat_map(|entry| &entry.resources).any(|name| is_named(kind, name));
        (is_named || self.all_custom_resources && built_in(&kind.resource).is_none()) && !self.ignores(&kind.resource)
    }

    /// Matches the selection with the served resources. The first entry that names a resource decides its main version.
    pub fn plan(
        &self,
        served: &BTreeMap<GroupResource, ServedResource>,
        is_redacted: impl Fn(&GroupResource) -> bool,
    ) -> Plan {
        let mut plan = Plan::default();
        let mut involved = BTreeSet::new();
        let mut versions_by_resource: BTreeMap<&GroupResource, Vec<&str>> = BTreeMap::new();
        for entry in &self.groups {
            let in_group = served.values().filter(|one| entry.group == "*" || entry.group == one.kind.resource.group);
            let in_group: Vec<&ServedResource> = in_group.collect();
            for name in &entry.resources {
                let mut is_matched = false;
                for one in in_group.iter().filter(|one| is_named(&one.kind, name)) {
                    let resource = stored_resource(&one.kind.resource.group, &one.kind.resource.resource);
                    let Some((resource, one)) = served.get_key_value(&resource) else { continue };
                    let mut versions = one.selected_versions(&entry.versions);
                    if versions.is_empty() {
                        continue;
                    }
                    is_matched = true;
                    if entry.events_involved_resources.iter().any(|name| is_named(&one.kind, name)) {
                        involved.insert((resource.group.clone(), one.kind.kind.clone()));
                    }
                    let planned_versions = versions_by_resource.entry(resource).or_default();
                    versions.retain(|version| !planned_versions.contains(version));
                    planned_versions.extend(versions);
                }
                if !is_matched {
                    plan.not_served.push(GroupResource::new(&entry.group, name).to_string().escape_debug().to_string());
                }
            }
        }
        for (resource, one) in served.iter().filter(|(_, one)| one.is_custom && self.all_custom_resources) {
            versions_by_resource.entry(resource).or_insert_with(|| one.selected_versions(&[]));
        }
        for (resource, versions) in versions_by_resource.into_iter().filter(|(resource, _)| !self.ignores(resource)) {
            let mut targets = served[resource].targets(&versions);
            if targets.len() > 1 && is_redacted(resource) {
                targets = served[resource].targets(&versions[..1]);
                plan.single_version.push(resource.to_string());
            }
            plan.targets.insert(resource.clone(), targets);
        }
        if let Some(events) = served.get(&GroupResource::new("", "events")).filter(|_| !involved.is_empty()) {
            let mut targets = events.targets(&events.selected_versions(&[]));
            targets[0].involved_object_kinds = Some(involved);
            plan.targets.entry(events.kind.resource.clone()).or_insert(targets);
        }
        plan
    }

    fn ignores(&self, resource: &GroupResource) -> bool {
        self.ignore_leases && *resource == GroupResource::new("coordination.k8s.io", "leases")
    }
}

fn is_named(kind: &Kind, name: &str) -> bool {
    name == "*" || name.eq_ignore_ascii_case(&kind.resource.resource) || name.eq_ignore_ascii_case(&kind.singular)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn plan(groups: Value, selection: Selection) -> Plan {
        let served = [
            ("", "Event", "v1"),
            ("", "Pod", "v1"),
            ("apps", "Deployment", "v1"),
            ("coordination.k8s.io", "Lease", "v1"),
            ("events.k8s.io", "Event", "v1"),
            ("example.com", "Widget", "v2 v1"),
            ("example.org", "Gadget", "v4 v3 v2 v1"),
            ("example.org", "Password", "v2 v1"),
        ];
        let served = served.map(|(group, kind, versions)| {
            let singular = kind.to_lowercase();
            let resource = GroupResource::new(group, &format!("{singular}s"));
            let versions = versions.split(' ').map(String::from).collect();
            let mut kind =
                Kind { resource: resource.clone(), kind: kind.into(), singular, versions, ..Kind::default() };
            kind.same_in_all_versions = group == "example.com";
            let is_custom = group.starts_with("example.");
            (resource, ServedResource { kind, storage_version: is_custom.then(|| "v1".to_owned()), is_custom })
        });
        let selection = Selection { groups: serde_json::from_value(groups).unwrap(), ..selection };
        selection.plan(&served.into(), |resource| resource.resource == "passwords")
    }

    fn paths(plan: &Plan) -> Vec<String> {
        plan.targets.values().flatten().map(Target::path).filter(|path| !path.contains("example.org")).collect()
    }

    #[test]
    fn resource_with_conversion_webhook_is_read_in_each_selected_version() {
        let versions = |resource: &str, lists: &[&[&str]]| {
            let entry = |named| json!({"group": "example.org", "resources": [resource], "versions": named});
            let plan = plan(lists.iter().map(entry).collect(), Selection::default());
            Vec::from_iter(plan.targets.into_values().flatten().map(|target| target.version)).join(" ")
        };
        assert_eq!(versions("gadgets", &[&[]]), "v1 v4 v3 v2");
        assert_eq!(versions("gadgets", &[&["v2", "v3", "v9"]]), "v3 v2");
        assert_eq!(versions("gadgets", &[&["v2"], &["v4", "v2"]]), "v2 v4");
        assert_eq!([versions("passwords", &[&[]]), versions("passwords", &[&["*"]])], ["v1", "v1"]);
    }

    #[test]
    fn plan_matches_singular_and_plural_names_and_reports_unserved_resources() {
        let groups = json!([
            {"group": "apps", "versions": ["v1beta1"], "resources": ["Deployment", "deployments", "pods"]},
            {"group": "example.com", "versions": ["v3"], "resources": ["widgets"]},
            {"group": "example.com", "versions": ["v3", "v2"], "resources": ["widget"]},
        ]);
        let plan = plan(groups, Selection::default());
        assert_eq!(paths(&plan), ["/apis/apps/v1/deployments", "/apis/example.com/v2/widgets"]);
        assert_eq!(plan.not_served, ["pods.apps", "widgets.example.com"]);
    }

    #[test]
    fn wildcard_selection_reads_one_event_api_group_and_can_exclude_leases() {
        let selection = Selection { ignore_leases: true, ..Selection::default() };
        let expected = ["/api/v1/events", "/api/v1/pods", "/apis/apps/v1/deployments", "/apis/example.com/v1/widgets"];
        assert_eq!(paths(&plan(json!([{"group": "*", "resources": ["*"]}]), selection)), expected);
        let selection = Selection { all_custom_resources: true, ..Selection::default() };
        assert_eq!(paths(&plan(json!([]), selection)), ["/apis/example.com/v1/widgets"]);
    }

    #[test]
    fn events_are_filtered_by_involved_kind_unless_selected_explicitly() {
        let apps = json!({"group": "apps", "resources": ["*"], "eventsInvolvedResources": ["deployment"]});
        let involved = |groups| {
            plan(groups, Selection::default()).targets[&GroupResource::new("", "events")][0]
                .involved_object_kinds
                .clone()
        };
        assert_eq!(involved(json!([apps])), Some([("apps".to_owned(), "Deployment".to_owned())].into()));
        assert_eq!(involved(json!([apps, {"group": "events.k8s.io", "resources": ["events"]}])), None);
    }

    #[test]
    fn selection_with_too_many_names_is_rejected() {
        let check = |count| {
            let groups = vec![GroupSelection { resources: vec!["a".into(); count], ..GroupSelection::default() }];
            Selection { groups, ..Selection::default() }.check_size()
        };
        assert!(check(NAMES_MAX - 1).is_ok() && check(NAMES_MAX).unwrap_err().to_string().contains("2001 names"));
    }
}
