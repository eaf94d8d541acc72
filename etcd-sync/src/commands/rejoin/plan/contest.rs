//! The two primaries after a reclaim, between whose writes the operator chooses with `--loser`.

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::Role;
use etcd_sync_model::compare::check::CappedList;
use serde::Serialize;
use serde_json::{Value, json};

use super::refusal::RejoinRefusal;
use crate::output::text::listed;
use crate::switch::rejoin::plan::{Change, ClassifiedKey, Cluster, Divergence, KeyClass};

/// The differing keys, by the cluster that changed them. The reclaimed cluster is first, and the promoted one second.
#[derive(Clone, Debug, Default)]
pub struct WritesOfBoth([CappedList<Write>; 2]);

#[derive(Clone, Debug, Serialize)]
struct Write {
    key: String,
    change: &'static str,
}

/// Whether `undo --reclaim` on the old primary has overridden the promotion of the new one.
pub fn is_reclaimed(old: &Cluster, new: &Cluster) -> bool {
    let records = old.reclaim.as_ref().zip(new.promotion.as_ref());
    records.is_some_and(|(reclaim, (promotion, _))| reclaim.overrides(promotion))
}

/// Whether `name` is the cluster whose promotion a reclaim has overridden. Refuses unless it is that, or the old primary.
pub fn is_promoted_loser(name: &str, old: &Cluster, new: &Cluster) -> Result<bool, RejoinRefusal> {
    match (old.is_named(name), new.is_named(name)) {
        // An interrupted attempt may already have changed the role, and with it the direction.
        (true, false) => Ok(old.role == Role::Standby && new.reclaim.is_some()),
        (false, true) if is_reclaimed(old, new) => Ok(true),
        _ => Err(RejoinRefusal::WrongLoser { name: name.to_owned(), old: old.address().to_owned() }),
    }
}

impl WritesOfBoth {
    pub fn add(&mut self, ClassifiedKey { key, class, new_revision, .. }: &ClassifiedKey, divergence: &Divergence) {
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
        for (writes, verb) in self.0.iter_mut().zip(verbs) {
            if let Some(change) = verb {
                writes.add(|_| Write { key: printable(key), change });
            }
        }
    }

    /// Lists at most `limit` keys of each cluster.
    pub fn text(&self, endpoints: [&str; 2], limit: usize) -> String {
        let mut text = "Both clusters have been the primary. One of them must lose its writes.\n".to_owned();
        for ((endpoint, writes), how) in endpoints.iter().zip(&self.0).zip(["reclaimed", "promoted"]) {
            text += &format!("Changed on {endpoint} ({how}): {}\n", writes.count);
            let shown = writes.first.iter().take(limit).map(|Write { key, change }| format!("{change}  {key}"));
            text += &listed(shown, writes.count, " (increase --limit)");
        }
        text
    }

    pub fn json(&self, endpoints: [&str; 2]) -> Value {
        let cluster =
            |at: usize| json!({ "endpoint": endpoints[at], "count": self.0[at].count, "keys": self.0[at].first });
        json!({ "reclaimed": cluster(0), "promoted": cluster(1) })
    }
}
