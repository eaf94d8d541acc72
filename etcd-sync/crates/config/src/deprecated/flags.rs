//! Flags of release 14450b8 that still work, with a warning.

use common_runtime::config::{Deprecated, Successor};

/// The deprecated flags of all programs.
pub const DEPRECATED: &[Deprecated] = &[
    renamed("accept-unproved-encryption", "allow-unproved-encryption"),
    renamed("fence-primary", "mark-primary-demoted"),
    replaced("include-key", "--rule 'include key=KEY'"),
    replaced("exclude-key", "--rule 'exclude key=KEY'"),
    replaced("cluster-local-add", "--rule 'exclude RESOURCE'"),
    replaced("cluster-local-remove", "--rule 'include RESOURCE'"),
    replaced("accept-new-primary", ACCEPT),
    replaced("accept-deletions", ACCEPT),
    replaced("accept-empty-primary", ACCEPT),
];

const ACCEPT: &str =
    "`etcd-sync accept`; the flag works only once, for an approval that is pending when a leader first sees the flag";

const fn renamed(flag: &'static str, new_name: &'static str) -> Deprecated {
    Deprecated { flag, successor: Successor::Flag(new_name) }
}

const fn replaced(flag: &'static str, advice: &'static str) -> Deprecated {
    Deprecated { flag, successor: Successor::Other(advice) }
}
