//! The examples and exit codes of the help.

use common_runtime::help::{Help, Page};

/// The groups of commands, and a page for each command.
pub const HELP: Help = Help {
    groups: &[
        ("Search", &["search", "history", "diff"]),
        ("After a failure", &["unreplicated", "impact"]),
        ("Operation", &["run", "status", "check", "forget", "migrate", "kubeconfig"]),
        ("Clusterpedia's components", &["apiserver", "clustersynchro-manager", "controller-manager"]),
    ],
    shared_headings: &[
        "Stored data",
        "API server",
        "Forwarding",
        "Kubernetes",
        "PediaClusters",
        "Leader election",
        "Role",
    ],
    topics: &[],
    pages: &[
        Page {
            command: "etcd-sync-catalog",
            own_headings: &[],
            examples: [
                ("Find objects by name", "etcd-sync-catalog search web --database sqlite:catalog.db"),
                ("List the changes that a failover would lose", "etcd-sync-catalog unreplicated primary"),
            ],
            exit_codes: &[
                (0, "Success."),
                (1, "No match, differences, or a stale feed."),
                (2, "An error, or no verdict."),
            ],
        },
        Page {
            command: "etcd-sync-catalog run",
            own_headings: &[],
            examples: [
                (
                    "Use the synchronizer's configuration",
                    "etcd-sync-catalog run --config config.yaml --primary-name a --standby-name b",
                ),
                (
                    "Store only PediaClusters",
                    "etcd-sync-catalog run --kubeconfig admin.conf --database sqlite:catalog.db",
                ),
            ],
            exit_codes: SERVER_CODES,
        },
        Page {
            command: "etcd-sync-catalog search",
            own_headings: &[],
            examples: [
                ("List the pods of a node", "etcd-sync-catalog search --cluster site-a --kind pods --node n1"),
                (
                    "Print what a Deployment created recently",
                    "etcd-sync-catalog search -n shop --owner deployment/web --since 2h -o yaml",
                ),
            ],
            exit_codes: &[(0, "Objects match."), (1, "No object matches."), ERROR],
        },
        Page {
            command: "etcd-sync-catalog unreplicated",
            own_headings: &[],
            examples: [
                ("List the changes that a failover would lose", "etcd-sync-catalog unreplicated site-a"),
                ("Print them for a script", "etcd-sync-catalog unreplicated primary -o json"),
            ],
            exit_codes: &[
                (0, "All known changes are replicated."),
                (1, "Some are not, or a feed is stale."),
                NO_VERDICT,
            ],
        },
        Page {
            command: "etcd-sync-catalog impact",
            own_headings: &[],
            examples: [
                ("Count what ran on a cluster", "etcd-sync-catalog impact site-a"),
                ("Print the counts for a script", "etcd-sync-catalog impact primary -o json"),
            ],
            exit_codes: &[(0, "Success."), (1, "A feed is stale."), NO_VERDICT],
        },
        Page {
            command: "etcd-sync-catalog diff",
            own_headings: &[],
            examples: [
                (
                    "Compare the Deployments of a namespace",
                    "etcd-sync-catalog diff site-a site-b deployments.apps -n shop",
                ),
                ("Compare ConfigMaps", "etcd-sync-catalog diff primary standby configmaps"),
            ],
            exit_codes: &[(0, "No differences."), (1, "Differences, or a stale feed."), NO_VERDICT],
        },
        Page {
            command: "etcd-sync-catalog history",
            own_headings: &[],
            examples: [
                ("List the versions of a Deployment", "etcd-sync-catalog history site-a deployments.apps shop/web"),
                ("Print one version", "etcd-sync-catalog history site-a pods shop/web-0 --at revision:120 -o yaml"),
            ],
            exit_codes: &[(0, "Success."), (1, "No version is known."), ERROR],
        },
        Page {
            command: "etcd-sync-catalog status",
            own_headings: &[],
            examples: [
                ("Show all feeds", "etcd-sync-catalog status"),
                ("Read a copy of the database", "etcd-sync-catalog status --database sqlite:catalog.db -o json"),
            ],
            exit_codes: &[(0, "All feeds are current."), (1, "A feed is stale."), ERROR],
        },
        Page {
            command: "etcd-sync-catalog check",
            own_headings: &[],
            examples: [
                (
                    "Check both clusters",
                    "etcd-sync-catalog check --config config.yaml --primary-name a --standby-name b",
                ),
                ("Check one cluster", "etcd-sync-catalog check --primary-endpoints 10.0.0.1:2379 --primary-name a"),
            ],
            exit_codes: &[(0, "The rows match etcd."), (1, "Differences."), NO_VERDICT],
        },
        Page {
            command: "etcd-sync-catalog forget",
            own_headings: &[],
            examples: [
                ("Delete a cluster's objects and history", "etcd-sync-catalog forget site-a"),
                ("Do so in another database", "etcd-sync-catalog forget site-a --database sqlite:catalog.db"),
            ],
            exit_codes: &[(0, "Success."), ERROR],
        },
        Page {
            command: "etcd-sync-catalog migrate",
            own_headings: &[],
            examples: [
                ("Upgrade a copy, without any cluster", "etcd-sync-catalog migrate --database sqlite:copy.db"),
                ("Upgrade another database", "etcd-sync-catalog migrate --storage-config storage.yaml"),
            ],
            exit_codes: &[(0, "Success."), ERROR],
        },
        Page {
            command: "etcd-sync-catalog kubeconfig",
            own_headings: &[],
            examples: [
                ("Print kubectl entries", "etcd-sync-catalog kubeconfig"),
                (
                    "Read the clusters from another database",
                    "etcd-sync-catalog kubeconfig --storage-config storage.yaml",
                ),
            ],
            exit_codes: &[(0, "Success."), ERROR],
        },
        Page {
            command: "etcd-sync-catalog apiserver",
            own_headings: &["API server", "Kubernetes"],
            examples: [
                ("Serve a shared database", "etcd-sync-catalog apiserver --storage-config storage.yaml"),
                (
                    "Serve a file on another port",
                    "etcd-sync-catalog apiserver --database sqlite:catalog.db --secure-port 9443",
                ),
            ],
            exit_codes: SERVER_CODES,
        },
        Page {
            command: "etcd-sync-catalog clustersynchro-manager",
            own_headings: &["Kubernetes", "PediaClusters"],
            examples: [
                (
                    "Write to a shared database",
                    "etcd-sync-catalog clustersynchro-manager --storage-config storage.yaml",
                ),
                ("Run outside the cluster", "etcd-sync-catalog clustersynchro-manager --kubeconfig admin.conf"),
            ],
            exit_codes: SERVER_CODES,
        },
        Page {
            command: "etcd-sync-catalog controller-manager",
            own_headings: &["Kubernetes"],
            examples: [
                ("Import the clusters of Karmada", "etcd-sync-catalog controller-manager --kubeconfig karmada.conf"),
                ("Run in a cluster of a pair", "etcd-sync-catalog controller-manager --role-from configmap"),
            ],
            exit_codes: SERVER_CODES,
        },
    ],
};

const ERROR: (u8, &str) = (2, "An error.");
const NO_VERDICT: (u8, &str) = (2, "An error, or no verdict.");
const SERVER_CODES: &[(u8, &str)] = &[(0, "Stopped by a signal."), (2, "Invalid settings or another error.")];
