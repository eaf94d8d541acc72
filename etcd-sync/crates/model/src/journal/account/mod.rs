//! The loss account of a switch: the data that the standby lacks or has dropped, and the checks that were not possible.
//! The plan, result, journal and JSON output all render this one value.
//!
//! The account omits these differences of the monitor's last comparison, because they are no loss:
//!
//! - A missed key that replication or a repair has written since.
//! - A leftover key that has been deleted since.
//! - A value that differed only because replication was behind.

mod cause;
mod collect;
mod record;

use std::collections::{BTreeSet, HashSet};

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

pub use self::cause::{Cause, Effect};
pub use self::record::{Ledgers, LinkState};
use super::position::Loss;

/// The known and possible data loss of one switchover or failover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Account {
    /// The standby's position in the primary's history. A switchover has none, because it waits for the last write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Loss>,
    /// At most one entry for each cause, in the order of the causes.
    #[serde(default, deserialize_with = "known_entries")]
    pub entries: Vec<Entry>,
}

/// The part of a loss that has one cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    #[serde(flatten)]
    pub cause: Cause,
    /// The number of affected keys, kinds or links, or 0 if the cause has no count.
    pub count: u64,
    /// The affected keys, kinds or links. The list may be shorter than `count`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
}

impl Account {
    /// Creates a failover's account without entries.
    pub fn at(position: Loss) -> Account {
        Account { position: Some(position), entries: Vec::new() }
    }

    /// Whether no loss is known. Data that the operator excluded or reviewed is no loss.
    pub fn is_empty(&self) -> bool {
        let is_behind = |position: &Loss| position.offset > 0 || position.revisions_behind().is_some_and(|n| n > 0);
        !self.position.as_ref().is_some_and(is_behind) && !self.has(Effect::Loss)
    }

    /// Whether every source could be checked. Writes after the last contact with the primary are never known.
    pub fn is_complete(&self) -> bool {
        self.position.as_ref().is_none_or(Loss::is_bounded) && !self.has(Effect::Unknown)
    }

    /// Whether no loss is known and every source was checked.
    pub fn is_clean(&self) -> bool {
        self.is_empty() && self.is_complete()
    }

    pub fn entry(&self, cause: &Cause) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.cause == *cause)
    }

    /// Adds a cause without a count.
    pub fn add(&mut self, cause: Cause) {
        self.entry_mut(cause);
    }

    /// Adds `count` keys, of which `names` are known. A key that the entry already has counts once.
    pub fn add_counted(&mut self, cause: Cause, count: u64, names: impl IntoIterator<Item = String>) {
        if count == 0 {
            return;
        }
        let entry = self.entry_mut(cause);
        let names: BTreeSet<String> = std::mem::take(&mut entry.names).into_iter().chain(names).collect();
        entry.count = entry.count.max(count).max(names.len() as u64);
        entry.names = names.into_iter().collect();
    }

    /// Adds keys that are all known by name.
    pub fn add_named(&mut self, cause: Cause, names: impl IntoIterator<Item = String>) {
        let names: Vec<String> = names.into_iter().collect();
        self.add_counted(cause, names.len() as u64, names);
    }

    /// Removes keys from the differences between the clusters, because a rewind gives them their values.
    pub fn remove_differences(&mut self, keys: &HashSet<String>) {
        let causes = [Cause::Missing, Cause::Mismatched, Cause::DeletedByOthers, Cause::EditedByOthers];
        self.entries.retain_mut(|entry| {
            if causes.contains(&entry.cause) {
                entry.count -= entry.names.extract_if(.., |name| keys.contains(name)).count() as u64;
            }
            entry.count > 0 || !causes.contains(&entry.cause)
        });
    }

    /// Drops names until they take at most `bytes_max`. The counts stay.
    pub(super) fn truncate(&mut self, bytes_max: usize) {
        let size = |entry: &Entry| entry.names.iter().map(|name| name.len() + 3).sum::<usize>();
        let mut entries: Vec<&mut Entry> = self.entries.iter_mut().collect();
        // Each list gets an equal share of the remaining bytes. Short lists go first, so that long ones can use the
        // space that is left over.
        entries.sort_by_cached_key(|entry| size(entry));
        let mut left = bytes_max;
        let all = entries.len();
        for (index, entry) in entries.into_iter().enumerate() {
            let share = left / (all - index);
            let mut used = 0;
            entry.names.retain(|name| {
                used += name.len() + 3;
                used <= share
            });
            left -= size(entry);
        }
    }

    fn has(&self, effect: Effect) -> bool {
        self.entries.iter().any(|entry| entry.cause.effect() == effect)
    }

    fn entry_mut(&mut self, cause: Cause) -> &mut Entry {
        let index = self.entries.iter().position(|entry| entry.cause >= cause).unwrap_or(self.entries.len());
        if self.entries.get(index).is_none_or(|entry| entry.cause != cause) {
            self.entries.insert(index, Entry { cause, count: 0, names: Vec::new() });
        }
        &mut self.entries[index]
    }
}

/// Deserializes the entries. An unknown entry becomes [`Cause::NewerRelease`] instead of an error.
fn known_entries<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Entry>, D::Error> {
    let unknown = |_| Entry { cause: Cause::NewerRelease, count: 0, names: Vec::new() };
    let entries = Vec::<Value>::deserialize(deserializer)?;
    Ok(entries.into_iter().map(|entry| serde_json::from_value(entry).unwrap_or_else(unknown)).collect())
}
