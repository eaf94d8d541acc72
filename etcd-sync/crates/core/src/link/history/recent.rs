//! A sample of recently changed and created keys. It is spread over time, so that some of the keys are likely to stay
//! unchanged during an outage of the link.

use super::record::Sample;
use crate::etcd::kv::{KeyValue, Revision};
use crate::link::witness::{content_hash, witness_key};
use crate::revision::{PrimaryRevision, StandbyRevision};

/// Maximum length of each list.
const ENTRIES_MAX: usize = 16;

/// Minimum interval between entries from the watch.
const SAMPLE_INTERVAL_MS: u64 = 1_000;

/// The changed and the created keys of one history, exact as of the newest recorded change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recent {
    changed: Vec<Timed>,
    created: Vec<Timed>,
    /// Revision of the newest recorded change.
    newest: PrimaryRevision,
    version: u64,
}

/// An entry and its arrival time on the session's clock. Lists have the newest entry first.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Timed {
    entry: Sample,
    at_ms: u64,
}

impl Recent {
    /// Continues from the stored lists.
    pub fn resume(changed: Vec<Sample>, created: Vec<Sample>, now_ms: u64) -> Self {
        let newest = changed.iter().map(|entry| entry.revision).max().unwrap_or(PrimaryRevision::ZERO);
        Recent { changed: timed(changed, now_ms), created: timed(created, now_ms), newest, version: 0 }
    }

    /// Both lists, without the entries that are newer than `revision`.
    pub fn lists(&self, revision: PrimaryRevision) -> (Vec<Sample>, Vec<Sample>) {
        (up_to(&self.changed, revision), up_to(&self.created, revision))
    }

    /// A counter that increases when an entry is added or removed.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Records a watched put. All commits up to `standby_revision` are older than this change.
    pub fn update_put(&mut self, kv: &KeyValue, standby_revision: StandbyRevision, now_ms: u64) {
        self.newest = self.newest.max(PrimaryRevision(kv.mod_revision));
        let is_new = kv.create_revision == kv.mod_revision;
        self.remove(&kv.key, is_new);
        let due = |last: Option<u64>| last.is_none_or(|at| now_ms >= at + SAMPLE_INTERVAL_MS);
        if due(self.changed.first().map(|entry| entry.at_ms))
            && let Some(entry) = changed(kv, standby_revision)
        {
            add(&mut self.changed, entry, now_ms);
            self.version += 1;
        }
        if is_new
            && due(self.created.first().map(|entry| entry.at_ms))
            && let Some(entry) = created(kv, standby_revision)
        {
            add(&mut self.created, entry, now_ms);
            self.version += 1;
        }
    }

    pub fn update_delete(&mut self, key: &[u8], revision: PrimaryRevision) {
        self.newest = self.newest.max(revision);
        self.remove(key, true);
    }

    /// Samples a page of a copy, whose keys are not ordered by revision.
    pub fn sample_page<'a>(&mut self, kvs: impl Iterator<Item = &'a KeyValue> + Clone) {
        self.newest = kvs.clone().map(|kv| PrimaryRevision(kv.mod_revision)).fold(self.newest, Ord::max);
        // Hash only the newest keys of a page, because after a bulk load every key is newer than the previous one.
        for kv in newest_of(kvs.clone(), |kv| kv.mod_revision) {
            if would_keep(&self.changed, PrimaryRevision(kv.mod_revision))
                && let Some(entry) = changed(kv, StandbyRevision::ZERO)
            {
                insert(&mut self.changed, entry);
            }
        }
        for kv in newest_of(kvs, |kv| kv.create_revision) {
            if would_keep(&self.created, PrimaryRevision(kv.create_revision))
                && let Some(entry) = created(kv, StandbyRevision::ZERO)
            {
                insert(&mut self.created, entry);
            }
        }
        self.version += 1;
    }

    /// Records the end of a copy. Everything on the standby up to `standby_revision` is older than the newest change.
    pub fn complete(&mut self, standby_revision: StandbyRevision, now_ms: u64) {
        for entry in &mut self.changed {
            entry.at_ms = now_ms;
            if entry.entry.revision == self.newest {
                entry.entry.standby_revision = standby_revision;
            }
        }
        self.created.iter_mut().for_each(|entry| entry.at_ms = now_ms);
    }

    fn remove(&mut self, key: &[u8], is_new: bool) {
        let before = self.changed.len() + self.created.len();
        self.changed.retain(|entry| entry.entry.key.as_bytes() != key);
        if is_new {
            self.created.retain(|entry| entry.entry.key.as_bytes() != key);
        }
        self.version += u64::from(self.changed.len() + self.created.len() < before);
    }
}

fn changed(kv: &KeyValue, standby_revision: StandbyRevision) -> Option<Sample> {
    let key = witness_key(&kv.key)?;
    Some(Sample { key, revision: PrimaryRevision(kv.mod_revision), hash: content_hash(&kv.value), standby_revision })
}

fn created(kv: &KeyValue, standby_revision: StandbyRevision) -> Option<Sample> {
    let key = witness_key(&kv.key)?;
    Some(Sample { key, revision: PrimaryRevision(kv.create_revision), hash: String::new(), standby_revision })
}

fn timed(entries: Vec<Sample>, at_ms: u64) -> Vec<Timed> {
    entries.into_iter().map(|entry| Timed { entry, at_ms }).collect()
}

fn up_to(list: &[Timed], revision: PrimaryRevision) -> Vec<Sample> {
    list.iter().map(|timed| &timed.entry).filter(|entry| entry.revision <= revision).cloned().collect()
}

/// Inserts an entry in revision order. If the list is full, evicts the entry with the smallest ratio of the time
/// between its two neighbours to its own age. The remaining entries are then spread over minutes, hours and days.
fn add(list: &mut Vec<Timed>, entry: Sample, now_ms: u64) {
    let index = list.partition_point(|timed| timed.entry.revision > entry.revision);
    list.insert(index, Timed { entry, at_ms: now_ms });
    if list.len() <= ENTRIES_MAX {
        return;
    }
    let crowding = |index: usize| {
        let gap = list[index - 1].at_ms.saturating_sub(list[index + 1].at_ms);
        let age = now_ms.saturating_sub(list[index].at_ms) + SAMPLE_INTERVAL_MS;
        gap.saturating_mul(1_000) / age
    };
    if let Some(index) = (1..list.len() - 1).min_by_key(|index| crowding(*index)) {
        list.remove(index);
    }
}

/// Whether an entry of that revision would stay in a list ordered by revision.
fn would_keep(list: &[Timed], revision: PrimaryRevision) -> bool {
    list.len() < ENTRIES_MAX || list.last().is_some_and(|last| last.entry.revision < revision)
}

fn insert(list: &mut Vec<Timed>, entry: Sample) {
    list.retain(|timed| timed.entry.key != entry.key);
    let index = list.partition_point(|timed| timed.entry.revision > entry.revision);
    list.insert(index, Timed { entry, at_ms: 0 });
    list.truncate(ENTRIES_MAX);
}

fn newest_of<'a>(
    kvs: impl Iterator<Item = &'a KeyValue>,
    revision: impl Fn(&KeyValue) -> Revision,
) -> Vec<&'a KeyValue> {
    let mut kvs: Vec<&KeyValue> = kvs.collect();
    if kvs.len() > ENTRIES_MAX {
        kvs.select_nth_unstable_by_key(ENTRIES_MAX, |kv| -revision(kv));
        kvs.truncate(ENTRIES_MAX);
    }
    kvs
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn kv(key: &str, create_revision: Revision, mod_revision: Revision) -> KeyValue {
        let value = Bytes::from(format!("{key}{mod_revision}"));
        let key = Bytes::copy_from_slice(key.as_bytes());
        KeyValue { key, value, create_revision, mod_revision, lease: 0 }
    }

    fn keys(list: &[Sample]) -> Vec<&str> {
        list.iter().map(|entry| entry.key.as_str()).collect()
    }

    #[test]
    fn entry_is_removed_when_its_key_changes_or_is_deleted() {
        let mut recent = Recent::default();
        recent.update_put(&kv("a", 1, 1), StandbyRevision::ZERO, 0);
        recent.update_put(&kv("b", 2, 2), StandbyRevision::ZERO, 1_000);
        recent.update_put(&kv("a", 1, 3), StandbyRevision::ZERO, 1_500);
        // Key `a` changed before the next entry was due, so only its creation is listed.
        let (changed, created) = recent.lists(PrimaryRevision(9));
        assert_eq!((keys(&changed), keys(&created)), (vec!["b"], vec!["b", "a"]));
        recent.update_delete(b"b", PrimaryRevision(4));
        let (changed, created) = recent.lists(PrimaryRevision(9));
        assert_eq!((keys(&changed), keys(&created)), (vec![], vec!["a"]));
    }

    #[test]
    fn retained_entries_are_spread_over_time() {
        let mut recent = Recent::default();
        let day_s = 24 * 3_600;
        for second in 0..day_s {
            recent.update_put(
                &kv(&format!("k{second}"), second, second),
                StandbyRevision(second),
                second as u64 * 1_000,
            );
        }
        let (changed, _) = recent.lists(PrimaryRevision::MAX);
        assert_eq!(changed.len(), ENTRIES_MAX);
        let ages: Vec<i64> = changed.iter().map(|entry| day_s - entry.revision.get()).collect();
        assert!(ages.iter().filter(|age| **age <= 10).count() >= 3, "{ages:?}");
        assert!(ages.iter().filter(|age| (60..3_600).contains(*age)).count() >= 3, "{ages:?}");
        assert!(ages.iter().any(|age| *age > 3_600), "{ages:?}");
    }

    #[test]
    fn copy_samples_the_newest_keys() {
        let mut recent = Recent::default();
        let page: Vec<KeyValue> = (1..=100).map(|n| kv(&format!("k{n}"), 101 - n, n)).collect();
        recent.sample_page(page.iter());
        recent.complete(StandbyRevision(77), 0);
        let (changed, created) = recent.lists(PrimaryRevision(99));
        assert_eq!(keys(&changed)[..2], ["k99", "k98"]);
        assert_eq!(keys(&created)[..2], ["k2", "k3"], "created at 99 and 98");
        let newest = &recent.lists(PrimaryRevision(100)).0[0];
        assert_eq!((newest.revision, newest.standby_revision), (PrimaryRevision(100), StandbyRevision(77)));
        assert_eq!(changed[0].standby_revision, StandbyRevision::ZERO, "only the newest change has a standby revision");
    }
}
