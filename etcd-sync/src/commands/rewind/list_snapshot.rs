//! `etcd-sync rewind list --from`.

use std::cmp::Reverse;
use std::path::Path;

use anyhow::{Context, Result};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{Revision, printable};
use serde::Serialize;
use serde_json::Value;

use super::flags::ListArgs;
use super::plan::inventory::Inventory;
use super::snapshot::OpenSnapshot;
use crate::output::text::{labelled, paragraph, section};
use crate::output::{CommandOutcome, CommandReport, Ending, to_json};
use crate::write_back::source::SnapshotFacts;

#[derive(Serialize)]
struct SnapshotReport {
    #[serde(flatten)]
    inventory: Inventory,
    #[serde(rename = "snapshot")]
    facts: SnapshotFacts,
    deleted: Vec<DeletedKey>,
    notes: Vec<String>,
    #[serde(skip)]
    limit: usize,
}

/// A deleted key whose value is not compacted.
#[derive(Serialize)]
struct DeletedKey {
    key: String,
    /// The last revision before its deletion began.
    revision: Revision,
}

pub(super) async fn run(config: &Config, file: &Path, options: &ListArgs) -> Result<Ending> {
    let live = config.encryption()?;
    let snapshot = OpenSnapshot::open(config, &live, file, None, &options.snapshot, &options.selection).await?.context(
        "--from needs a regular file with an etcd snapshot, as `etcdctl snapshot save` writes it. For saved values, use \
         `etcd-sync rewind show`",
    )?;
    let inventory = Inventory::new(&snapshot.scope, snapshot.selected()?.keys().map(|key| &key[..]));
    let deleted = deleted_keys(&snapshot).await?;
    let mut notes = snapshot.facts.notes();
    notes.extend(options.since.as_ref().map(|_| "--since has no effect on a snapshot.".to_owned()));
    let report = SnapshotReport { facts: snapshot.facts, inventory, deleted, notes, limit: options.limit };
    Ok(Ending::new(report, Ok(CommandOutcome::Success)))
}

/// The selected keys that a restore at an earlier revision can bring back. The last deletion comes first.
async fn deleted_keys(snapshot: &OpenSnapshot) -> Result<Vec<DeletedKey>> {
    let is_wanted = |key: &[u8]| snapshot.selection.matches(&snapshot.scope, key) && !snapshot.is_transient_key(key);
    let mut deleted = Vec::new();
    for (key, deletion) in snapshot.file.deletions(is_wanted)? {
        let mut began = deletion.revision;
        for location in deletion.values.into_iter().rev() {
            let kv = snapshot.read(location).await?;
            // Finalizers keep an object for a while after its deletion has begun.
            if snapshot.header(&kv).is_some_and(|header| header.deleting) {
                began = kv.mod_revision;
                continue;
            }
            if began > snapshot.file.survey.first_revision && kv.lease == 0 && !snapshot.is_transient(&kv) {
                deleted.push(DeletedKey { key: printable(&key), revision: began - 1 });
            }
            break;
        }
    }
    deleted.sort_by_key(|deleted| Reverse(deleted.revision));
    Ok(deleted)
}

impl CommandReport for SnapshotReport {
    fn text(&self) -> String {
        let mut text = paragraph(&format!("The snapshot is at {}.", self.facts.description()));
        if !self.facts.prefixes.is_empty() {
            text += &paragraph(&format!("Its objects are below {}.", self.facts.prefixes.join(" and ")));
        }
        text.extend(self.notes.iter().map(|note| labelled("NOTE: ", note)));
        text += &self.inventory.text(self.limit);
        if !self.deleted.is_empty() {
            let line = |deleted: &DeletedKey| format!("--to revision:{}  {}", deleted.revision, deleted.key);
            let heading = "deleted, but still in the file. Each line has the flag that shows or restores its key:";
            text += &format!("\n{}", section(heading, &Vec::from_iter(self.deleted.iter().map(line)), self.limit));
        }
        text
    }

    fn json(&self) -> Value {
        to_json(self)
    }
}
