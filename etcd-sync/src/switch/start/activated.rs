//! The result of an activation, as text and JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use common_text::{count, first};
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_model::journal::Details;
use etcd_sync_model::recovery::activation::{ActivationDecision, Blocker};
use etcd_sync_model::status::GuardStatus;
use serde::Serialize;

use crate::output::guards::gate;

/// The maximum number of keys listed for each reason.
const NAMED_MAX: usize = 5;

/// The result of an activation.
#[derive(Debug, Default)]
pub struct Activated {
    activated: u64,
    dropped: u64,
    /// The number of dropped objects that were saved, because this cluster's own stay in their place.
    omitted: u64,
    pub(super) lifted: GuardStatus,
    /// The namespaces that have pods before the others, because the webhooks need them.
    pub(super) first_namespaces: BTreeSet<String>,
    kept: BTreeMap<Blocker, Waiting>,
}

/// The objects that stay waiting for one reason.
#[derive(Debug, Default, Serialize)]
struct Waiting {
    reason: String,
    count: u64,
    keys: Vec<String>,
}

impl Activated {
    /// Whether no object is still waiting.
    pub fn is_complete(&self) -> bool {
        self.kept.is_empty()
    }

    /// Whether there were no waiting objects, no holds and no pod block.
    pub fn is_empty(&self) -> bool {
        let has_guards = self.lifted.stops_programs() || !self.first_namespaces.is_empty();
        self.is_complete() && !has_guards && self.activated + self.dropped == 0
    }

    pub fn details(&self, other_links: Vec<String>) -> Details {
        let waiting = self.kept.values().map(|waiting| waiting.count).sum();
        Details::Activated {
            activated: self.activated,
            discarded: self.dropped,
            waiting,
            released: self.lifted.holds.len() as u64,
            other_links,
        }
    }

    pub fn json(&self) -> ActivatedJson<'_> {
        ActivatedJson {
            activated: self.activated,
            discarded: self.dropped,
            waiting: self.kept.values().collect(),
            released_holds: self.lifted.holds.len() as u64,
            removed_gate: self.lifted.has_gate,
            lifted_pod_block: self.lifted.has_pod_block,
        }
    }

    /// The line about the gate. Empty if there was none.
    pub fn gate_text(&self) -> &'static str {
        if self.lifted.has_gate { gate::REMOVED } else { "" }
    }

    pub(super) fn count(&mut self, kv: &KeyValue, decision: ActivationDecision) {
        match decision {
            ActivationDecision::Activate | ActivationDecision::Replace(_) => self.activated += 1,
            ActivationDecision::Discard => self.dropped += 1,
            ActivationDecision::Omit => {
                self.dropped += 1;
                self.omitted += 1;
            }
            ActivationDecision::KeepWaiting(blocker) => {
                let new = || Waiting { reason: blocker.to_string(), ..Waiting::default() };
                let Waiting { count, keys, .. } = self.kept.entry(blocker).or_insert_with(new);
                *count += 1;
                if keys.len() < NAMED_MAX {
                    keys.push(printable(&kv.key));
                }
            }
        }
    }
}

impl fmt::Display for Activated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} activated", count(self.activated, "object"))?;
        if self.dropped > self.omitted {
            write!(
                f,
                "; {} discarded (already present in this cluster)",
                count(self.dropped - self.omitted, "object")
            )?;
        }
        if self.omitted > 0 {
            write!(f, "; {} saved and omitted (this cluster keeps its own data)", count(self.omitted, "object"))?;
        }
        if !self.lifted.holds.is_empty() {
            write!(f, "; {} released", count(self.lifted.holds.len() as u64, "hold"))?;
        }
        if self.lifted.has_pod_block {
            write!(f, "; pods unblocked")?;
        }
        if !self.first_namespaces.is_empty() {
            let names = first(&Vec::from_iter(&self.first_namespaces), self.first_namespaces.len() as u64, NAMED_MAX);
            write!(f, "; pods start first in {names}, for the webhooks")?;
        }
        for Waiting { reason, count: number, keys } in self.kept.values() {
            let more = if *number > keys.len() as u64 { ", …" } else { "" };
            write!(f, "; {} still waiting ({reason}): {}{more}", count(*number, "object"), keys.join(", "))?;
        }
        Ok(())
    }
}

/// An [`Activated`] in a JSON document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ActivatedJson<'a> {
    activated: u64,
    discarded: u64,
    waiting: Vec<&'a Waiting>,
    released_holds: u64,
    removed_gate: bool,
    lifted_pod_block: bool,
}
