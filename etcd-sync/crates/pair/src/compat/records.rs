//! Decodes stored records, whichever release wrote them.

use etcd_sync_core::link::state::{BadRecord, Condition};
use etcd_sync_model::journal::{Run, Step};
use serde_json::Value;

/// Steps that release 14450b8 stored under another name.
pub(crate) const RENAMED_STEPS: [(&str, Step); 2] =
    [("fence-primary", Step::MarkPrimaryDemoted), ("part", Step::FindDivergence)];

/// Decodes a journal entry. Fails if it is malformed or has a newer format.
pub fn run(value: &[u8]) -> Result<Run, BadRecord> {
    let Ok(mut run) = serde_json::from_slice::<Value>(value) else { return Run::decode(value) };
    for list in ["plan", "replanned", "steps"] {
        let entries = run.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for name in entries.filter_map(|entry| entry.get_mut("step")) {
            if let Some((_, step)) = RENAMED_STEPS.iter().find(|(old_name, _)| name == old_name) {
                *name = step.name().into();
            }
        }
    }
    super::plans::add_actions(&mut run);
    Run::decode(run.to_string().as_bytes())
}

/// Decodes the reason for a pause.
pub fn condition(value: &[u8]) -> Option<Condition> {
    let mut fields: serde_json::Map<String, Value> = serde_json::from_slice(value).ok()?;
    if let Some(reason) = fields.remove("held") {
        fields.entry("paused").or_insert(reason);
    }
    serde_json::from_value(fields.into()).ok()
}
