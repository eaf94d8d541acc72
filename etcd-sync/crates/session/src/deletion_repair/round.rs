//! One round of repairs: reads some deleted keys and their owners on both clusters.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::object::Header;
use etcd_sync_core::scope::content;

use crate::Ended;
use crate::batch::Write;
use crate::classify::{Classifier, ValueAction};
use crate::context::Context;
use crate::output::{Output, ReadFor};

/// Maximum size of a round, including transitive owners.
const ROUND_WITH_OWNERS_MAX: usize = 128;

/// Deleted keys that are repaired together, and their owners.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) keys: BTreeMap<Bytes, KeyReads>,
    pub(super) reads_due: usize,
    /// The planned transactions, which are sent sequentially.
    pub(super) txns: Option<VecDeque<Vec<Step>>>,
}

/// A key's values on both clusters.
#[derive(Debug, Default)]
pub(super) struct KeyReads {
    pub(super) values: Sides<Option<KeyValue>>,
    /// Revisions of the reads. A key that re-enters a round is read again, and responses can arrive out of order.
    read_at: Sides<Revision>,
    /// Header of the primary's value, if it can be decoded.
    pub(super) header: Option<Box<Header>>,
    /// The primary's value, if it must wait.
    pub(super) waits: Option<KeyValue>,
}

impl KeyReads {
    pub(super) fn is_owned(&self) -> bool {
        self.header.as_deref().is_some_and(|header| !content::owners(header).is_empty())
    }
}

/// One key's part of a transaction.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) write: Write,
    /// The `mod_revision` that the key must have on the standby, or 0 if it must be absent.
    pub(super) expected: Revision,
}

impl Round {
    /// Reads both sides of a key; false when the round is full.
    pub(super) fn try_add(&mut self, ctx: &Context, out: &mut Output, key: Bytes) -> bool {
        if self.keys.contains_key(&key) {
            return true;
        }
        if self.keys.len() >= ROUND_WITH_OWNERS_MAX {
            return false;
        }
        self.keys.insert(key.clone(), KeyReads::default());
        self.reads_due += 2;
        out.read_both(ctx, &key, ReadFor::DeletedKey);
        true
    }

    /// Handles one side's value, read at `revision`.
    pub(super) fn on_value(
        &mut self,
        classifier: &mut Classifier<'_>,
        side: Side,
        key: Bytes,
        kv: Option<KeyValue>,
        revision: Revision,
    ) -> Result<(), Ended> {
        let Some(found) = self.keys.get_mut(&key) else { return Ok(()) };
        if revision < *found.read_at.get(side) {
            return Ok(());
        }
        *found.read_at.get_mut(side) = revision;
        if side == Side::Standby {
            found.values.standby = kv;
            return Ok(());
        }
        // Clear the result of an earlier read. `on_primary_value` sets the fields again if the value may be written.
        found.values.primary = None;
        found.waits = None;
        kv.map_or(Ok(()), |kv| self.on_primary_value(classifier, key, kv))
    }

    /// Classifies the primary's value, and adds its owners to the round.
    fn on_primary_value(&mut self, classifier: &mut Classifier<'_>, key: Bytes, kv: KeyValue) -> Result<(), Ended> {
        let header = match classifier.classify_value(&kv)? {
            ValueAction::Write(header) => header,
            ValueAction::Waits(_) => {
                self.keys.entry(key).and_modify(|found| found.waits = Some(kv));
                return Ok(());
            }
            _ => return Ok(()),
        };
        let owners = header.as_deref().map(content::owners).unwrap_or_default();
        let mut all = true;
        for owner in owners {
            for candidate in classifier.schema.kinds.keys_of(&classifier.ctx.scope, &owner, &key) {
                all &= !classifier.ctx.scope.in_scope(&candidate)
                    || self.try_add(classifier.ctx, classifier.out, candidate);
            }
        }
        if !all {
            // The owners do not fit into this round, so the key waits for a later one.
            self.keys.remove(&key);
        } else if let Some(found) = self.keys.get_mut(&key) {
            found.values.primary = Some(kv);
            found.header = header;
        }
        Ok(())
    }
}
