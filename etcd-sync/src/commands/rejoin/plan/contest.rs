//! The writes of both clusters after a reclaim, from which the operator chooses the ones to keep.

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::compare::check::CappedList;
use serde::Serialize;

use super::{Change, Divergence, KeyClass};

/// The differing keys, by the cluster that changed them. The reclaimed cluster is first, and the promoted one second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WritesOfBoth {
    /// One endpoint of each cluster.
    pub endpoints: [String; 2],
    /// The keys, each with the verb of its change.
    pub writes: [CappedList<(&'static str, String)>; 2],
}

impl WritesOfBoth {
    /// Adds a key. `new_revision` is the revision that wrote it on the promoted cluster, if that has the key.
    pub fn add(&mut self, key: &[u8], class: KeyClass, new_revision: Option<PrimaryRevision>, divergence: &Divergence) {
        let written = new_revision.is_some_and(|revision| revision > divergence.promoted).then_some("written");
        let verbs = match class {
            KeyClass::Unreplicated { change: Change::Changed, replaced: false, .. } => {
                [Some("written"), Some("deleted")]
            }
            KeyClass::Unreplicated { .. } => [Some("written"), written],
            KeyClass::DeletedHere => [Some("deleted"), written],
            KeyClass::OnlyOld => [None, Some("deleted")],
            KeyClass::Replaced | KeyClass::New => [None, written],
            KeyClass::Same { .. }
            | KeyClass::NeverActivated
            | KeyClass::Dependent
            | KeyClass::KeptLocal
            | KeyClass::Ignored => [None, None],
        };
        for (writes, verb) in self.writes.iter_mut().zip(verbs) {
            if let Some(verb) = verb {
                writes.add(|_| (verb, printable(key)));
            }
        }
    }

    /// Lists at most `limit` keys of each cluster.
    pub fn text(&self, limit: usize) -> String {
        let mut text = "Both clusters have been the primary. One of them must lose its writes.\n".to_owned();
        for ((endpoint, writes), how) in self.endpoints.iter().zip(&self.writes).zip(["reclaimed", "promoted"]) {
            text += &format!("Changed on {endpoint} ({how}): {}\n", writes.count);
            let shown = &writes.first[..limit.min(writes.first.len())];
            text.extend(shown.iter().map(|(verb, key)| format!("  {verb}  {key}\n")));
            if writes.count > shown.len() as u64 {
                text += &format!("  … and {} more (increase --limit)\n", writes.count - shown.len() as u64);
            }
        }
        text
    }

    pub fn json(&self) -> WritesOfBothJson<'_> {
        let cluster = |index: usize| {
            let CappedList { first, count } = &self.writes[index];
            let keys: Vec<_> = first.iter().map(|(verb, key)| WriteJson { key, change: verb }).collect();
            WritesJson { endpoint: &self.endpoints[index], count: *count, keys }
        };
        WritesOfBothJson { reclaimed: cluster(0), promoted: cluster(1) }
    }
}

/// [`WritesOfBoth`] in a JSON document.
#[derive(Serialize)]
pub struct WritesOfBothJson<'a> {
    reclaimed: WritesJson<'a>,
    promoted: WritesJson<'a>,
}

#[derive(Serialize)]
struct WriteJson<'a> {
    key: &'a str,
    change: &'a str,
}

#[derive(Serialize)]
struct WritesJson<'a> {
    endpoint: &'a str,
    count: u64,
    keys: Vec<WriteJson<'a>>,
}
