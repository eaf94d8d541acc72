//! The examples and exit codes of the help.

use common_runtime::help::{Help, Page};

/// A page for each command.
pub const HELP: Help = Help {
    groups: &[("Commands", &["run", "check", "approve", "links"])],
    shared_headings: &["API server", "Tunnel", "Leader election"],
    topics: &[],
    pages: &[
        Page {
            command: "etcd-sync-hub",
            own_headings: &[],
            examples: [("Check the installation", "etcd-sync-hub check"), ("List all links", "etcd-sync-hub links")],
            exit_codes: &[(0, "Success."), (1, "A problem was found."), (2, "An error, or an unknown state.")],
        },
        Page {
            command: "etcd-sync-hub run",
            own_headings: &[],
            examples: [
                ("Accept tunnels", "etcd-sync-hub --feature-gates SocketConnection=true"),
                ("Approve clusters by hand", "etcd-sync-hub --approval manual"),
            ],
            exit_codes: &[(0, "Stopped by a signal."), (2, "Invalid settings or another error.")],
        },
        Page {
            command: "etcd-sync-hub check",
            own_headings: &[],
            examples: [
                ("Check kubectl's current cluster", "etcd-sync-hub check"),
                ("Print the results as JSON", "etcd-sync-hub check -o json"),
            ],
            exit_codes: &[(0, "Nothing is missing."), (1, "A prerequisite is missing."), (2, "A check could not run.")],
        },
        Page {
            command: "etcd-sync-hub approve",
            own_headings: &[],
            examples: [
                ("Approve the ID and key from an agent's log", "etcd-sync-hub approve $ID --key $KEY"),
                ("Print the dedicated namespace for a script", "etcd-sync-hub approve $ID --key $KEY -o json"),
            ],
            exit_codes: &[
                (0, "The cluster is registered."),
                (2, "No such request, a denial, a timeout or another error."),
            ],
        },
        Page {
            command: "etcd-sync-hub links",
            own_headings: &[],
            examples: [
                ("List all links", "etcd-sync-hub links"),
                ("Print them for a script", "etcd-sync-hub links -o json"),
            ],
            exit_codes: &[
                (0, "All links are healthy."),
                (1, "Some are unhealthy."),
                (2, "Some are unknown, or an error."),
            ],
        },
    ],
};
