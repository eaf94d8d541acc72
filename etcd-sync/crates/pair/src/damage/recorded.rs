//! Finds the first change of each key that is recorded as damaged. It reads earlier versions of these keys, because a
//! watch would load the whole history in between.

use super::HistoryError;
use bytes::Bytes;
use etcd_sync_core::link::foreign::{Damage, DamageKind};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::damage::ChangeTracker;
use futures_util::FutureExt;
use futures_util::stream::{StreamExt, TryStreamExt, iter};

use super::{History, Past, READS_AT_ONCE, read_past};
use crate::cluster::read::get_at;
use crate::record::ledgers::is_link_write;

/// The maximum number of past revisions to read for one key. The leader records a change within a few revisions.
const STEPS_MAX: usize = 64;

/// The result of looking up all recorded keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordedDamage {
    /// The tracker has all changes that the history still contains.
    Located,
    /// Like `Located`, but the value of a key that is recorded as lost is compacted.
    LostValueCompacted,
    /// Only a watch of the older history can find the changes.
    NeedsWatch,
}

enum FirstChange {
    At(StandbyRevision),
    Repaired,
    /// The value before the change is compacted.
    Compacted(DamageKind),
    NotFound,
}

impl<'a> History<'a> {
    /// Adds the recorded keys to a new tracker. After [`RecordedDamage::NeedsWatch`], the tracker must be discarded.
    pub(super) async fn locate_recorded(
        &self,
        tracker: &mut ChangeTracker<'a>,
    ) -> Result<RecordedDamage, HistoryError> {
        let keys: Vec<Bytes> = tracker.baseline().damaged.iter().cloned().collect();
        // Boxed, because the compiler cannot otherwise prove that the futures are `Send`.
        let lookups: Vec<_> = keys.iter().map(|key| self.find_first_change(key).boxed()).collect();
        let mut changes = iter(lookups).buffered(READS_AT_ONCE);
        let mut result = RecordedDamage::Located;
        for key in &keys {
            match changes.try_next().await? {
                Some(FirstChange::At(revision)) => tracker.add_earlier_change(key, revision),
                Some(FirstChange::Repaired) => tracker.add_earlier_repair(key),
                Some(FirstChange::Compacted(DamageKind::Edited)) => {}
                Some(FirstChange::Compacted(_)) => result = RecordedDamage::LostValueCompacted,
                Some(FirstChange::NotFound) | None => return Ok(RecordedDamage::NeedsWatch),
            }
        }
        Ok(result)
    }

    async fn find_first_change(&self, key: &Bytes) -> Result<FirstChange, HistoryError> {
        let (entry, current) = tokio::try_join!(
            get_at(self.standby, self.keys.edited_entry(key), 0),
            get_at(self.standby, key.clone(), 0)
        )?;
        // The leader has replaced the entry in the meantime.
        let Some((damage, recorded_at)) = entry.and_then(|kv| Some((Damage::decode(&kv.value)?, kv.mod_revision)))
        else {
            return Ok(FirstChange::Repaired);
        };
        if let Some(current) = current
            && is_link_write(self.standby, self.keys, StandbyRevision(current.mod_revision)).await? == Some(true)
        {
            return Ok(FirstChange::Repaired);
        }
        self.walk_back(key, damage.touch, StandbyRevision(recorded_at)).await
    }

    /// Reads the versions of a key backwards from revision `at`, until one is the synchronizer's or the oldest.
    async fn walk_back(
        &self,
        key: &Bytes,
        kind: DamageKind,
        mut at: StandbyRevision,
    ) -> Result<FirstChange, HistoryError> {
        let mut may_be_absent = matches!(kind, DamageKind::Deleted | DamageKind::Replaced);
        // The revision of the change that ended the state at `at`.
        let mut next_change: Option<StandbyRevision> = None;
        // The oldest change so far whose previous value is readable.
        let mut first: Option<StandbyRevision> = None;
        let mut was_absent = false;
        for _ in 0..STEPS_MAX {
            let version = match read_past(self.standby, key.clone(), at.get()).await? {
                Past::Unknown => return Ok(first.map_or(FirstChange::Compacted(kind), FirstChange::At)),
                Past::Read(Some(version)) => version,
                Past::Read(None) if may_be_absent && at > StandbyRevision(1) => {
                    next_change = Some(at);
                    was_absent = true;
                    at -= 1;
                    continue;
                }
                Past::Read(None) => return Ok(first.map_or(FirstChange::NotFound, FirstChange::At)),
            };
            if std::mem::take(&mut was_absent) {
                // The leader deletes another client's object before it writes the primary's.
                if is_link_write(self.standby, self.keys, at + 1).await? == Some(true) {
                    return Ok(FirstChange::NotFound);
                }
                may_be_absent = false;
            }
            first = next_change;
            match is_link_write(self.standby, self.keys, StandbyRevision(version.mod_revision)).await? {
                Some(false) => {
                    next_change = Some(StandbyRevision(version.mod_revision));
                    at = StandbyRevision(version.mod_revision - 1);
                }
                Some(true) => return Ok(first.map_or(FirstChange::NotFound, FirstChange::At)),
                None => return Ok(first.map_or(FirstChange::Compacted(kind), FirstChange::At)),
            }
        }
        // Controllers may have written any number of statuses before the damage, so the oldest version read is used.
        Ok(first.filter(|_| !may_be_absent).map_or(FirstChange::NotFound, FirstChange::At))
    }
}
