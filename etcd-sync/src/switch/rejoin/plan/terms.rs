//! The properties and the wording in which `rejoin` and `discard` differ.

use etcd_sync_core::link::side::Side;
use etcd_sync_model::journal::Command;
use etcd_sync_model::saved::SavedBy;

#[derive(Clone, Copy, Debug)]
pub struct Terms {
    pub command: Command,
    pub saved_by: SavedBy,
    /// The side of the cluster that was the primary before the promotion.
    pub original_primary: Side,
    /// The names of the old and the new cluster.
    pub target: &'static str,
    pub source: &'static str,
    /// The parts of the closing status and its next step.
    pub new_role: &'static str,
    pub with_synchronizer: &'static str,
    pub without_synchronizer: &'static str,
    pub if_complete: &'static str,
    /// The next step if there is nothing to do, and the last run has ended with a warning.
    pub after_warning: &'static str,
}

impl Terms {
    pub const REJOIN: Terms = Terms {
        command: Command::Rejoin,
        saved_by: SavedBy::Rejoin,
        original_primary: Side::Standby,
        target: "old primary",
        source: "new primary",
        new_role: "is now the standby",
        with_synchronizer: "A synchronizer is already running there.",
        without_synchronizer: "It receives changes only while a synchronizer runs for the new direction \
            (docs/way-back.md#rejoin).",
        if_complete: " Also run `etcd-sync revisions`. It prints commands that keep watches working after the next switch.",
        after_warning: "The last rejoin ended with a warning. Read it with `etcd-sync journal`, and compare the keys with \
            `etcd-sync check --deep`.",
    };

    pub const DISCARD: Terms = Terms {
        command: Command::Discard,
        saved_by: SavedBy::Discard,
        original_primary: Side::Primary,
        target: "discarded cluster",
        source: "primary",
        new_role: "is the standby again",
        with_synchronizer: "Its synchronizer is running.",
        without_synchronizer: "It receives changes only while its synchronizer runs, so start that too, with the same \
            configuration as before.",
        if_complete: "",
        after_warning: "The last discard ended with a warning. Read it with `etcd-sync journal`.",
    };

    /// Whether the old cluster is the promoted one.
    pub fn is_discard(&self) -> bool {
        self.command == Command::Discard
    }
}

impl Default for Terms {
    fn default() -> Self {
        Terms::REJOIN
    }
}
