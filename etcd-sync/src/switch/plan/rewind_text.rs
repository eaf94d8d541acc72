//! Renders the plan of a standby's rewind, and adds it to the account of the loss.

use bytes::Bytes;
use common_text::count;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_model::journal::account::{Account, Cause};
use etcd_sync_model::rewind::RewindPlan;
use etcd_sync_undo_log::Moment;

use crate::output::dependents;
use crate::output::text::{paragraph, section};

/// The number of keys that are listed under each heading.
const KEYS_SHOWN: usize = 10;

pub fn text(plan: &RewindPlan, target: Moment) -> String {
    let with = |has_value: bool, had_value: bool| {
        let changes = plan.changes.iter();
        names(
            changes
                .filter(|change| (change.stored.copy().is_some(), change.wanted.is_some()) == (has_value, had_value))
                .map(|change| &change.key),
        )
    };
    let local = |is_saved: bool| {
        let changes = plan.changes.iter().filter(|change| change.stored.waiting.is_none() == is_saved);
        names(changes.filter_map(|change| Some(&change.replaced_local()?.key)))
    };
    let real = count(plan.real.len() as u64, "object");
    let kept = format!(
        "stay as they are, because deleting {real} would destroy machines, volumes or load balancers. To rewind them too, \
             pass --accept-destroyed {}",
        plan.real.len()
    );
    let destroyed = if plan.kept.is_empty() { names(&plan.real) } else { Vec::new() };
    let mut text = paragraph(&format!("The standby returns to {target} of the primary:"));
    for (heading, keys, limit) in [
        ("to bring back", with(false, true), KEYS_SHOWN),
        ("of these replace objects that were created on the standby, which are saved first", local(true), KEYS_SHOWN),
        ("to revert", with(true, true), KEYS_SHOWN),
        (
            "of these replace objects that were created on the standby. Those are NOT saved, because the primary's \
                 newer values are saved under their keys. To keep them, copy them with kubectl first",
            local(false),
            usize::MAX,
        ),
        ("to delete", with(true, false), KEYS_SHOWN),
        (&kept, names(&plan.kept), usize::MAX),
        ("DESTROYED: these objects stand for real resources", destroyed, usize::MAX),
        ("return, but their machines, volumes or load balancers may be gone", names(&plan.revived), KEYS_SHOWN),
        (
            "were already being deleted then, and will be deleted again. Choose an earlier moment",
            names(&plan.terminating),
            KEYS_SHOWN,
        ),
    ] {
        text += &section(heading, &keys, limit);
    }
    text += &dependents::text(&dependents::keys(&plan.dependents), KEYS_SHOWN);
    if plan.changes.is_empty() && plan.kept.is_empty() {
        text += "  Nothing has changed since.\n";
    }
    text
}

/// Adds the result of the rewind. `removed` has the values of [`RewindPlan::removed`].
pub fn add_to_account(plan: &RewindPlan, account: &mut Account, removed: &[&KeyValue]) {
    let removed: Vec<Bytes> = removed.iter().map(|kv| kv.key.clone()).collect();
    let causes = [
        (Cause::Rewound, &removed[..]),
        (Cause::NotRewound, &plan.kept[..]),
        (Cause::EarlierValueUnknown, &plan.uncertain[..]),
    ];
    for (cause, keys) in causes {
        account.entries.retain(|entry| entry.cause != cause);
        account.add_named(cause, names(keys));
    }
}

fn names<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> Vec<String> {
    keys.into_iter().map(|key| printable(key)).collect()
}
