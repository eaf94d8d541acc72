//! The result of a comparison in a form that can be kept up to date: how many keys the standby has, and every key that is not plainly on both
//! sides. Its size grows with those, not with the keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::waiting::Waiting;
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_core::walk::Chunk;

use super::counts::Counts;
use super::{Checked, Comparison, Difference, Suspect};

/// What reading a key on both sides has shown.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// No difference.
    Same,
    /// Its content filters it.
    OutOfScope,
    /// A difference.
    Differs(Difference, Checked),
}

/// A key that was read on both sides.
#[derive(Clone, Debug)]
pub struct Judged {
    /// Whether the primary has it, in scope by key and lease.
    pub on_primary: bool,
    /// The same of the standby.
    pub is_live: bool,
    /// Whether a value waits for it there.
    pub waits: bool,
    /// What that comes to.
    pub verdict: Verdict,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Standing {
    /// Each live key of the standby, counted for both sides.
    live: Counts,
    others: BTreeMap<Bytes, Judged>,
}

impl Standing {
    /// Takes a chunk as [`Comparison::chunk`] does, whose suspects are then to be [set](Standing::set).
    pub fn chunk(&mut self, scope: &Scope, chunk: &Chunk, waiting: &Waiting) {
        let in_scope = |kv: &KeyValue| scope.decide_kv(kv) == Decision::InScope;
        chunk.follow.iter().filter(|kv| in_scope(kv)).for_each(|kv| self.count(scope, &kv.key, 1));
        for (key, _) in waiting.within(&chunk.range) {
            let has =
                |side: &[KeyValue]| side.binary_search_by(|kv| kv.key.cmp(key)).is_ok_and(|at| in_scope(&side[at]));
            self.set(
                key.clone(),
                Some(Judged {
                    on_primary: has(&chunk.lead),
                    is_live: has(&chunk.follow),
                    waits: true,
                    verdict: Verdict::Same,
                }),
            );
        }
    }

    /// The standby has one key more (1) or less (-1) that is in scope by key and lease.
    pub fn count(&mut self, scope: &Scope, key: &[u8], change: i64) {
        self.live.of(scope, key).add(change, change);
    }

    /// What is known of a key now; `None`: both sides have the same.
    pub fn set(&mut self, key: Bytes, judged: Option<Judged>) {
        let is_plain = |judged: &Judged| {
            // A filtered key is kept, because a change of the CRDs can bring it into scope.
            let is_equal =
                matches!(judged.verdict, Verdict::Same | Verdict::Differs(Difference::Mismatched(Drift::Status), _));
            judged.on_primary == judged.is_live && !judged.waits && is_equal
        };
        match judged.filter(|judged| !is_plain(judged)) {
            Some(judged) => self.others.insert(key, judged),
            None => self.others.remove(&key),
        };
    }

    /// The keys that are not plainly on both sides.
    pub fn others(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.others.keys()
    }

    /// The primary's keys that are missing or different on the standby. `with_filtered` adds those that are out of scope by their content.
    pub fn differing(&self, with_filtered: bool) -> impl Iterator<Item = &Bytes> {
        let differs = move |judged: &Judged| match judged.verdict {
            Verdict::Same => false,
            Verdict::OutOfScope => with_filtered,
            Verdict::Differs(..) => true,
        };
        self.others.iter().filter(move |(_, judged)| judged.on_primary && differs(judged)).map(|(key, _)| key)
    }

    /// The result of a comparison of all keys, with the values that are known to differ. With `deep`, keys are counted as in a
    /// comparison of values. Differences in status only are not listed.
    pub fn comparison(&self, scope: &Scope, deep: bool) -> Comparison {
        let mut comparison = Comparison { deep, counts: self.live.clone(), ..Comparison::default() };
        for (key, Judged { on_primary, is_live, waits, verdict }) in &self.others {
            // A comparison of keys never reads the content of a key that both sides have.
            let is_unread = !deep && on_primary == is_live && !waits;
            let counts = is_unread || !matches!(verdict, Verdict::OutOfScope);
            let beyond = |has: bool| i64::from(has && counts) - i64::from(*is_live);
            comparison.counts.of(scope, key).add(beyond(*on_primary), beyond(*is_live || *waits));
            match verdict {
                Verdict::Differs(difference, checked) => {
                    comparison.confirm(&Suspect { key: key.clone(), difference: *difference }, scope, checked.clone());
                }
                Verdict::Same if *waits => comparison.waiting.add(|_| printable(key).into()),
                Verdict::Same | Verdict::OutOfScope => {}
            }
        }
        comparison.compared = comparison.counts.clone().finish().iter().map(|count| count.primary).sum();
        comparison
    }
}
