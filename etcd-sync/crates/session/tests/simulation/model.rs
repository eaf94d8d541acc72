//! An in-memory model of etcd with revisions, history, compaction, transactions and range reads.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::{Compare, Op, Page, ReadRange, Txn, TxnReply};
use etcd_sync_core::link::history::{RaftReading, RaftStatus};
use etcd_sync_core::link::state::{Checkpoint, StateKeys};

#[derive(Clone, Debug)]
pub struct Model {
    pub cluster: ClusterId,
    pub revision: Revision,
    pub compacted: Revision,
    /// Index of the last applied Raft entry. Each revision takes one entry, and some entries create no revision.
    pub applied_index: u64,
    /// All versions of each key, by revision. `None` is a deletion.
    versions: BTreeMap<Bytes, Vec<(Revision, Option<KeyValue>)>>,
    /// The events of each revision.
    log: BTreeMap<Revision, Vec<Event>>,
    /// The checkpoint that was decoded last, and its value. The checks read it in every step.
    decoded: RefCell<Option<(Bytes, Checkpoint)>>,
}

impl Model {
    pub fn new(cluster: ClusterId) -> Self {
        Model {
            cluster,
            revision: 1,
            compacted: 0,
            applied_index: 4,
            versions: BTreeMap::new(),
            log: BTreeMap::new(),
            decoded: RefCell::default(),
        }
    }

    pub fn get(&self, key: &[u8]) -> Option<&KeyValue> {
        self.at(key, Revision::MAX)
    }

    /// A link's checkpoint.
    pub fn checkpoint(&self, keys: &StateKeys) -> Option<Checkpoint> {
        let value = &self.get(&keys.checkpoint)?.value;
        let mut decoded = self.decoded.borrow_mut();
        decoded.take_if(|(cached, _)| cached != value);
        let decode = || (value.clone(), Checkpoint::decode(value).expect("the checkpoint is readable"));
        Some(decoded.get_or_insert_with(decode).1.clone())
    }

    /// The key as it was at a revision.
    pub fn at(&self, key: &[u8], revision: Revision) -> Option<&KeyValue> {
        version_at(self.versions.get(key)?, revision)
    }

    /// The revisions that changed a key, in order.
    pub fn changes(&self, key: &[u8]) -> impl DoubleEndedIterator<Item = Revision> {
        self.versions.get(key).into_iter().flatten().map(|(revision, _)| *revision)
    }

    /// Whether a revision changed a key.
    pub fn was_changed(&self, key: &[u8], revision: Revision) -> bool {
        self.versions
            .get(key)
            .is_some_and(|versions| versions.binary_search_by_key(&revision, |(revision, _)| *revision).is_ok())
    }

    /// Everything in a range at a revision, in the order of the keys.
    pub fn range(&self, range: &KeyRange, revision: Revision) -> impl Iterator<Item = &KeyValue> {
        let in_range = self.versions.range(range.start.clone()..).take_while(|(key, _)| range.contains(key));
        in_range.filter_map(move |(_, versions)| version_at(versions, revision))
    }

    /// A copy of [`Model::range`], by key.
    pub fn state(&self, range: &KeyRange, revision: Revision) -> BTreeMap<Bytes, KeyValue> {
        self.range(range, revision).map(|kv| (kv.key.clone(), kv.clone())).collect()
    }

    /// Executes a range read. Returns `None` if the revision is compacted.
    pub fn read(&self, read: &ReadRange) -> Option<Page> {
        if read.revision != 0 && read.revision < self.compacted {
            return None;
        }
        let at = if read.revision == 0 { self.revision } else { read.revision };
        let count = self.range(&read.range, at).count();
        let limit = if read.limit == 0 { count } else { read.limit as usize };
        let mut kvs: Vec<KeyValue> = self.range(&read.range, at).take(limit).cloned().collect();
        if read.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        Some(Page { kvs, more: count > limit, count: count as i64, revision: self.revision })
    }

    pub fn txn(&mut self, txn: &Txn) -> TxnReply {
        assert!(txn.success.len().max(txn.compares.len()) <= 128, "etcd refuses more than 128 operations");
        let mut touched = std::collections::HashSet::new();
        for op in &txn.success {
            if let Op::Put { key, .. } | Op::Delete { key } = op {
                assert!(touched.insert(key.clone()), "etcd refuses a key twice in a transaction");
            }
        }
        let succeeded = txn.compares.iter().all(|compare| match compare {
            Compare::Value { key, value } => self.get(key).is_some_and(|kv| kv.value == value),
            Compare::CreateRevision { key, revision } => self.get(key).map_or(0, |kv| kv.create_revision) == *revision,
            Compare::ModRevision { key, revision } => self.get(key).map_or(0, |kv| kv.mod_revision) == *revision,
        });
        let mut gets = Vec::new();
        let mut events = Vec::new();
        for op in if succeeded { &txn.success } else { &txn.failure } {
            match op {
                Op::Get { key } => gets.push(self.get(key).cloned()),
                Op::Put { key, value, lease } => {
                    let revision = self.revision + 1;
                    let create_revision = self.get(key).map_or(revision, |kv| kv.create_revision);
                    let kv = KeyValue {
                        key: key.clone(),
                        value: value.clone(),
                        create_revision,
                        mod_revision: revision,
                        lease: *lease,
                    };
                    events.push(Event::Put(kv));
                }
                Op::Delete { key } if self.get(key).is_some() => {
                    events.push(Event::Delete { key: key.clone(), revision: self.revision + 1 });
                }
                Op::Delete { .. } => {}
            }
        }
        if !events.is_empty() {
            self.revision += 1;
            self.applied_index += 1;
            for event in &events {
                let version = match event {
                    Event::Put(kv) => Some(kv.clone()),
                    Event::Delete { .. } => None,
                };
                self.versions.entry(event.key().clone()).or_default().push((self.revision, version));
            }
            self.log.insert(self.revision, events);
        }
        TxnReply { succeeded, revision: self.revision, gets }
    }

    /// Whether the key was put at a revision in `from..=to`.
    pub fn was_put(&self, key: &Bytes, from: Revision, to: Revision) -> bool {
        let versions = self.versions.get(key).into_iter().flatten();
        versions.filter(|(revision, _)| (from..=to).contains(revision)).any(|(_, version)| version.is_some())
    }

    pub fn write(&mut self, ops: Vec<Op>) {
        self.txn(&Txn { success: ops, ..Txn::default() });
    }

    /// Two consecutive status responses of an idle member.
    pub fn raft(&self) -> RaftReading {
        let status = RaftStatus { revision: self.revision, applied_index: self.applied_index };
        RaftReading { member: 1, first: status, second: status }
    }

    pub fn compact(&mut self, revision: Revision) {
        self.compacted = self.compacted.max(revision.min(self.revision));
    }

    /// Every change since the beginning, in order.
    pub fn history(&self) -> impl Iterator<Item = &Event> {
        self.log.values().flatten()
    }

    /// The previous value of each event's key, unless it is compacted.
    pub fn previous(&self, events: &[Event]) -> Vec<Option<KeyValue>> {
        let before = |event: &Event| self.at(event.key(), event.revision() - 1).cloned();
        events.iter().map(|event| before(event).filter(|_| event.revision() > self.compacted)).collect()
    }

    /// The next revision from `from` on that changed something in the range.
    pub fn next_change(&self, from: Revision, range: &KeyRange) -> Option<(Revision, Vec<Event>)> {
        self.log.range(from..).find_map(|(revision, events)| {
            let in_range: Vec<Event> = events.iter().filter(|event| range.contains(event.key())).cloned().collect();
            (!in_range.is_empty()).then_some((*revision, in_range))
        })
    }
}

fn version_at(versions: &[(Revision, Option<KeyValue>)], revision: Revision) -> Option<&KeyValue> {
    let index = versions.partition_point(|(since, _)| *since <= revision);
    versions.get(index.checked_sub(1)?)?.1.as_ref()
}
