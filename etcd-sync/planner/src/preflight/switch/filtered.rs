//! User data that a switch leaves behind.

use std::collections::BTreeMap;

use common_text::count;

use crate::preflight::{Check, Finding};

/// Keys of the primary that are not synchronized and belong to users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FilteredFact {
    /// Their number by cause.
    pub counts: BTreeMap<Cause, u64>,
    /// The user may not read outside the prefixes, so those keys are not counted.
    pub is_outside_denied: bool,
}

/// Why keys are not synchronized.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// They have an etcd lease.
    Lease,
    /// They are in the namespace `default`.
    DefaultNamespace,
    /// They are below none of the prefixes.
    Outside {
        /// The first of them.
        first: String,
    },
    /// A rule excludes them by a label or an owner. This is a warning, because an object can start to match without
    /// any change of the configuration.
    Content {
        /// The text of the rule.
        rule: String,
    },
    /// The operator has excluded them with this setting.
    Chosen(String),
}

pub(super) fn judge(fact: &FilteredFact) -> Vec<Finding> {
    let check = Check::Filtered;
    let finding = |(cause, &keys): (&Cause, &u64)| {
        let keys = count(keys, "key");
        match cause {
            Cause::Lease => Finding::warn(
                check,
                format!("not synchronized: {keys} with a lease"),
                "leases cannot be copied. Check that your applications write these keys again after a switch",
            ),
            Cause::DefaultNamespace => Finding::warn(
                check,
                format!("not synchronized: {keys} in the namespace default"),
                "to include them, use --include-namespace default",
            ),
            Cause::Outside { first } => Finding::warn(
                check,
                format!("not synchronized: {keys} outside the prefixes, such as {first}"),
                "to include them, use --plain-prefix (or --prefix for an API server's data)",
            ),
            Cause::Content { rule } => Finding::warn(
                check,
                format!("not synchronized: {keys} excluded by the rule '{rule}'"),
                "to include them, remove or narrow that rule; `etcd-sync plan` lists them",
            ),
            Cause::Chosen(setting) => Finding::pass(check, format!("not synchronized: {keys} excluded by {setting}")),
        }
    };
    let mut findings: Vec<Finding> = fact.counts.iter().map(finding).collect();
    if fact.is_outside_denied {
        findings.push(Finding::pass(check, "keys outside the prefixes were not counted: this user may not read them"));
    }
    if findings.is_empty() {
        findings.push(Finding::pass(check, "no user data is filtered by its key, its lease or your rules"));
    }
    findings
}
