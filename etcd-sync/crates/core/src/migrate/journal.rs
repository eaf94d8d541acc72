//! Converts the runs in the journal. It works on their JSON, which is a stored format and does not change.

use serde_json::{Value, json};

use super::phrases;

/// Steps that release 14450b8 stored under another name.
const RENAMED_STEPS: [(&str, &str); 2] = [("fence-primary", "mark-primary-demoted"), ("part", "find-divergence")];

/// The lists of planned steps, each with the field of its action and the field that had a phrase instead.
const PLANS: [[&str; 3]; 2] = [["plan", "action", "what"], ["replanned", "previous", "was"]];

/// Gives a stored run today's fields. A run that has them stays unchanged.
pub fn run(run: &mut Value) {
    for list in ["plan", "replanned", "steps"] {
        for entry in entries(run, list) {
            if let Some((_, name)) = RENAMED_STEPS.iter().find(|(old_name, _)| entry["step"] == *old_name) {
                entry["step"] = json!(name);
            }
        }
    }
    for [list, action, phrase] in PLANS {
        for entry in entries(run, list).filter(|entry| entry[action].is_null()) {
            if let Some(parsed) = entry[phrase].as_str().map(phrases::action) {
                entry[action] = parsed;
            }
        }
    }
    add_activation(run);
    add_start(run);
    add_account(run);
}

/// Release 14450b8 had no step `activate`. An open switch needs it, because objects wait after the upgrade.
fn add_activation(run: &mut Value) {
    let has_promoted = entries(run, "steps").any(|record| {
        record["step"] == "promote" && record["outcome"].is_object() && record["outcome"]["outcome"] != "failed"
    });
    if has_promoted || run["state"] != "open" {
        return;
    }
    let Some(plan) = run["plan"].as_array_mut() else { return };
    let position = |step: &str| plan.iter().position(|planned| planned["step"] == step);
    if let (Some(index), None) = (position("promote"), position("activate")) {
        plan.insert(index + 1, json!({"step": "activate", "action": {"type": "activate"}}));
    }
}

/// Releases up to c69e705d had no step `start`. An open switch needs it, because the activation may leave the pod block.
fn add_start(run: &mut Value) {
    if run["state"] != "open" {
        return;
    }
    let Some(plan) = run["plan"].as_array_mut() else { return };
    let has = |step: &str| plan.iter().any(|planned| planned["step"] == step);
    if has("activate") && !has("start") {
        plan.push(json!({"step": "start", "action": {"type": "start"}}));
    }
}

/// Before the account existed, a switch stored its loss in several fields, and its exceptions as text.
fn add_account(run: &mut Value) {
    if !run.is_object() || run["account"].is_object() {
        return;
    }
    let accepted = &run["accepted"];
    let mut entries = Vec::new();
    if accepted["missed"].as_u64().is_some_and(|missed| missed > 0) {
        let names = accepted["missedKeys"].as_array().cloned().unwrap_or_default();
        entries.push(json!({"cause": "missing", "count": accepted["missed"], "names": names}));
    }
    for (list, reviewed) in [("filtered", false), ("excluded", true)] {
        let described = |text| json!({"cause": "described", "text": text, "reviewed": reviewed, "count": 0});
        entries.extend(run[list].as_array().into_iter().flatten().map(described));
    }
    for (risk, cause) in [("livePrimary", "live-primary"), ("unchecked", "not-compared")] {
        if accepted[risk] == true {
            entries.push(json!({"cause": cause, "count": 0}));
        }
    }
    if !entries.is_empty() || run["loss"].is_object() {
        run["account"] = json!({"position": run["loss"], "entries": entries});
    }
}

fn entries<'a>(run: &'a mut Value, list: &str) -> impl Iterator<Item = &'a mut Value> {
    run.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
}
