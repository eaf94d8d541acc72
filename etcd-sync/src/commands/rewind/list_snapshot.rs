//! `etcd-sync rewind list --from`.

use std::path::Path;

use anyhow::{Context, Result};
use common_text::wrap;
use etcd_sync_config::Config;
use etcd_sync_planner::rewind::inventory::{Inventory, InventoryJson};
use serde::Serialize;
use serde_json::Value;

use super::flags::ListArgs;
use super::snapshot::OpenSnapshot;
use super::source::SnapshotFacts;
use crate::output::{Ending, Outcome, Report, to_json};

struct SnapshotReport {
    facts: SnapshotFacts,
    inventory: Inventory,
    notes: Vec<String>,
    limit: usize,
}

pub(super) async fn run(config: &Config, file: &Path, options: &ListArgs) -> Result<Ending> {
    let snapshot = OpenSnapshot::open(config, &config.encryption()?, file, (&options.selection).into()).await?.context(
        "--from needs a regular file with an etcd snapshot, as `etcdctl snapshot save` writes it. For saved values, use \
         `etcd-sync rewind show`",
    )?;
    let mut inventory = Inventory::default();
    for key in snapshot.selected()?.keys() {
        inventory.add(&snapshot.scope, key);
    }
    let mut notes = snapshot.facts.notes();
    notes.extend(options.since.as_ref().map(|_| "--since has no effect on a snapshot.".to_owned()));
    Ok(Ending::new(
        SnapshotReport { facts: snapshot.facts, inventory, notes, limit: options.limit },
        Ok(Outcome::Success),
    ))
}

impl Report for SnapshotReport {
    fn text(&self) -> String {
        let mut text = wrap(&format!("The snapshot is at {}.", self.facts.description()), "", "");
        if !self.facts.prefixes.is_empty() {
            text += &wrap(&format!("Its objects are below {}.", self.facts.prefixes.join(" and ")), "", "");
        }
        text.extend(self.notes.iter().map(|note| wrap(note, "NOTE: ", "      ")));
        text + &self.inventory.text(self.limit)
    }

    fn json(&self) -> Value {
        to_json(SnapshotJson { inventory: self.inventory.json(), snapshot: &self.facts, notes: &self.notes })
    }
}

/// The JSON document of `rewind list` for a snapshot.
#[derive(Serialize)]
struct SnapshotJson<'a> {
    #[serde(flatten)]
    inventory: InventoryJson<'a>,
    snapshot: &'a SnapshotFacts,
    notes: &'a [String],
}
