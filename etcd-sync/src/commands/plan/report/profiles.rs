//! The part of the plan that is about resource profiles.

use std::collections::BTreeMap;

use etcd_sync_model::compare::plan::Group;
use etcd_sync_model::compare::profiled::{Copies, ProfileFindings};

/// Renders the findings, or an empty string if there are none. With a pod block, no copied operator acts on a
/// resource without a profile, and the preflight warns about those that another program may access.
pub(super) fn text(found: &ProfileFindings, has_pod_block: bool) -> String {
    let mut text = String::new();
    if !found.without_profile.is_empty() && !has_pod_block {
        text += "\nCustom resources without a profile. They are copied, but it is not known whether that is safe \
                 (docs/scope.md):\n";
        text.extend(found.without_profile.iter().map(|(resource, count)| format!("{count:>9}  {resource}\n")));
    }
    text + &copies(
        "Copies of resources that are now cluster-local. They are no longer updated, and are not deleted:",
        &found.now_local,
    )
}

fn copies(heading: &str, resources: &BTreeMap<String, Copies>) -> String {
    if resources.is_empty() {
        return String::new();
    }
    let row = |name: &str, group: &Group| {
        let keys: String = group.keys.iter().map(|key| format!("             {key}\n")).collect();
        if group.count == 0 { String::new() } else { format!("{:>9}  {name}\n{keys}", group.count) }
    };
    let rows = resources.iter().map(|(resource, copies)| {
        row(resource, &copies.objects) + &row(&format!("dependents of {resource}"), &copies.dependents)
    });
    format!("\n{heading}\n{}", rows.collect::<String>())
}
