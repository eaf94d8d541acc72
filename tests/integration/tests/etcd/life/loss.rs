//! Compares the loss that a command states with the loss that the model knows.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::model::Model;

type Keys<'a> = BTreeSet<&'a str>;

/// Checks the account of a switch. Call it before the model records the promotion.
pub fn check_switch(model: &Model, document: &Value) -> Result<()> {
    let account = &document["account"];
    let (primary, standby) = (&model.clusters[model.serving], &model.clusters[model.other()]);
    let changed = primary.unshared.keys().chain(standby.unshared.keys());
    let lost: Keys =
        changed.filter(|key| primary.data.get(*key) != standby.data.get(*key)).map(String::as_str).collect();

    // The standby cannot know that the unreachable primary has also deleted a key that a client deleted there.
    let is_deleted_on_both = |key: &str| {
        [primary, standby].iter().all(|cluster| cluster.unshared.contains_key(key) && !cluster.data.contains_key(key))
    };
    let mut named = Keys::new();
    for entry in list(&account["entries"])?.iter().filter(|entry| entry["effect"] == "loss") {
        let names: Keys = list(&entry["names"])?.iter().filter_map(Value::as_str).collect();
        let is_true = names.difference(&lost).all(|key| is_deleted_on_both(key));
        ensure!(is_true, "the account names keys that were not lost: {entry}. Lost: {lost:?}");
        ensure!(entry["count"] == names.len(), "the account counts keys that it does not name: {entry}");
        named.extend(names);
    }

    let applied = account["position"]["appliedRevision"].as_i64();
    let is_complete = account["complete"] == true;
    for key in &lost {
        let is_after_position = applied.zip(primary.unshared.get(*key)).is_some_and(|(applied, at)| *at > applied);
        let is_covered = is_after_position || named.contains(key) || !is_complete;
        ensure!(is_covered, "the account is complete, but does not cover the loss of {key}: {account}");
    }
    if let Some((applied, first_lost)) = applied.zip(primary.unshared.values().min()) {
        ensure!(applied < *first_lost, "the standby lacks revision {first_lost}, but the account is {account}");
    }
    for entry in list(&account["entries"])?.iter().filter(|entry| entry["effect"] == "unknown") {
        let is_unknown = !standby.unshared.is_empty() || entry["cause"] == "saved" && model.has_history_gap;
        ensure!(is_unknown, "the account of a healthy pair has a doubt: {entry}");
    }
    // A failover cannot know the primary's last writes, even if there were none.
    let is_proved = document["run"]["command"] == "switchover" && is_complete;
    ensure!(document["nothingLost"] == is_proved, "nothingLost is wrong: {}", document["recoveryPoint"]);
    Ok(())
}

/// Checks the result of `undo --reclaim`, which cannot read the cluster whose writes are lost.
pub fn check_reclaim(document: &Value) -> Result<()> {
    ensure!(document["loss"]["known"] == false, "a reclaim does not call its loss unknown: {document}");
    Ok(())
}

/// Checks the plan of a rejoin or a discard, by which the cluster without users gives up its own changes.
pub fn check_plan(model: &Model, document: &Value) -> Result<()> {
    let (command, plan) = (document["run"]["command"].as_str().unwrap_or_default(), &document["plan"]);
    let [written, deleted, older] = match command {
        "rejoin" => ["unreplicated", "deletedHere", "onlyHere"],
        _ => ["written", "deleted", "older"],
    };
    let (kept, other) = (&model.clusters[model.serving], &model.clusters[model.other()]);
    let changed = other.unshared.keys().map(String::as_str);
    let (lost_writes, lost_deletions): (Keys, Keys) = changed.partition(|key| other.data.contains_key(*key));

    let named = keys(&plan[written])?;
    // A discard keeps a local key with its last value. `record_health` checks that this value is still there.
    let stays = |key: &&str| command == "discard" && model.was_local_at_promotion(key) && !kept.data.contains_key(*key);
    let is_exact = named.is_subset(&lost_writes) && lost_writes.difference(&named).all(stays);
    ensure!(is_exact, "{command} names {named:?} as lost writes, instead of {lost_writes:?}");
    for key in lost_writes.difference(&named) {
        println!("       {key} stays as a local key");
    }

    let named = keys(&plan[deleted])?;
    ensure!(named.is_subset(&lost_deletions), "{command} names {named:?} as deleted, not only {lost_deletions:?}");
    for key in lost_deletions {
        let value = kept.data.get(key);
        let comes_back = value.is_some() && value == kept.at_promotion.get(key) && value == other.at_promotion.get(key);
        ensure!(!comes_back || named.contains(key), "{command} does not say that the deleted {key} comes back");
    }

    for entry in list(&plan[older]["keys"])? {
        let key = entry["key"].as_str().unwrap_or_default();
        let is_damaged = model.damaged.contains(key);
        ensure!(entry["origin"] != "missed" || is_damaged, "{command} calls a replicated key missed: {entry}");
    }
    Ok(())
}

fn keys(listed: &Value) -> Result<Keys<'_>> {
    Ok(list(&listed["keys"])?.iter().filter_map(|entry| entry["key"].as_str()).collect())
}

pub fn list(value: &Value) -> Result<&Vec<Value>> {
    value.as_array().with_context(|| format!("{value} is not a list"))
}
