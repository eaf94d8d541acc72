//! Tracks live objects whose value on the primary starts to wait during the sweep. Their pages counted them as
//! synchronized, so their origin must be checked again.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::waiting::kind_of;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;

use crate::batch::Write;
use crate::standby::StandbyState;

/// Live keys of kinds whose objects may wait.
#[derive(Debug, Default)]
pub(crate) struct LiveKeys {
    /// The standby's keys that the primary also has, or for which a change is queued.
    non_surplus: BTreeMap<Bytes, KeyValue>,
    /// Keys that have gained a waiting value.
    unclassified: BTreeSet<Bytes>,
}

impl LiveKeys {
    /// Tracks a key from a page that was not classified as surplus.
    pub(super) fn add(&mut self, scope: &Scope, state: &StandbyState, standby: &KeyValue) {
        if kind_of(scope, &standby.key).is_some() {
            self.non_surplus.insert(standby.key.clone(), standby.clone());
            if state.waiting.contains(&standby.key) {
                self.unclassified.insert(standby.key.clone());
            }
        }
    }

    /// Handles applied writes. Must be called before `standby` is updated for them.
    pub(crate) fn on_applied(
        &mut self,
        scope: &Scope,
        standby: &StandbyState,
        writes: &[Write],
        revision: StandbyRevision,
    ) {
        for write in writes.iter().filter(|write| kind_of(scope, write.key()).is_some()) {
            let key = write.key();
            match write {
                Write::Put { .. } => {
                    self.unclassified.remove(key);
                    let created = self.non_surplus.get(key).map_or(revision, |kv| StandbyRevision(kv.create_revision));
                    let written = KeyValue {
                        key: key.clone(),
                        value: Bytes::new(),
                        create_revision: created.get(),
                        mod_revision: revision.get(),
                        lease: 0,
                    };
                    self.non_surplus.insert(key.clone(), written);
                }
                Write::Wait { .. } if self.non_surplus.contains_key(key) => drop(self.unclassified.insert(key.clone())),
                _ if standby.changes_live(write) => drop(self.non_surplus.remove(key)),
                _ => {}
            }
        }
    }

    /// Takes the objects whose origin must be checked.
    pub(super) fn take_unclassified(&mut self) -> Vec<KeyValue> {
        std::mem::take(&mut self.unclassified).iter().filter_map(|key| self.non_surplus.remove(key)).collect()
    }
}
