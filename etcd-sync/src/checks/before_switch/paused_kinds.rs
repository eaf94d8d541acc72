//! Reports the kinds whose replication is paused, under the checks `encryption` and `api-versions`.

use std::collections::BTreeMap;

use common_text::count;
use etcd_sync_core::link::paused::{Pause, Paused};
use etcd_sync_model::findings::{Check, Finding, Level, WarningId};

use super::facts::Facts;

/// Reports each paused kind. Fails only if the standby lacks objects, not if just its CRD differs.
pub fn decide(facts: &Facts) -> Vec<Finding> {
    let Ok(standby) = &facts.standby else { return Vec::new() };
    let (withheld, others): (BTreeMap<_, _>, _) =
        standby.paused_kinds.0.clone().into_iter().partition(|(_, pause)| matches!(pause, Pause::Unreadable { .. }));
    let fix = "add the encryption key to the standby. To switch without these changes, pass --accept encryption";
    let mut findings: Vec<Finding> =
        withheld.iter().map(|(resource, pause)| Finding::fail(Check::Encryption, pause.line(resource), fix)).collect();
    let paused = Paused(others);
    if let Some(line) = paused.lines().next() {
        let kinds = count(paused.0.len() as u64, "kind");
        let evidence = format!("{kinds} paused: {line}");
        let level = if paused.lacks_objects() { Level::Fail } else { Level::Warn };
        findings.push(
            Finding::warn(
                Check::ApiVersions,
                WarningId::PausedKinds.about(&[&kinds, &line]),
                evidence,
                "run `etcd-sync status` to list them",
            )
            .with_level(level),
        );
    }
    findings
}
