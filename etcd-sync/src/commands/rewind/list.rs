//! `etcd-sync rewind list`.

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_config::Config;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Condition;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::deletions;
use etcd_sync_model::recovery::object::{is_crd, key_value};
use etcd_sync_model::recovery::relations::is_release_record;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::waiting::waiting_definitions;
use etcd_sync_pair::spool::Spool;
use etcd_sync_undo_log::{Blob, EntryKind, Reach};
use serde::Serialize;
use serde_json::Value;

use super::flags::ListArgs;
use super::logs::Logs;
use super::plan::bursts::Source;
use super::plan::list::Listing;
use crate::output::text::{labelled, paragraph};
use crate::output::{CommandReport, refuse, to_json};
use crate::write_back::read::ObjectReader;
use crate::write_back::{Selection, undo_log};

/// The number of values whose data keys are unwrapped together.
const UNWRAP_BATCH: usize = 32;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ListReport {
    /// The first sentence of the text.
    #[serde(skip)]
    title: String,
    #[serde(flatten)]
    listing: Listing,
    rewind: Reach,
    /// The primary's last revision that the standby has applied.
    latest_revision: PrimaryRevision,
    paused: Option<Condition>,
    paused_kinds: Paused,
    /// The changes that the listing cannot see.
    notes: Vec<String>,
}

pub(super) async fn run(config: &Config, options: &ListArgs) -> Result<ListReport> {
    let scope = &config.scope;
    let pair = Pair::new(config)?;
    let encryption = config.encryption()?;
    let mut logs = Logs::read(config, &pair.standby, Some(&pair.primary), options.history).await?;
    logs.load_values(|entry| deletions::needs_value(scope, entry)).await?;
    let newest = logs.newest()?;
    let since = options.since.as_ref().map(|since| undo_log::target(since, logs.earliest())).transpose()?;
    let mut selection = Selection::from(&options.selection);
    let mut values = values_to_decode(&logs, scope, &encryption.keyring, &selection)?;
    for batch in values.chunks(UNWRAP_BATCH) {
        let loaded = batch.iter().map(|(key, value)| value.load().map(|value| key_value(key, &value)));
        encryption.unwrap_keys(&loaded.collect::<Result<Vec<_>, _>>()?).await;
    }
    if selection.may_name_custom_kind() {
        let waiting = waiting_definitions(&pair.standby, &pair.keys, scope).await;
        let waiting = waiting.context("the standby's CRDs cannot be read")?;
        values.extend(waiting.into_iter().map(|kv| (kv.key, Blob::from(kv.value))));
    }
    let reader = ObjectReader { etcd: &pair.standby, scope, encryption: &encryption };
    let resolved = reader.resolve_kinds(&mut selection, values.iter().map(|(key, value)| (key, value))).await;
    resolved.context("the standby's CRDs cannot be read")?;
    let mut listing = Listing::default();
    for stored in &logs.histories {
        let is_former = !std::ptr::eq(stored, newest);
        let braked_ms = stored.brake().map(|request| request.asked_ms);
        let source = Source { history: &stored.history, scope, keyring: &encryption.keyring, is_former, braked_ms };
        listing.add(source, &selection, since, options.limit).or_else(refuse)?;
    }
    let mut notes = [logs.notes.clone(), selection.outside_scope(scope), unapplied_notes(&newest.record)].concat();
    notes.extend(newest.history.gaps().map(|gap| format!("{gap}.")));
    notes.extend(newest.reach.warning().map(|warning| format!("{warning}.")));
    if listing.changes.is_empty() && !selection.kinds.is_empty() {
        notes.push(format!("If you expect changes, check the spelling of --kind {}.", selection.kinds.join(",")));
    }
    let latest_revision = newest.history.last().log.latest;
    let reach = &newest.reach;
    let title = format!("Pair {} has applied revision {latest_revision}. Its undo log goes {reach}.", config.link);
    let ClusterSnapshot { condition: paused, paused_kinds, .. } = newest.record.clone();
    let rewind = Reach { paused_kinds: paused_kinds.resources(), ..reach.clone() };
    Ok(ListReport { title, listing, rewind, latest_revision, paused, paused_kinds, notes })
}

/// The deleted CRDs that may define a selected kind, and the CRDs and Helm records whose data keys the listing needs.
fn values_to_decode(
    logs: &Logs,
    scope: &Scope,
    keyring: &Keyring,
    selection: &Selection,
) -> Result<Vec<(Bytes, Blob)>> {
    let needs_crds = selection.may_name_custom_kind();
    let mut spool = Spool::default();
    let mut values = Vec::new();
    for stored in &logs.histories {
        let read = stored.history.for_each_commit(|commit| {
            for entry in commit.changes() {
                let Some(previous) = &entry.previous else { continue };
                let is_deleted_crd = entry.kind() == EntryKind::Deleted && is_crd(scope, &entry.key);
                let is_decoded = is_deleted_crd || is_release_record(scope, &entry.key);
                if (is_deleted_crd && needs_crds) || (is_decoded && keyring.kms_request(&previous.value).is_some()) {
                    values.push((Bytes::copy_from_slice(&entry.key), spool.keep(&previous.value)));
                }
            }
        });
        read.or_else(refuse)?;
    }
    Ok(values)
}

fn unapplied_notes(record: &ClusterSnapshot) -> Vec<String> {
    let cause = match record.condition {
        _ if record.role() != Role::Standby => None,
        _ if record.candidates.is_empty() => Some("No synchronizer runs"),
        Some(_) => Some("Replication is paused"),
        None => record.primary_contact.as_ref().filter(|contact| contact.stalled).map(|_| "Replication is stalled"),
    };
    let kinds = record.paused_kinds.0.keys();
    let kinds = kinds.map(|kind| format!("Changes of {kind} are not listed, because that kind is paused."));
    cause
        .map(|cause| format!("{cause}, so the primary's newer changes are not listed."))
        .into_iter()
        .chain(kinds)
        .collect()
}

impl CommandReport for ListReport {
    fn text(&self) -> String {
        let mut text = paragraph(&self.title);
        text.extend(self.notes.iter().map(|note| labelled("NOTE: ", note)));
        format!("{text}\n{}", self.listing.text())
    }

    fn json(&self) -> Value {
        to_json(self)
    }
}
