//! The part of a comparison that only a discard counts.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Revision, printable};
use etcd_sync_core::link::waiting::{WAITING_KEYS_MAX, WaitUntil, kind_of};
use etcd_sync_core::scope::Scope;
use serde::Serialize;

use crate::switch::rejoin::plan::{ClassifiedKey, Divergence, KeyClass};

pub struct Tally {
    /// The scope as the copy will apply it.
    scope: Scope,
    pub discarded_writes: WritesSincePromotion,
    pub kept_writes: WritesSincePromotion,
    /// The number of live objects that will wait again until the next promotion, and their keys up to the limit.
    pub objects_to_defer: u64,
    pub to_wait: Vec<Bytes>,
}

/// One cluster's writes since the promotion. They do not prove user activity, because controllers write too.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WritesSincePromotion {
    /// The number of keys written since the promotion whose value the other cluster lacks.
    pub keys: u64,
    /// The most recently written key.
    pub latest_key: Option<String>,
    pub latest_revision: Revision,
}

impl Tally {
    pub fn new(scope: Scope) -> Tally {
        let none = WritesSincePromotion::default;
        Tally { scope, discarded_writes: none(), kept_writes: none(), objects_to_defer: 0, to_wait: Vec::new() }
    }

    pub fn add(&mut self, one: &ClassifiedKey, divergence: &Divergence) {
        let ClassifiedKey { class, key, .. } = one;
        if let KeyClass::Unreplicated { .. } = class {
            self.discarded_writes.add(key, one.revision);
        }
        let differs = !matches!(class, KeyClass::Same { .. } | KeyClass::KeptLocal | KeyClass::Ignored);
        if let Some(revision) = one.new_revision.filter(|revision| differs && *revision > divergence.promoted) {
            self.kept_writes.add(key, revision.get());
        }
        if self.must_wait(one) {
            self.objects_to_defer += 1;
            if self.to_wait.len() < WAITING_KEYS_MAX {
                self.to_wait.push(Bytes::copy_from_slice(key));
            }
        }
    }

    /// Whether the discard moves a live object. Claims and webhooks are left to the copy, because their values decide.
    pub fn must_wait(&self, ClassifiedKey { class, key, old, .. }: &ClassifiedKey) -> bool {
        let until = kind_of(&self.scope, key);
        old.is_some()
            && !matches!(class, KeyClass::KeptLocal | KeyClass::NeverActivated | KeyClass::Dependent)
            && matches!(until, Some(WaitUntil::Promotion | WaitUntil::Deferred))
    }
}

impl WritesSincePromotion {
    fn add(&mut self, key: &[u8], revision: Revision) {
        self.keys += 1;
        if revision > self.latest_revision {
            self.latest_key = Some(printable(key));
            self.latest_revision = revision;
        }
    }
}
