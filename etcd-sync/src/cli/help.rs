//! The groups of commands, and the examples and exit codes of each command. The other help texts are the doc comments
//! of the commands and flags.

use common_runtime::help::{Help, Page};

use super::topics::TOPICS;

/// The help of `etcd-sync`.
pub const HELP: Help = Help {
    groups: &[
        ("Disaster recovery commands", &["failover", "switchover", "rewind", "rejoin", "undo", "discard", "journal"]),
        ("Inspection commands", &["status", "check", "preflight", "drill", "plan", "revisions"]),
        ("Maintenance commands", &["accept", "repair", "prune", "restore", "unlink"]),
        ("Single-step commands (a switch runs these for you)", &["activate", "dns", "restart-services"]),
        ("Setup commands", &["run", "config", "completion"]),
    ],
    shared_headings: &["Preflight", "DNS", "Restarts", "Replication", "Limits of replication", "Undo log"],
    topics: TOPICS,
    pages: PAGES,
};

const ERROR: (u8, &str) = (2, "Invalid settings or another error.");

const SWITCH_EXIT_CODES: &[(u8, &str)] = &[
    (0, "Complete."),
    (1, "Refused, not confirmed, or stopped at a step. Fix the cause and run the command again."),
    ERROR,
    (3, "Promoted, but users are not served until you do the steps marked NOW."),
];

const PAGES: &[Page] = &[
    Page {
        command: "etcd-sync",
        own_headings: &[],
        examples: [
            ("The primary is down: promote the standby", "etcd-sync failover --config /etc/etcd-sync/config.yaml"),
            ("Show the state of replication", "etcd-sync status --config /etc/etcd-sync/config.yaml"),
        ],
        exit_codes: &[
            (0, "Success."),
            (1, "The command found differences or warnings, refused to act, or did not finish."),
            (2, "Invalid settings, another error, or a failed preflight check."),
            (3, "Done, but you must act now (failover, switchover, activate and undo only)."),
        ],
    },
    Page {
        command: "etcd-sync failover",
        own_headings: &[],
        examples: [
            ("Show the possible loss and the plan", "etcd-sync failover --dry-run"),
            (
                "Promote the standby and switch the domain",
                "etcd-sync failover --domain example.com --dns-address 10.1.0.10",
            ),
        ],
        exit_codes: SWITCH_EXIT_CODES,
    },
    Page {
        command: "etcd-sync switchover",
        own_headings: &[],
        examples: [
            ("Show the plan", "etcd-sync switchover --dry-run"),
            (
                "Swap the roles and switch the domain",
                "etcd-sync switchover --domain example.com --dns-address 10.1.0.10",
            ),
        ],
        exit_codes: SWITCH_EXIT_CODES,
    },
    Page {
        command: "etcd-sync rewind",
        own_headings: &[],
        examples: [
            ("Find the mistake", "etcd-sync rewind list --since 30m"),
            ("Restore a deleted namespace", "etcd-sync rewind restore --to 14:02:10 --namespace shop"),
        ],
        exit_codes: &[(0, "Success."), (1, "Refused, not confirmed, or some objects were not restored."), ERROR],
    },
    Page {
        command: "etcd-sync rewind list",
        own_headings: &[],
        examples: [
            ("Show the last half hour", "etcd-sync rewind list --since 30m"),
            ("Show every change of one object", "etcd-sync rewind list --kind Deployment --name web --limit 0"),
        ],
        exit_codes: &[(0, "Success."), (1, "The pair has no usable undo log, or the time is invalid."), ERROR],
    },
    Page {
        command: "etcd-sync rewind show",
        own_headings: &[],
        examples: [
            ("Print a namespace from a snapshot", "etcd-sync rewind show --from snapshot.db --namespace shop"),
            ("Print the writes that a failover lost", "etcd-sync rewind show --from saved"),
        ],
        exit_codes: &[(0, "Success."), (1, "Nothing matches, or values are unknown or cannot be decrypted."), ERROR],
    },
    Page {
        command: "etcd-sync rewind diff",
        own_headings: &[],
        examples: [
            ("Compare a namespace with a snapshot", "etcd-sync rewind diff --from snapshot.db --namespace shop"),
            ("See an edit before reverting it", "etcd-sync rewind diff --to 10m --kind Deployment --name web"),
        ],
        exit_codes: &[
            (0, "The primary has all these values."),
            (1, "Values differ or are unknown, or nothing matches."),
            ERROR,
        ],
    },
    Page {
        command: "etcd-sync rewind restore",
        own_headings: &[],
        examples: [
            ("Restore a deleted namespace", "etcd-sync rewind restore --to 14:02:10 --namespace shop"),
            ("Restore it from a snapshot", "etcd-sync rewind restore --from snapshot.db --namespace shop"),
        ],
        exit_codes: &[(0, "Success."), (1, "Refused, not confirmed, or some objects were not restored."), ERROR],
    },
    Page {
        command: "etcd-sync rejoin",
        own_headings: &[],
        examples: [
            ("Show the data that only the old primary has", "etcd-sync rejoin --dry-run"),
            ("Save that data in a file, then rejoin", "etcd-sync rejoin --backup old-primary.jsonl"),
        ],
        exit_codes: &[(0, "Complete."), (1, "Refused, not confirmed, or not complete."), ERROR],
    },
    Page {
        command: "etcd-sync undo",
        own_headings: &[],
        examples: [
            ("Show the writes that would be lost", "etcd-sync undo --dry-run"),
            (
                "Undo a failover that pointed the domain at 10.1.0.10",
                "etcd-sync undo --domain example.com --dns-address 10.1.0.10",
            ),
        ],
        exit_codes: &[
            (0, "The plan was shown (--dry-run)."),
            (1, "Refused or not confirmed."),
            ERROR,
            (3, "Done. Follow the printed steps to send users back to the old primary."),
        ],
    },
    Page {
        command: "etcd-sync discard",
        own_headings: &[],
        examples: [
            ("Show the data that would be dropped", "etcd-sync discard --cluster https://10.1.0.10:2379 --dry-run"),
            (
                "Save that data in a file, then drop it",
                "etcd-sync discard --cluster https://10.1.0.10:2379 --save-to test.jsonl",
            ),
        ],
        exit_codes: &[(0, "Complete."), (1, "Refused, not confirmed, or not complete."), ERROR],
    },
    Page {
        command: "etcd-sync journal",
        own_headings: &[],
        examples: [
            ("List all runs", "etcd-sync journal"),
            ("Abandon the unfinished run", "etcd-sync journal --abandon"),
        ],
        exit_codes: &[(0, "No run is unfinished."), (1, "A run is unfinished, or the command was refused."), ERROR],
    },
    Page {
        command: "etcd-sync status",
        own_headings: &[],
        examples: [
            ("Show the state of replication", "etcd-sync status"),
            ("Ask in a script whether the pair is protected", "etcd-sync status --fail -o json"),
        ],
        exit_codes: &[
            (0, "Replication is running. With --fail: the pair is protected."),
            (1, "Replication is not running. With --fail: the pair is not protected."),
            ERROR,
        ],
    },
    Page {
        command: "etcd-sync check",
        own_headings: &[],
        examples: [
            ("Compare the keys", "etcd-sync check"),
            ("Compare values too, and list every difference", "etcd-sync check --deep --limit 0"),
        ],
        exit_codes: &[
            (0, "Consistent."),
            (1, "The clusters differ. With --fail: or the pair is not protected."),
            (2, "No result, because of a timeout, invalid settings or another error."),
        ],
    },
    Page {
        command: "etcd-sync preflight",
        own_headings: &["Preflight"],
        examples: [
            ("Check before a planned switch", "etcd-sync preflight"),
            ("Check while the primary is down", "etcd-sync preflight --for failover"),
        ],
        exit_codes: &[
            (0, "All checks passed."),
            (1, "There are warnings."),
            (2, "A check failed, or an error occurred."),
        ],
    },
    Page {
        command: "etcd-sync drill",
        own_headings: &[],
        examples: [
            ("Rehearse, and keep the report", "etcd-sync drill --markdown drill.md"),
            (
                "Also rehearse the DNS switch (--domain is in the configuration)",
                "etcd-sync drill --drill-name drill.example.com",
            ),
        ],
        exit_codes: &[(0, "No part of the drill failed."), (1, "A failover would probably fail."), ERROR],
    },
    Page {
        command: "etcd-sync plan",
        own_headings: &[],
        examples: [
            ("Preview the synchronization", "etcd-sync plan"),
            ("Explain one key", "etcd-sync plan --explain /registry/secrets/apps/db"),
        ],
        exit_codes: &[(0, "The plan was shown."), (1, "Replication would pause, or a check failed."), ERROR],
    },
    Page {
        command: "etcd-sync revisions",
        own_headings: &[],
        examples: [
            ("Check, and print the steps if any are needed", "etcd-sync revisions"),
            ("Announce the restore of the standby's etcd", "etcd-sync revisions --prepare"),
        ],
        exit_codes: &[
            (0, "Watches survive a switch, or --prepare succeeded."),
            (1, "Watches do not survive a switch."),
            ERROR,
        ],
    },
    Page {
        command: "etcd-sync accept",
        own_headings: &[],
        examples: [
            ("Show why replication is paused and what would be lost", "etcd-sync accept --dry-run"),
            ("Save the values in a file, then approve", "etcd-sync accept --backup lost.jsonl"),
        ],
        exit_codes: &[(0, "Success."), (1, "Refused or not confirmed."), ERROR],
    },
    Page {
        command: "etcd-sync repair",
        own_headings: &[],
        examples: [
            ("Show what other clients changed", "etcd-sync repair --dry-run"),
            ("Repair it without a confirmation", "etcd-sync repair -y"),
        ],
        exit_codes: &[(0, "Success."), (1, "Refused, not confirmed, or some changes could not be repaired."), ERROR],
    },
    Page {
        command: "etcd-sync prune",
        own_headings: &[],
        examples: [
            ("List the surplus keys", "etcd-sync prune --dry-run"),
            (
                "Delete those in one namespace that are older than a day",
                "etcd-sync prune --namespace apps --older-than 1d",
            ),
        ],
        exit_codes: &[(0, "Success."), (1, "Refused, not confirmed, or some keys remain."), ERROR],
    },
    Page {
        command: "etcd-sync restore",
        own_headings: &[],
        examples: [
            ("Restore the keys of a file", "etcd-sync restore saved.jsonl"),
            ("List the values that are saved in etcd", "etcd-sync restore --saved --dry-run"),
        ],
        exit_codes: &[(0, "Success."), (1, "Refused, not confirmed, or some keys were not restored."), ERROR],
    },
    Page {
        command: "etcd-sync unlink",
        own_headings: &[],
        examples: [
            ("Show what would be removed", "etcd-sync unlink old-site --dry-run"),
            ("Remove the record of the pair old-site", "etcd-sync unlink old-site"),
        ],
        exit_codes: &[(0, "Success."), (1, "Refused or not confirmed."), ERROR],
    },
    Page {
        command: "etcd-sync activate",
        own_headings: &["Safety checks", "Limits"],
        examples: [
            ("Activate the waiting objects", "etcd-sync activate --config /etc/etcd-sync/config.yaml"),
            ("The same for another pair", "etcd-sync activate --link apps"),
        ],
        exit_codes: &[
            (0, "No object is waiting any more, and the workloads are ready."),
            (1, "Refused, or some objects are still waiting."),
            ERROR,
            (3, "Workloads are not ready, or webhooks have no backend."),
        ],
    },
    Page {
        command: "etcd-sync dns",
        own_headings: &[],
        examples: [
            (
                "Wait until the domain has the new address",
                "etcd-sync dns verify --domain example.com --dns-address 10.1.0.10",
            ),
            ("Switch the domain", "etcd-sync dns switch --domain example.com --dns-address 10.1.0.10"),
        ],
        exit_codes: &[(0, "Success."), (1, "Refused, or a server does not return the new addresses."), ERROR],
    },
    Page {
        command: "etcd-sync dns verify",
        own_headings: &["DNS"],
        examples: [
            (
                "Wait until the domain has the new address",
                "etcd-sync dns verify --domain example.com --dns-address 10.1.0.10",
            ),
            ("Query only once (the domain is in the configuration)", "etcd-sync dns verify --dns-verify-timeout 0"),
        ],
        exit_codes: &[
            (0, "All servers return the new addresses."),
            (1, "A server returns other addresses or does not respond."),
            ERROR,
        ],
    },
    Page {
        command: "etcd-sync dns switch",
        own_headings: &["DNS"],
        examples: [
            ("Show the change", "etcd-sync dns switch --domain example.com --dns-address 10.1.0.10 --dry-run"),
            (
                "Send an update (the domain is in the configuration)",
                "etcd-sync dns switch --dns-server 10.0.0.53 --dns-zone example.com",
            ),
        ],
        exit_codes: &[
            (0, "Success."),
            (1, "Refused, not confirmed, or a server does not return the new addresses."),
            ERROR,
        ],
    },
    Page {
        command: "etcd-sync restart-services",
        own_headings: &["Restarts"],
        examples: [
            ("List the pods that would be restarted", "etcd-sync restart-services --dry-run"),
            (
                "Restart your own pods instead",
                "etcd-sync restart-services --restart-namespace apps --restart-labels app=web",
            ),
        ],
        exit_codes: &[(0, "Success."), (1, "Refused, not confirmed, or some pods are not ready."), ERROR],
    },
    Page {
        command: "etcd-sync run",
        own_headings: &[],
        examples: [
            ("Synchronize with the settings of a file", "etcd-sync run --config /etc/etcd-sync/config.yaml"),
            ("Limit the bandwidth of the first sync", "etcd-sync run --copy-bytes-per-second 8M"),
        ],
        exit_codes: &[(0, "Stopped by a signal."), ERROR],
    },
    Page {
        command: "etcd-sync config",
        own_headings: &[],
        examples: [
            ("Write /etc/etcd-sync/config.yaml", "etcd-sync config"),
            ("Use another namespace and directory", "etcd-sync config --namespace etcd-sync --folder /root/etcd-sync"),
        ],
        exit_codes: &[(0, "The files were written."), (1, "Refused."), ERROR],
    },
    Page {
        command: "etcd-sync completion",
        own_headings: &[],
        examples: [
            ("Install completion for bash", "etcd-sync completion bash > /etc/bash_completion.d/etcd-sync"),
            ("Install completion for fish", "etcd-sync completion fish > ~/.config/fish/completions/etcd-sync.fish"),
        ],
        exit_codes: &[(0, "Success."), ERROR],
    },
    Page {
        command: "etcd-sync bootstrap",
        own_headings: &[],
        examples: [
            ("Copy the standby's certificates into a Secret", "etcd-sync bootstrap --standby-secret standby-etcd"),
            ("Refresh that Secret", "etcd-sync bootstrap --standby-secret standby-etcd --renew"),
        ],
        exit_codes: &[(0, "Success."), (1, "Refused, for example because a check failed."), ERROR],
    },
    Page {
        command: "etcd-sync sign",
        own_headings: &[],
        examples: [
            ("Sign a public key", "etcd-sync sign --ca-cert ca.crt --ca-key ca.key --public-key=\"$KEY\""),
            (
                "Write the result to a file",
                "etcd-sync sign --ca-cert ca.crt --ca-key ca.key --public-key=\"$KEY\" > out",
            ),
        ],
        exit_codes: &[(0, "Success."), ERROR],
    },
    Page {
        command: "etcd-sync before-uninstall",
        own_headings: &[],
        examples: [
            ("Check before an uninstallation", "etcd-sync before-uninstall --config /etc/etcd-sync/config.yaml"),
            ("The same for another pair", "etcd-sync before-uninstall --link apps"),
        ],
        exit_codes: &[
            (0, "The synchronizer can be uninstalled, or its state cannot be read."),
            (1, "The synchronizer must not be uninstalled now."),
            ERROR,
        ],
    },
    Page {
        command: "etcd-sync console",
        own_headings: &[],
        examples: [
            ("Keep a pod alive", "etcd-sync console"),
            ("The same with logs in JSON", "etcd-sync console --log-format json"),
        ],
        exit_codes: &[(0, "Stopped by a signal."), ERROR],
    },
];
