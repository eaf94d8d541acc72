//! Reports the kinds whose replication is paused, under the checks `encryption` and `api-versions`.

use common_text::count;
use etcd_sync_core::link::paused::Pause;
use etcd_sync_model::findings::{Checked, Level, Report, WarningId};

use super::SwitchObservation;

pub fn check_withheld(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let fix = "add the encryption key to the standby. To switch without these changes, pass --accept encryption";
    for (resource, pause) in &report.require(&seen.standby)?.record.paused_kinds.0 {
        if matches!(pause, Pause::Unreadable { .. }) {
            report.fail(pause.line(resource), fix);
        }
    }
    Ok(())
}

/// Fails only if the standby lacks objects, not if just its CRD differs.
pub fn check_others(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let mut paused = report.require(&seen.standby)?.record.paused_kinds.clone();
    paused.0.retain(|_, pause| !matches!(pause, Pause::Unreadable { .. }));
    if let Some(line) = paused.lines().next() {
        let kinds = count(paused.0.len() as u64, "kind");
        let level = if paused.lacks_objects() { Level::Fail } else { Level::Warn };
        let warning = WarningId::PausedKinds.about(&[&kinds, &line]);
        report.raise(level, warning, format!("{kinds} paused: {line}"), "run `etcd-sync status` to list them");
    }
    Ok(())
}
