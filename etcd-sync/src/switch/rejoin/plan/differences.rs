//! Counts the changes that make the old cluster equal to the new one.

use common_text::count;
use etcd_sync_core::etcd::kv::{Revision, printable};
use etcd_sync_core::link::role::Promotion;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::compare::check::CappedList;
use etcd_sync_model::journal::{Action, Command, PlannedStep};
use serde::Serialize;

use super::classify::{Change, ClassifiedKey, Divergence, KeyClass, Origin};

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

/// The result of comparing the clusters.
#[derive(Clone, Debug)]
pub struct Differences {
    pub divergence: Divergence,
    pub promotion: Promotion,
    /// The old primary's revision when the comparison began.
    pub compared_revision: StandbyRevision,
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
    /// The number of keys created on the new primary.
    pub new: u64,
    /// Keys with equal values.
    pub same: u64,
    /// The number of `same` keys that the old primary wrote after the point of divergence.
    pub same_later: u64,
    /// Keys that the old primary keeps, because they are filtered by content.
    pub kept_local: u64,
    /// The most that the database grows by the values that are saved in it, and by those that are copied, in bytes.
    pub saved_growth: u64,
    pub copy_growth: u64,
}

impl Differences {
    pub fn new(divergence: Divergence, promotion: Promotion, compared_revision: StandbyRevision) -> Differences {
        Differences {
            divergence,
            promotion,
            compared_revision,
            unreplicated: CappedList::default(),
            deleted_here: CappedList::default(),
            only_here: CappedList::default(),
            dependents: Vec::new(),
            unreplicated_replaced: 0,
            replaced: 0,
            new: 0,
            same: 0,
            same_later: 0,
            kept_local: 0,
            saved_growth: 0,
            copy_growth: 0,
        }
    }

    /// Counts a key. `saved_growth` is the space that its saved value needs.
    pub fn add(&mut self, one: &ClassifiedKey, saved_growth: u64) {
        let &ClassifiedKey { ref key, class, revision, origin, .. } = one;
        self.saved_growth += saved_growth;
        self.copy_growth += one.copy_growth;
        let line = |note| move |_| ListedKey { key: printable(key).into(), note, revision };
        match class {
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

    /// The number of keys to delete from the old primary.
    pub fn deletions(&self) -> u64 {
        self.unreplicated.count - self.unreplicated_replaced + self.only_here.count
    }

    pub fn overwrites(&self) -> u64 {
        self.unreplicated_replaced + self.replaced
    }

    pub fn to_save(&self) -> u64 {
        self.deletions() + self.overwrites() + self.dependents.len() as u64
    }

    /// The number of keys to create on the old primary, including those that it had deleted.
    pub fn creations(&self) -> u64 {
        self.new + self.deleted_here.count
    }

    pub fn copy_action(&self) -> Action {
        Action::Copy { deletions: self.deletions(), overwrites: self.overwrites(), creations: self.creations() }
    }

    /// The loss of the old cluster, for the confirmation. `new` is the name of the other one.
    pub fn loss_text(&self, new: &str) -> String {
        match self.to_save() {
            0 => format!("It has no value that {new} never had."),
            values => format!("It loses {}, saved first.", count(values, "value")),
        }
    }

    pub fn totals(&self) -> TotalsJson<'_> {
        TotalsJson {
            promotion: &self.promotion,
            dependents: &self.dependents,
            to_save: self.to_save(),
            deletions: self.deletions(),
            overwrites: self.overwrites(),
            creations: self.creations(),
            same: self.same,
        }
    }
}

/// Pairs the steps of `command` with their actions. The final comparison follows them.
pub fn planned_steps(command: Command, actions: impl IntoIterator<Item = Action>) -> Vec<PlannedStep> {
    let actions = actions.into_iter().chain([Action::Compare]);
    command.steps().iter().zip(actions).map(|(&step, action)| PlannedStep { step, action }).collect()
}

/// The fields that the plans of both commands have in their JSON documents.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TotalsJson<'a> {
    promotion: &'a Promotion,
    dependents: &'a [String],
    to_save: u64,
    deletions: u64,
    overwrites: u64,
    creations: u64,
    same: u64,
}
