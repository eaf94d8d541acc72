//! The help topics, which describe the flags that several commands share.

use common_runtime::help::Topic;

pub const TOPICS: &[Topic] = &[
    Topic { name: "settings", summary: "The configuration file, variables and the pair", headings: &["", "Journal"] },
    Topic {
        name: "connection",
        summary: "Names, endpoints and credentials of both clusters",
        headings: &["Primary etcd", "Standby etcd", "Kubernetes"],
    },
    Topic { name: "scope", summary: "The keys that are synchronized", headings: &["Scope"] },
    Topic {
        name: "replication",
        summary: "Rates, guards and the undo log of a synchronizer",
        headings: &["Replication", "Limits of replication", "Undo log"],
    },
    Topic { name: "logging", summary: "Logs and traces", headings: &["Logging"] },
    Topic { name: "checks", summary: "Limits of the checks before a switch", headings: &["Preflight"] },
    Topic { name: "domain", summary: "How a switch changes and verifies DNS", headings: &["DNS"] },
    Topic { name: "restarts", summary: "The pods that a switch restarts", headings: &["Restarts"] },
];
