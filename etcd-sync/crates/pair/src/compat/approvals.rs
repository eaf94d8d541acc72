//! Stores approvals and approval requests in a form that releases c497b89 and 082be663 can use, and reads the records
//! of those releases.
//!
//! Those releases store the evidence as a sentence in the field `evidence`, and compare the sentences. Their `accept`
//! copies only that field, so the translation must be lossless in both directions.

use bytes::Bytes;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, Evidence};
use etcd_sync_core::link::state::BadRecord;
use serde::Deserialize;
use serde_json::{Value, json};

const TEXT: &str = "evidence";
const DATA: &str = "evidenceData";

/// The frozen sentence for each kind of [`Evidence`]. `{field}` is a string, `{#field}` a number, and `{@field}` one of
/// [`CLAUSES`]. The first match applies.
const SENTENCES: &[(&str, &str)] = &[
    ("other-cluster", "the primary is cluster {found}, the record names {recorded}"),
    ("primary-raft", "{@contradiction}"),
    ("standby-raft", "{@contradiction}; the record is from {from}"),
    ("recorded-key", "{@conflict}"),
    ("witness-missing", "its revision {#revision} is not the change of {key} that was followed"),
    ("value-differs", "{key} has another value at revision {#revision} than the one that was mirrored"),
    ("unapplied-change", "it changed {key} at revision {#revision}, which was never applied here"),
    ("empty-primary", "the primary has no key in scope"),
    ("smaller-primary", "the primary has much less to synchronize than the standby"),
    ("overwrite-limit", "the first sync would replace more values than the limit"),
    ("deletion-limit", "a copy would take away more than the limit"),
    ("save-limit", "nothing proves the primary's history, and a copy would take away more than can be saved"),
    ("brake", "{@trigger}; {#applied} of them are gone here already"),
    ("brake", "{@trigger}"),
    ("unrecognized", "{text}"),
];

const CLAUSES: &[(&str, &str)] = &[
    ("revision-back", "its revision went back from {#seen} to {#now}"),
    ("index-back", "its raft log went back from entry {#seen} to {#now}"),
    (
        "distance-fell",
        "its raft log is another one (applied index - revision was at least {#seen}, and is at most {#now})",
    ),
    (
        "changed",
        "{key} was changed at revision {#found}, which was followed up to {#recorded}, where it had another value",
    ),
    ("created", "{key} was created at revision {#found}, but the one that was followed created it at {#recorded}"),
    (
        "key-count",
        "{#keys} keys of this standby are deleted on the primary within 60 s, or marked for deletion: the limit is \
         {#limit}",
    ),
    (
        "whole-prefix",
        "all {#keys} keys below {prefix} that this standby has are deleted on the primary within 60 s, or marked for \
         deletion",
    ),
    (
        "whole-resource",
        "all {#keys} {resource} that this standby has are deleted on the primary within 60 s, or marked for deletion",
    ),
    (
        "crd",
        "the CRD {name} is deleted on the primary, or marked for deletion, and this standby has {#objects} objects of it",
    ),
];

pub fn encode_request(request: &ApprovalRequest) -> Bytes {
    rewrite(&request.encode(), add_sentence)
}

pub fn encode_approval(approval: &Approval) -> Bytes {
    rewrite(&approval.encode(), add_sentence)
}

pub fn decode_request(value: &[u8]) -> Result<ApprovalRequest, BadRecord> {
    ApprovalRequest::decode(&rewrite(value, add_data))
}

pub fn decode_approval(value: &[u8]) -> Result<Approval, BadRecord> {
    Approval::decode(&rewrite(value, add_data))
}

/// Applies `change` to a record and to the earlier approvals in it. Invalid JSON is left for the decoder to report.
fn rewrite(value: &[u8], change: fn(&mut Value)) -> Bytes {
    let Ok(mut record) = serde_json::from_slice::<Value>(value) else { return Bytes::copy_from_slice(value) };
    change(&mut record);
    record.get_mut("earlier").and_then(Value::as_array_mut).into_iter().flatten().for_each(change);
    record.to_string().into()
}

fn add_sentence(record: &mut Value) {
    if let Some(sentence) = render(SENTENCES, &record[DATA]) {
        record[TEXT] = sentence.into();
    }
}

/// Parses the legacy sentence into typed evidence, unless the record already has valid typed evidence.
fn add_data(record: &mut Value) {
    let is_valid = |data: &Value| Evidence::deserialize(data).is_ok();
    let Some(text) = record[TEXT].as_str().filter(|_| !is_valid(&record[DATA])) else { return };
    // Accept only data that renders back to the same sentence, so that two sentences never become the same data.
    let is_exact = |data: &Value| is_valid(data) && render(SENTENCES, data).as_deref() == Some(text);
    record[DATA] = SENTENCES.iter().filter_map(|entry| parse(entry, text)).find(is_exact).unwrap_or_default();
}

fn render(templates: &[(&str, &str)], data: &Value) -> Option<String> {
    templates.iter().filter(|(kind, _)| data["kind"] == *kind).find_map(|(_, template)| {
        let mut parts = template.split('{');
        let mut text = parts.next()?.to_owned();
        for (field, literal) in parts.filter_map(|part| part.split_once('}')) {
            match field.split_at(1) {
                ("#", name) => text += &data[name].as_number()?.to_string(),
                ("@", name) => text += &render(CLAUSES, &data[name])?,
                _ => text += data[field].as_str()?,
            }
            text += literal;
        }
        Some(text)
    })
}

fn parse((kind, template): &(&str, &str), text: &str) -> Option<Value> {
    let mut data = json!({ "kind": kind });
    let mut parts = template.split('{');
    let mut rest = text.strip_prefix(parts.next()?)?;
    for (field, literal) in parts.filter_map(|part| part.split_once('}')) {
        // A string takes the longest match, because a key may contain the words that follow it.
        let is_shortest = field.starts_with('#') && !literal.is_empty();
        let (value, after) = if is_shortest { rest.split_once(literal) } else { rest.rsplit_once(literal) }?;
        match field.split_at(1) {
            ("#", name) => data[name] = Value::Number(value.parse().ok()?),
            ("@", name) => data[name] = CLAUSES.iter().find_map(|entry| parse(entry, value))?,
            _ => data[field] = value.into(),
        }
        rest = after;
    }
    rest.is_empty().then_some(data)
}
