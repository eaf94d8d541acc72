//! Finds the saved values that `restore` applies to, and reads their metadata.

use std::collections::{BTreeSet, HashMap};
use std::slice::from_ref;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_kms::Encryption;
use common_text::quoted;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::reverted::Marker;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::waiting::waits;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Decoded};
use etcd_sync_model::recovery::families;
use etcd_sync_model::saved::{FileHeader, SavedBy};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::saved::reverted::saved_entries;

use super::flags::RestoreSource;
use super::plan::Item;
use super::saved_values::{SavedValues, are_in_other_cluster};
use crate::saved::entries::precedence;
use crate::saved::file::SavedFile;
use crate::saved::precedence::{Precedence, superseded};

pub(super) struct Source {
    pub values: SavedValues,
    pub items: Vec<Item>,
    pub order: Vec<families::Item>,
    /// Whether another saved value of the same key is chosen instead, for each item.
    pub superseded: Vec<bool>,
    /// The header, if the source is a file.
    pub head: Option<FileHeader>,
    /// The pair whose standby stores the values, unless they are in a file.
    pub place: Pair,
    /// The markers of this cluster's reverted edits.
    pub markers: HashMap<Bytes, Marker>,
    /// This cluster is the primary, and gets the values whichever cluster stores them.
    pub is_for_primary: bool,
    /// If the source has lost writes, which this command would not put on the primary: the value of `--from` with
    /// which `rewind restore` does.
    pub misplaced_lost_writes: Option<String>,
}

impl Source {
    /// Reads the values for the standby of `pair`, which has this `role`.
    pub(super) async fn read(
        pair: &Pair,
        role: &Role,
        scope: &Scope,
        encryption: &Encryption,
        source: &RestoreSource,
    ) -> Result<Source> {
        let is_primary = *role == Role::Primary;
        let mut items = Vec::new();
        let mut order = Vec::new();
        let mut precedences = Vec::new();
        let mut add = async |kv: &KeyValue, precedence: Precedence| {
            precedences.push((kv.key.clone(), precedence));
            items.push(item(scope, encryption, kv).await);
            order.push(families::Item::new(scope, &encryption.keyring, kv));
        };
        match source {
            RestoreSource::File(path) => {
                let mut places = Vec::new();
                let mut reasons = BTreeSet::new();
                let (file, head) = SavedFile::open(path, async |kv, reason, place| {
                    add(&kv, Precedence::in_file(places.len(), reason)).await;
                    places.push(place);
                    reasons.insert(reason);
                })
                .await?;
                // The values that a rewind has removed belong to the cluster that it promoted.
                let is_for_primary = is_primary && head.what == SavedBy::Rewind;
                // Earlier releases record no reason, and `rewind restore` would omit their values.
                let is_lost_write = |reason: Option<Reason>| reason.is_some_and(Reason::is_lost_write);
                let is_misplaced = !is_for_primary && reasons.into_iter().any(is_lost_write);
                Ok(Source {
                    misplaced_lost_writes: is_misplaced.then(|| quoted(&path.display().to_string())),
                    values: SavedValues::File { file, places },
                    items,
                    order,
                    superseded: superseded(&precedences),
                    is_for_primary,
                    head: Some(head),
                    place: pair.clone(),
                    markers: HashMap::new(),
                })
            }
            RestoreSource::Saved { discard } => {
                let markers = markers(pair).await?;
                // Restore this cluster's reverted edits first. Running the command again restores the other cluster's values.
                let reads_other_cluster = is_primary && markers.is_empty() && are_in_other_cluster(pair).await?;
                let place = if reads_other_cluster { pair.reversed() } else { pair.clone() };
                let mut values = SavedValues::in_etcd(&place).await?;
                let all = values.len();
                values.retain(|value| is_primary || *discard || !precedence(0, value).is_lost_write());
                let misplaced_lost_writes = (values.len() < all).then(|| "saved".to_owned());
                for value in &values {
                    add(&value.kv, precedence(0, value)).await;
                }
                let values = SavedValues::Etcd(values);
                Ok(Source {
                    values,
                    items,
                    order,
                    superseded: superseded(&precedences),
                    head: None,
                    place,
                    markers,
                    is_for_primary: is_primary,
                    misplaced_lost_writes,
                })
            }
        }
    }

    pub(super) fn title(&self) -> String {
        let count = self.items.len();
        match &self.head {
            Some(FileHeader { link, at, cluster, .. }) => {
                format!(
                    "{}, saved at {at} from cluster {cluster} (pair {link}):\n",
                    common_text::count(count as u64, "key")
                )
            }
            None => {
                let values = common_text::count(count as u64, "value");
                format!("{values}, saved before a deletion or replacement:\n{}", self.values.origins().text())
            }
        }
    }
}

/// Extracts the metadata of a saved key, and decrypts the value if possible.
async fn item(scope: &Scope, encryption: &Encryption, kv: &KeyValue) -> Item {
    if scope.split(&kv.key).is_none() {
        return Item::new(kv, None, false);
    }
    encryption.unwrap_keys(from_ref(kv)).await;
    let Decoded { header, undecryptable } = content::decode(&encryption.keyring, kv);
    let mut item = Item::new(kv, header.as_ref(), undecryptable);
    item.waits = waits(scope, &kv.key, header.as_ref());
    item
}

/// The markers of the edits that were made on the standby of `pair` and reverted by the synchronizer, by key. Unlike other
/// saved values, they overwrite the current value.
async fn markers(pair: &Pair) -> Result<HashMap<Bytes, Marker>> {
    let entries = saved_entries(&pair.standby, &pair.keys).await.context("the saved values cannot be read")?;
    Ok(entries.into_iter().filter_map(|(key, entry)| Some((key, entry.marker?))).collect())
}
