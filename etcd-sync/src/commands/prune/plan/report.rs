//! Renders the plan and the result of a prune as text.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use common_text::{count, short_age, wide_table};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::waiting::CLAIMS;
use etcd_sync_core::object::object_key::{ObjectKey, namespace_of};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, NAMESPACES};
use etcd_sync_model::compare::check::{LISTED_KEYS_MAX, SurplusReason};
use etcd_sync_model::saved::Location;
use serde::Serialize;

use super::{Candidate, PrunePlan, PruneResult, Row, WarnedKey, Warning, WarningKind};
use crate::output::dependents;
use crate::output::text::{or_dash, remainder};

/// Finds the side effects of deleting `selected`. `others` are the surplus keys that remain.
pub(super) fn warnings(scope: &Scope, selected: &[Candidate], others: &[Candidate]) -> Vec<Warning> {
    let mut found: BTreeMap<WarningKind, Vec<WarnedKey>> = BTreeMap::new();
    let [owned, owned_left] = [selected, others].map(|candidates| {
        let mut counts = HashMap::<String, u64>::new();
        candidates.iter().flat_map(Candidate::owners).for_each(|owner| *counts.entry(owner).or_default() += 1);
        counts
    });
    let inside = |key: &Candidate| -> Option<Vec<u8>> {
        scope.split(&key.key).and_then(|(_, relative)| namespace_of(relative)).map(<[u8]>::to_vec)
    };
    let mut left_in = HashMap::<Vec<u8>, u64>::new();
    others.iter().filter_map(inside).for_each(|namespace| *left_in.entry(namespace).or_default() += 1);
    for Candidate { key, header, .. } in selected {
        let mut warn =
            |kind, detail: String| found.entry(kind).or_default().push(WarnedKey { key: printable(key), detail });
        if let Some(header) = header {
            let [with, without] = [&owned, &owned_left].map(|counts| counts.get(&header.uid).copied().unwrap_or(0));
            if !header.uid.is_empty() && with + without > 0 {
                let rest = (without > 0).then(|| format!(", and {}", count(without, "unselected surplus key")));
                warn(WarningKind::Owner, format!("owns {with} of the selected keys{}", rest.unwrap_or_default()));
            }
            if !header.finalizers.is_empty() {
                warn(WarningKind::Finalizers, header.kind.clone());
            }
        }
        let Some((_, relative)) = scope.split(key) else { continue };
        if let Some(namespace) = relative.strip_prefix(NAMESPACES.as_bytes()) {
            let left = left_in.get(namespace).copied().unwrap_or(0);
            warn(WarningKind::Namespace, format!("contains {}", count(left, "unselected surplus key")));
        }
        if relative.starts_with(CLAIMS.as_bytes()) {
            warn(WarningKind::Claim, "the data on its volume is not saved".to_owned());
        }
        if relative.starts_with(CRDS.as_bytes())
            && let Some(name) = ObjectKey::parse(relative).map(|object| object.name)
        {
            warn(WarningKind::Definition, name.to_owned());
        }
    }
    found.into_iter().map(|(kind, keys)| Warning { kind, text: kind.text(), keys }).collect()
}

impl WarningKind {
    pub fn text(self) -> &'static str {
        match self {
            WarningKind::Owner => {
                "Owners: after they are deleted, the standby's garbage collector deletes all their dependents, \
                 selected or not"
            }
            WarningKind::Namespace => {
                "Namespaces: deleting only the Namespace key leaves its contents in etcd forever, including objects \
                 that are out of scope. Use `kubectl delete namespace` on the standby to delete both"
            }
            WarningKind::Definition => {
                "CRDs: deleting only the CRD key leaves its custom resources in etcd, where the API server cannot \
                 reach them. Use `kubectl delete crd` on the standby to delete both"
            }
            WarningKind::Claim => {
                "Volumes: when a claim is deleted, the standby's controller releases its volume, and destroys it if \
                 the reclaim policy is Delete. `etcd-sync restore` cannot undo that"
            }
            WarningKind::Finalizers => {
                "Finalizers: they do not run when a key is deleted directly in etcd, so external resources are not \
                 cleaned up. Use `kubectl delete` on the standby to run them"
            }
        }
    }
}

impl PrunePlan {
    /// Renders the plan with at most `limit` keys.
    pub fn text(&self, limit: usize) -> String {
        let count = self.keys.len();
        let surplus = self.at.surplus;
        let total = common_text::count(surplus, "surplus key");
        let verb = if count == 1 { "is" } else { "are" };
        let mut text = format!("{count} of {total} of pair {} {verb} selected", self.at.link);
        text.push_str(match count {
            0 => ".\n",
            _ => ", to be saved and deleted from the standby:\n",
        });
        let shown = &self.keys[..limit.min(count)];
        table(&mut text, shown);
        text += &remainder(count as u64, shown.len());
        let is_shown = |reason: SurplusReason| shown.iter().any(|row| row.candidate.reason == reason);
        if is_shown(SurplusReason::Local) {
            text.push_str("local: created on the standby, not by the synchronizer.\n");
        }
        if is_shown(SurplusReason::Leftover) {
            text.push_str("leftover: replicated earlier and since deleted on the primary, or of unknown origin.\n");
        }
        if is_shown(SurplusReason::Orphan) {
            text.push_str(
                "orphan: created on the standby, in a namespace that was deleted. It is saved, but `restore` does not \
                 restore pods or Leases.\n",
            );
        }
        if surplus > LISTED_KEYS_MAX as u64 {
            text.push_str(&format!(
                "Only the first {LISTED_KEYS_MAX} surplus keys were read. Run prune again for the rest.\n"
            ));
        }
        if self.age_unknown > 0 {
            let count = self.age_unknown;
            text.push_str(&format!(
                "Not selected, because their age is unknown: {count} (omit --older-than to select them)\n"
            ));
        }
        for key in &self.not_surplus {
            text.push_str(&format!("Not surplus, so not selected: {key}\n"));
        }
        for Warning { kind, keys, .. } in &self.warnings {
            text.push_str(&format!("Warning: {}.\n", kind.text()));
            let shown = limit.min(keys.len());
            keys[..shown].iter().for_each(|WarnedKey { key, detail }| text.push_str(&format!("  {key}  ({detail})\n")));
            text += &remainder(keys.len() as u64, shown);
        }
        text + &dependents::text(&self.dependents, limit)
    }
}

fn table(text: &mut String, rows: &[Row]) {
    if rows.is_empty() {
        return;
    }
    let line = |row: &Row| {
        let Row { candidate, kind, namespace, age_seconds } = row;
        let reason = candidate.reason.name().to_owned();
        let age = age_seconds.map(Duration::from_secs).map_or_else(|| "unknown".to_owned(), short_age);
        [reason, or_dash(kind), or_dash(namespace), age, printable(&candidate.key)]
    };
    let head = ["ORIGIN", "KIND", "NAMESPACE", "AGE", "KEY"].map(str::to_owned);
    let lines: Vec<[String; 5]> = std::iter::once(head).chain(rows.iter().map(line)).collect();
    text.extend(wide_table(&lines).lines().map(|line| format!("  {line}\n")));
}

/// The results for all keys of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PruneTally {
    /// `None` if nothing was saved.
    pub saved_in: Option<Location>,
    pub deleted: u64,
    gone: u64,
    not_deleted: Vec<KeptKey>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct KeptKey {
    key: String,
    reason: PruneResult,
}

impl PruneTally {
    pub fn add(&mut self, key: &[u8], result: PruneResult) {
        match result {
            PruneResult::Deleted => self.deleted += 1,
            PruneResult::Gone => self.gone += 1,
            reason => self.not_deleted.push(KeptKey { key: printable(key), reason }),
        }
    }

    /// Whether every key of the plan is gone.
    pub fn is_complete(&self) -> bool {
        self.not_deleted.is_empty()
    }

    pub fn text(&self) -> String {
        let PruneTally { saved_in, deleted, gone, not_deleted } = self;
        let saved = saved_in.as_ref().map(|file| format!(" (saved in {})", file.describe())).unwrap_or_default();
        let mut text = format!("Deleted: {deleted}{saved}\n");
        if *gone > 0 {
            text += &format!("Already deleted by the garbage collector or another client: {gone}\n");
        }
        if !not_deleted.is_empty() {
            text += &format!("Not deleted: {}\n", not_deleted.len());
        }
        for KeptKey { key, reason } in not_deleted {
            let reason = match reason {
                PruneResult::OnPrimary => "the primary has it now: it is no longer surplus",
                _ => "changed since the plan: check it, and prune again if it is still to be deleted",
            };
            text += &format!("  {key}  ({reason})\n");
        }
        text.extend(saved_in.iter().map(|file| format!("To restore them: {}\n", file.restore_command())));
        text
    }
}
