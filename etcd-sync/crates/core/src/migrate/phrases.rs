//! Parses the phrases that releases up to 082be663 stored instead of a step's action. They are a stored format, so
//! never reword them.

use serde_json::{Value, json};

/// The type of an action, and its phrase with `{field}` placeholders. The first match applies.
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

/// Each reason for a skipped step, and its phrase without [`SKIPPED`].
const SKIP_PHRASES: &[(&str, &str)] = &[
    ("demotion-disabled", "--mark-primary-demoted=false is given"),
    ("demotion-disabled", "--fence-primary is not given"),
    ("no-domain", "no --domain is given"),
    ("no-lookup-pod", "no --lookup-pod is given"),
    ("no-api-server", "no API server of the standby is known (--standby-api-server)"),
    ("nothing-to-restart", "nothing is to be restarted"),
    ("nothing-to-save", "nothing to save"),
    ("nothing-to-save", "nothing has to be saved"),
];

/// The JSON of the action. The phrases of a rejoin stay text, because its plan is never compared.
pub(super) fn action(text: &str) -> Value {
    if let Some(text) = text.strip_prefix(SKIPPED) {
        let known = SKIP_PHRASES.iter().find(|(_, phrase)| *phrase == text);
        let reason = known.map_or_else(|| json!({ "unusable": text }), |(reason, _)| json!(reason));
        return json!({"type": "skip", "reason": reason});
    }
    let known = PHRASES.iter().find_map(|(kind, template)| parse_template(kind, template, text));
    known.unwrap_or_else(|| json!({"type": "described", "text": text}))
}

/// Parses `text` with a phrase template. Matches from the right, because a label selector can contain " in ".
fn parse_template(kind: &str, template: &str, text: &str) -> Option<Value> {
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
    rest.is_empty().then_some(action)
}

/// The separator of a field that is a list.
fn separator(field: &str) -> Option<&'static str> {
    match field {
        "selectors" => Some("; "),
        "endpoints" | "addresses" => Some(", "),
        _ => None,
    }
}
