//! Decides which resources a feed reads, and in which version.

use std::collections::{BTreeMap, BTreeSet};

use etcd_sync_catalog_core::decode::stored_resource;
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use serde::Deserialize;

/// The most names in the lists of one PediaCluster.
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

/// A resource that a cluster can list and watch.
#[derive(Clone, Debug, PartialEq)]
pub struct Served {
    /// The first version is the storage version of a custom resource, and the preferred version of any other.
    pub kind: Kind,
    pub is_custom: bool,
}

/// A resource to read.
#[derive(Clone, Debug, PartialEq)]
pub struct Target {
    pub kind: Kind,
    pub version: String,
    /// The groups and kinds whose events are kept, if this is the resource `events` and it was not selected as a whole.
    pub involved: Option<BTreeSet<(String, String)>>,
}

/// The result of matching a selection with a cluster's resources.
#[derive(Debug, Default)]
pub struct Plan {
    pub targets: BTreeMap<GroupResource, Target>,
    pub not_served: Vec<String>,
}

impl Selection {
    /// Refuses lists that are too long to be matched quickly.
    pub fn check_size(&self) -> Result<(), String> {
        let names = self.groups.iter().flat_map(|entry| {
            [&entry.group]
                .into_iter()
                .chain(&entry.versions)
                .chain(&entry.resources)
                .chain(&entry.events_involved_resources)
        });
        match (names.clone().count(), names.map(String::len).max().unwrap_or(0)) {
            (count, _) if count > NAMES_MAX => Err(format!(
                "syncResources has {count} names, and the limit is {NAMES_MAX}. Use \"*\" for whole groups"
            )),
            (_, length) if length > 253 => {
                Err(format!("a name in syncResources has {length} bytes, and the limit is 253"))
            }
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

    /// Matches the selection with the served resources. The first entry that names a resource decides its version.
    pub fn plan(&self, served: &BTreeMap<GroupResource, Served>) -> Plan {
        let (mut plan, mut involved) = (Plan::default(), BTreeSet::new());
        for entry in &self.groups {
            let in_group = served.values().filter(|one| entry.group == "*" || entry.group == one.kind.resource.group);
            let in_group: Vec<&Served> = in_group.collect();
            for name in &entry.resources {
                let mut is_matched = false;
                for one in in_group.iter().filter(|one| is_named(&one.kind, name)) {
                    let resource = stored_resource(&one.kind.resource.group, &one.kind.resource.resource);
                    let Some(one) = served.get(&resource) else { continue };
                    let Some(version) = version(one, &entry.versions) else { continue };
                    is_matched = true;
                    if entry.events_involved_resources.iter().any(|name| is_named(&one.kind, name)) {
                        involved.insert((resource.group.clone(), one.kind.kind.clone()));
                    }
                    plan.targets.entry(resource).or_insert_with(|| Target::new(one, version));
                }
                if !is_matched {
                    plan.not_served.push(GroupResource::new(&entry.group, name).to_string().escape_debug().to_string());
                }
            }
        }
        for one in served.values().filter(|one| one.is_custom && self.all_custom_resources) {
            plan.targets.entry(one.kind.resource.clone()).or_insert_with(|| Target::new(one, &one.kind.versions[0]));
        }
        if let Some(events) = served.get(&GroupResource::new("", "events")).filter(|_| !involved.is_empty()) {
            let target = Target { involved: Some(involved), ..Target::new(events, &events.kind.versions[0]) };
            plan.targets.entry(events.kind.resource.clone()).or_insert(target);
        }
        if self.ignore_leases {
            plan.targets.remove(&GroupResource::new("coordination.k8s.io", "leases"));
        }
        plan
    }
}

impl Target {
    fn new(served: &Served, version: &str) -> Target {
        let mut kind = served.kind.clone();
        if !kind.same_in_all_versions {
            kind.versions = vec![version.to_owned()];
        }
        Target { kind, version: version.to_owned(), involved: None }
    }

    /// The URL path of the objects in all namespaces.
    pub fn path(&self) -> String {
        let GroupResource { group, resource } = &self.kind.resource;
        match group.is_empty() {
            true => format!("/api/{}/{resource}", self.version),
            false => format!("/apis/{group}/{}/{resource}", self.version),
        }
    }
}

fn is_named(kind: &Kind, name: &str) -> bool {
    name == "*" || name.eq_ignore_ascii_case(&kind.resource.resource) || name.eq_ignore_ascii_case(&kind.singular)
}

/// As in Clusterpedia, a built-in resource is read even if none of the wanted versions is served.
fn version<'a>(served: &'a Served, wanted: &[String]) -> Option<&'a String> {
    let is_wanted = |version: &&String| wanted.is_empty() || wanted.iter().any(|one| one == "*" || one == *version);
    let versions = &served.kind.versions;
    versions.iter().find(is_wanted).or(versions.first().filter(|_| !served.is_custom))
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
            ("example.com", "Widget", "v1 v2"),
        ];
        let served = served.map(|(group, kind, versions)| {
            let singular = kind.to_lowercase();
            let resource = GroupResource::new(group, &format!("{singular}s"));
            let versions = versions.split(' ').map(String::from).collect();
            let kind = Kind { resource: resource.clone(), kind: kind.into(), singular, versions, ..Kind::default() };
            (resource, Served { kind, is_custom: group == "example.com" })
        });
        Selection { groups: serde_json::from_value(groups).unwrap(), ..selection }.plan(&served.into())
    }

    fn paths(plan: &Plan) -> Vec<String> {
        plan.targets.values().map(Target::path).collect()
    }

    #[test]
    fn names_are_singular_or_plural_and_unknown_ones_are_reported() {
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
    fn the_wildcard_reads_events_once_and_can_skip_leases() {
        let selection = Selection { ignore_leases: true, ..Selection::default() };
        let expected = ["/api/v1/events", "/api/v1/pods", "/apis/apps/v1/deployments", "/apis/example.com/v1/widgets"];
        assert_eq!(paths(&plan(json!([{"group": "*", "resources": ["*"]}]), selection)), expected);
        let selection = Selection { all_custom_resources: true, ..Selection::default() };
        assert_eq!(paths(&plan(json!([]), selection)), ["/apis/example.com/v1/widgets"]);
    }

    #[test]
    fn events_are_filtered_unless_they_are_selected() {
        let apps = json!({"group": "apps", "resources": ["*"], "eventsInvolvedResources": ["deployment"]});
        let involved =
            |groups| plan(groups, Selection::default()).targets[&GroupResource::new("", "events")].involved.clone();
        assert_eq!(involved(json!([apps])), Some([("apps".to_owned(), "Deployment".to_owned())].into()));
        assert_eq!(involved(json!([apps, {"group": "events.k8s.io", "resources": ["events"]}])), None);
    }

    #[test]
    fn the_number_of_names_is_limited() {
        let check = |count| {
            let groups = vec![GroupSelection { resources: vec!["a".into(); count], ..GroupSelection::default() }];
            Selection { groups, ..Selection::default() }.check_size()
        };
        assert!(check(NAMES_MAX - 1).is_ok() && check(NAMES_MAX).unwrap_err().contains("2001 names"));
    }
}
