//! Translates between typed plans and the phrases that releases up to 082be663 store and compare.
//!
//! The phrases are a storage format, so never reword them. The plan of a rejoin is never compared, so its
//! phrases need no translation.

use bytes::Bytes;
use etcd_sync_model::journal::{Action, PlannedStep, Run, SkipReason, Step};
use serde::Deserialize;
use serde_json::{Value, json};

/// JSON field names in a stored run, as `[list, typed action, legacy phrase]`.
const LISTS: [[&str; 3]; 2] = [["plan", "action", "what"], ["replanned", "previous", "was"]];

/// The type of an [`Action`], and its phrase with `{field}` placeholders. The first match applies in both directions.
const PHRASES: &[(&str, &str)] = &[
    ("preflight", "check everything that must hold"),
    ("restart-if-installed", "restart {selectors}, where it is installed; before Elasticsearch run {command}"),
    ("restart-if-installed", "restart {selectors}, where it is installed"),
    ("demote", "mark the primary ({endpoints}) as demoted"),
    ("stop-writers", "run {command}, and wait until nobody writes to the primary's etcd any more"),
    ("stop-writers", "show how to stop the primary's API servers, and wait until nobody writes to its etcd any more"),
    ("drain", "wait until the standby has the primary's last revision"),
    ("compare", "compare all keys and values, exactly"),
    ("promote", "make the standby ({endpoints}) primary"),
    ("activate", "put in place what waits: volumes, unbound claims"),
    ("check-client-port", "see whether the old primary's etcd can be reached"),
    ("update-dns", "point {domain} at {addresses}, through {server}"),
    ("switch-dns", "point {domain} at {addresses}: run {command}"),
    ("switch-dns", "show the change that points {domain} at {addresses}, and wait for it"),
    ("verify-dns", "wait until every name server answers {addresses}"),
    ("resolve-in-pod", "look {domain} up in {pod}, restarting CoreDNS while the answer is old"),
    ("restart", "restart {selectors} in {workloadClusters} workload clusters; before Elasticsearch run {command}"),
    ("restart", "restart {selectors} in {workloadClusters} workload clusters"),
    ("restart", "restart {selectors}; before Elasticsearch run {command}"),
    ("restart", "restart {selectors}"),
    // The remaining phrases are those of release 14450b8.
    ("preflight", "look at everything that must hold"),
    ("demote", "mark the primary ({endpoints}) as handed over: its role becomes fenced"),
    (
        "promote",
        "make the standby ({endpoints}) primary: from then on no synchronizer can write to it, whatever still runs",
    ),
    ("check-client-port", "look whether the old primary's etcd can still be reached"),
    ("update-dns", "point {domain} at {addresses}, with an update to {server}"),
    ("verify-dns", "wait until all name servers and resolvers answer {addresses} for {domain}"),
];

const SKIPPED: &str = "skipped: ";

/// The legacy text of each skip reason, without the [`SKIPPED`] prefix. Release 082be663 uses each reason's first
/// entry.
const SKIP_PHRASES: &[(SkipReason, &str)] = &[
    (SkipReason::DemotionDisabled, "--mark-primary-demoted=false is given"),
    (SkipReason::DemotionDisabled, "--fence-primary is not given"),
    (SkipReason::NoDomain, "no --domain is given"),
    (SkipReason::NoLookupPod, "no --lookup-pod is given"),
    (SkipReason::NoApiServer, "no API server of the standby is known (--standby-api-server)"),
    (SkipReason::NothingToRestart, "nothing is to be restarted"),
    (SkipReason::NothingToSave, "nothing to save"),
    (SkipReason::NothingToSave, "nothing has to be saved"),
];

/// Encodes a journal entry with the phrases that c497b89 and 082be663 need to resume the run.
pub fn encode(run: &Run) -> Bytes {
    if !run.command.is_switch() {
        return run.encode();
    }
    let mut stored: Value = serde_json::from_slice(&run.encode()).expect("a run is encoded as JSON");
    for [list, action, text] in LISTS {
        for entry in entries(&mut stored, list) {
            if let Some(phrase) = phrase(&entry[action]) {
                entry[text] = phrase.into();
            }
        }
    }
    stored.to_string().into()
}

/// Updates the plan of an unpromoted switch where an earlier release planned it differently for the same flags.
pub fn upgrade(stored: &mut Run, plan: &[PlannedStep], has_platform: bool) {
    if stored.is_finished(Step::Promote) {
        return;
    }
    // Only 14450b8 has no step `activate`.
    let is_first_release = stored.plan.iter().all(|planned| planned.step != Step::Activate);
    if is_first_release && let Some(index) = stored.plan.iter().position(|planned| planned.step == Step::Promote) {
        stored.plan.insert(index + 1, PlannedStep { step: Step::Activate, action: Action::Activate });
    }
    let Some(restart) = stored.plan.iter_mut().find(|planned| planned.step == Step::RestartFirst) else { return };
    let is_outdated = match restart.action {
        // 14450b8 and c497b89 planned the platform's restarts without checking that it is installed.
        Action::RestartIfInstalled { command: None, .. } => !has_platform && !stored.without_platform,
        // 14450b8 gave this reason for every skipped restart.
        Action::Skip { reason: SkipReason::NoApiServer } => is_first_release,
        _ => false,
    };
    let skipped = PlannedStep { step: Step::RestartFirst, action: SkipReason::NothingToRestart.into() };
    if is_outdated && plan.contains(&skipped) {
        *restart = skipped;
    }
}

/// Derives the action from the phrase wherever a stored run has no action that this release can read.
pub(crate) fn add_actions(run: &mut Value) {
    for [list, action, text] in LISTS {
        for entry in entries(run, list).filter(|entry| Action::deserialize(&entry[action]).is_err()) {
            if let Some(parsed) = entry[text].as_str().map(parse) {
                entry[action] = json!(parsed);
            }
        }
    }
}

fn entries<'a>(run: &'a mut Value, list: &str) -> impl Iterator<Item = &'a mut Value> {
    run.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
}

fn parse(text: &str) -> Action {
    if let Some(text) = text.strip_prefix(SKIPPED) {
        let known = SKIP_PHRASES.iter().find(|(_, phrase)| *phrase == text);
        return known.map_or_else(|| SkipReason::Unusable(text.to_owned()), |(reason, _)| reason.clone()).into();
    }
    let known = PHRASES.iter().find_map(|(kind, template)| parse_template(kind, template, text));
    known.unwrap_or_else(|| Action::Described { text: text.to_owned() })
}

/// Parses `text` with a phrase template. Matches from the right, because a label selector can contain " in ".
fn parse_template(kind: &str, template: &str, text: &str) -> Option<Action> {
    let mut parts = template.rsplit(['{', '}']).peekable();
    let mut action = json!({ "type": kind });
    let mut rest = text.strip_suffix(parts.next()?)?;
    while let (Some(field), Some(literal)) = (parts.next(), parts.next()) {
        let value;
        (rest, value) = match parts.peek() {
            Some(_) => rest.rsplit_once(literal)?,
            None => ("", rest.strip_prefix(literal)?),
        };
        action[field] = match separator(field) {
            Some(separator) => value.split(separator).collect(),
            None if field == "workloadClusters" => value.parse::<u64>().ok()?.into(),
            None => value.into(),
        };
    }
    serde_json::from_value(action).ok().filter(|_| rest.is_empty())
}

fn phrase(action: &Value) -> Option<String> {
    if let Some((_, phrase)) = SKIP_PHRASES.iter().find(|(reason, _)| json!(reason) == action["reason"]) {
        return Some(format!("{SKIPPED}{phrase}"));
    }
    // Literals and field names alternate.
    let fill = |(index, part): (usize, &str)| match &action[part] {
        _ if index % 2 == 0 => Some(part.to_owned()),
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        Value::Array(items) => Some(items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(separator(part)?)),
        number => Some(number.to_string()),
    };
    let mut templates = PHRASES.iter().filter(|(kind, _)| action["type"] == *kind);
    templates.find_map(|(_, template)| template.split(['{', '}']).enumerate().map(fill).collect())
}

/// The separator of a field that is a list.
fn separator(field: &str) -> Option<&'static str> {
    match field {
        "selectors" => Some("; "),
        "endpoints" | "addresses" => Some(", "),
        _ => None,
    }
}
