//! Counts the changes that a rejoin would make.

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{Revision, printable};
use etcd_sync_core::link::role::Promotion;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::compare::check::CappedList;
use serde::Serialize;

use super::{Change, Divergence, KeyClass, Origin};

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ListedKey {
    /// The key, as [`printable`] shows it.
    pub key: Box<str>,
    /// The key's mod revision on the old primary, or on the new primary if the old one lacks it.
    #[serde(rename = "modRevision")]
    pub revision: Revision,
    #[serde(flatten)]
    pub note: Note,
}

/// The reason why a key is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Note {
    /// Written after the point of divergence.
    Written {
        change: Change,
        /// The value will be replaced. Otherwise, the key will be deleted.
        replaced: bool,
        /// The new primary has changed or deleted the key, too.
        #[serde(rename = "changedThereToo")]
        both: bool,
    },
    /// Deleted after the point of divergence.
    Deleted,
    /// An older key that only the old primary has.
    Only { origin: Origin },
}

/// The changes that a rejoin would make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejoinPlan {
    pub link: String,
    /// The old primary's cluster id.
    pub old_cluster: ClusterId,
    pub new_cluster: ClusterId,
    /// The endpoints of the old and the new primary, for display.
    pub endpoints: [String; 2],
    /// Their names.
    pub names: [Option<String>; 2],
    /// The old primary has handed over: a switchover demoted it, another link made it a standby, or the operator
    /// named it as the loser.
    pub has_handed_over: bool,
    pub divergence: Divergence,
    pub promotion: Promotion,
    /// The old primary's revision when the comparison began.
    pub compared_revision: StandbyRevision,
    /// The time of the comparison.
    pub now_ms: UnixMs,
    /// Keys written on the old primary after the point of divergence, and never replicated.
    pub unreplicated: CappedList<ListedKey>,
    /// Keys deleted on the old primary after the point of divergence. They will be copied again.
    pub deleted_here: CappedList<ListedKey>,
    /// Older keys that only the old primary has. They will be deleted.
    pub only_here: CappedList<ListedKey>,
    /// The keys of the objects without a copy that the garbage collector will delete.
    pub dependents: Vec<String>,
    /// The number of `unreplicated` keys that will be replaced instead of deleted.
    pub unreplicated_replaced: u64,
    /// Older values that the new primary has replaced since.
    pub replaced: u64,
    /// The number of values that are deleted or replaced without being saved, because they are superseded.
    pub superseded: u64,
    /// The number of keys created on the new primary.
    pub new: u64,
    /// Keys with equal values.
    pub same: u64,
    /// The number of `same` keys that the old primary wrote after the point of divergence.
    pub same_later: u64,
    /// Keys that the old primary keeps, because they are filtered by content.
    pub kept_local: u64,
}

impl RejoinPlan {
    pub fn new(link: &str, clusters: [ClusterId; 2], divergence: Divergence, promotion: Promotion) -> RejoinPlan {
        let [old_cluster, new_cluster] = clusters;
        RejoinPlan {
            link: link.to_owned(),
            old_cluster,
            new_cluster,
            endpoints: Default::default(),
            names: Default::default(),
            has_handed_over: false,
            divergence,
            promotion,
            compared_revision: StandbyRevision::ZERO,
            now_ms: UnixMs::ZERO,
            unreplicated: CappedList::default(),
            deleted_here: CappedList::default(),
            only_here: CappedList::default(),
            dependents: Vec::new(),
            unreplicated_replaced: 0,
            replaced: 0,
            superseded: 0,
            new: 0,
            same: 0,
            same_later: 0,
            kept_local: 0,
        }
    }

    /// Counts a key with its mod revision. `origin` matters only for [`KeyClass::OnlyOld`] and [`KeyClass::NeverActivated`].
    pub fn add(&mut self, key: &[u8], found: KeyClass, revision: Revision, origin: Origin) {
        let line = |note| move |_| ListedKey { key: printable(key).into(), note, revision };
        match found {
            KeyClass::Same { later } => {
                self.same += 1;
                self.same_later += u64::from(later);
            }
            KeyClass::Unreplicated { change, replaced, both } => {
                self.unreplicated_replaced += u64::from(replaced);
                self.unreplicated.add(line(Note::Written { change, replaced, both }));
            }
            KeyClass::OnlyOld | KeyClass::NeverActivated => self.only_here.add(line(Note::Only { origin })),
            KeyClass::DeletedHere => self.deleted_here.add(line(Note::Deleted)),
            KeyClass::Dependent => self.dependents.push(printable(key)),
            KeyClass::Replaced => self.replaced += 1,
            KeyClass::New => self.new += 1,
            KeyClass::KeptLocal => self.kept_local += 1,
            KeyClass::Ignored => {}
        }
    }

    /// Whether users may still work on the old primary: it never handed over, and has writes that the new one lacks.
    pub fn may_be_live(&self) -> bool {
        !self.has_handed_over && self.divergence.is_known() && self.unreplicated.count + self.deleted_here.count > 0
    }

    /// The number of keys to delete from the old primary.
    pub fn deletions(&self) -> u64 {
        self.unreplicated.count - self.unreplicated_replaced + self.only_here.count
    }

    pub fn overwrites(&self) -> u64 {
        self.unreplicated_replaced + self.replaced
    }

    pub fn to_save(&self) -> u64 {
        self.deletions() + self.overwrites() + self.dependents.len() as u64 - self.superseded
    }

    /// The number of keys to create on the old primary, including those that it had deleted.
    pub fn creations(&self) -> u64 {
        self.new + self.deleted_here.count
    }
}
