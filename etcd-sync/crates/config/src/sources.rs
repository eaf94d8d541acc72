//! The variables and the file from which the programs of a link take their flags.

use common_runtime::config::Sources;

use crate::file_keys::FILE_KEYS;

/// The sources of flags. One file serves all commands and programs.
pub const SOURCES: Sources = Sources {
    env_prefix: "ETCD_SYNC_",
    confirmations: CONFIRMATIONS,
    shared_keys: FILE_KEYS,
    empty_lists: &["run-namespace"],
    // All but the last two are set for --dns-command and --stop-writers-command, which may call this program.
    other_variables: &[
        "RUN",
        "DNS_ACTION",
        "DNS_ADDRESSES",
        "DNS_NAME",
        "DNS_OLD_ADDRESSES",
        "DNS_RUN",
        "CHECK_CONFIG",
        "SERVICE",
    ],
    file_creator: Some("config"),
    standalone: &["completion"],
    // The hook `bootstrap` refuses an upgrade before the synchronizer would.
    copying: &["run", "rejoin", "discard", "repair", "rewind restore", "bootstrap", "clustersynchro-manager"],
    // `undo --reclaim` is the failover after a switchover. No form of `undo` copies keys.
    urgent: &["status", "failover", "undo", "journal", "activate", "dns switch", "dns verify", "restart-services"],
};

const CONFIRMATIONS: &[&str] = &[
    "yes",
    "accept",
    "accept-deletions",
    "accept-destroyed",
    "accept-long-history",
    "accept-mismatched",
    "accept-missing",
    "accept-other-cluster",
    "accept-other-history",
    "accept-other-scope",
    "accept-unchecked",
    "already-switched",
    "cluster",
    "loser",
    "reclaim",
    // Either cluster can be the discarded one, so a stored command could stop the wrong writers.
    "stop-discarded-command",
    "switch-back",
    "switched-back",
    "despite-live-primary",
    "discard",
    "abandon",
    // A stored time would make every failover a rewind.
    "to",
    "until",
    "from",
    "other-values",
    "revert-edits",
    "credentials",
    "jobs",
    "unproved-versions",
    "other-cluster-gone",
    "show-values",
    "export",
    "skip-hash-check",
];
