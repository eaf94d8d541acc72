//! Renders the plan and the result of `rewind restore`.

use std::collections::BTreeMap;

use etcd_sync_core::etcd::kv::printable;
use serde_json::{Value, json};

use super::{Item, Plan, Section, State};
use crate::rewind::section;

impl State {
    fn text(self) -> &'static str {
        match self {
            State::ToRestore => "to restore",
            State::ToRevert => "to revert",
            State::Restored => "restored",
            State::Reverted => "reverted",
            State::Edited => "edited since, and left as they are. To revert them, pass --revert-edits",
            State::Declined => "skipped at your request",
            State::WasTerminating => "skipped: already being deleted at that moment. Choose an earlier one",
            State::EarlierValueUnknown => "NOT restored: the standby had no copy, so the earlier value is not known",
            State::Destructive => {
                "NOT reverted: that would destroy a load balancer or release a volume. If you want that, use kubectl"
            }
            State::Recreated => "skipped: another object has the name now. To restore the earlier one, delete it first",
            State::Terminating => "NOT restored: still being deleted. Run the command again when they are gone",
            State::OwnerGone => {
                "NOT restored: the owner is gone, so the garbage collector would delete them. Restore it too"
            }
            State::ContainerGone => "NOT restored: the namespace or CRD is gone",
            State::ClaimGone => "NOT restored: without its claim, the volume's storage would be destroyed",
            State::AddressInUse => "NOT restored: another Service has the cluster IP or node port now",
            State::PausedKind => {
                "NOT restored: replication of the kind is paused, so the standby's values may be outdated"
            }
            State::ChangedAfterPlan => "NOT restored: changed after the plan was made. Run the command again",
            State::Vanished => {
                "restored, but deleted again. Restart the primary's kube-controller-manager, whose garbage collector may \
                 remember the owner as deleted, then run the command again"
            }
        }
    }
}

impl Section {
    /// The name of the flag that confirms the section.
    pub fn flag(self) -> &'static str {
        match self {
            Section::Credentials => "credentials",
            Section::Jobs => "jobs",
        }
    }

    pub fn text(self) -> &'static str {
        match self {
            Section::Credentials => "credentials and bindings, which may have been revoked on purpose",
            Section::Jobs => "Jobs that had not finished, and will run again",
        }
    }
}

impl Plan {
    /// Lists at most `limit` keys under each heading.
    pub fn text(&self, limit: usize) -> String {
        let mut groups: BTreeMap<(State, Option<Section>), Vec<String>> = BTreeMap::new();
        for item in &self.items {
            let reason = item.because_of.as_ref().map(|key| format!(" ({})", printable(key))).unwrap_or_default();
            let group = (item.state, item.section.filter(|_| item.is_planned()));
            groups.entry(group).or_default().push(format!("{}{reason}", printable(&item.earlier.key)));
        }
        let mut text = String::new();
        for ((state, group), keys) in groups {
            text += &match group {
                Some(group) => section(&format!("{}: {}", state.text(), group.text()), &keys, limit),
                None => section(state.text(), &keys, limit),
            };
        }
        let written = |is_listed: fn(&Item) -> bool| -> Vec<String> {
            let items = self.items.iter().filter(|item| item.state <= State::Reverted && is_listed(item));
            items.map(|item| printable(&item.earlier.key)).collect()
        };
        let no_volume = "of these are claims whose volumes are gone. Their data must come from a backup of the storage";
        let uncertain =
            "of these were changed on the standby before the undo log began, and may differ from the primary's";
        let paused = "NOT restored: the changes of these kinds are not recorded, because their replication is paused";
        text + &section(no_volume, &written(|item| item.lacks_volume), usize::MAX)
            + &section(uncertain, &written(|item| item.is_uncertain), limit)
            + &section(paused, &self.paused_kinds, usize::MAX)
    }

    pub fn json(&self) -> Value {
        let item = |item: &Item| {
            json!({
                "key": printable(&item.earlier.key),
                "state": item.state,
                "section": item.section,
                "becauseOf": item.because_of.as_ref().map(|key| printable(key)),
                "volumeGone": item.lacks_volume,
                "uncertain": item.is_uncertain,
            })
        };
        self.items.iter().map(item).collect()
    }
}
