//! User data that is not synchronized, and is therefore absent after a switch.

use std::collections::BTreeMap;

use common_text::count;
use serde::{Deserialize, Serialize};

use super::{Check, Finding, WarningId};

/// Keys of the primary that are not synchronized and belong to users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FilteredFact {
    pub counts: BTreeMap<Cause, u64>,
    /// The etcd user may not read outside the prefixes, so those keys are not counted.
    pub is_outside_denied: bool,
    /// The other links from the same primary, each with whether it is streaming. A promotion ends them too.
    pub other_links: BTreeMap<String, bool>,
    /// The names of the unexplained objects in the platform's namespace that the standby lacks, by resource.
    pub left_behind: BTreeMap<String, Vec<String>>,
}

impl FilteredFact {
    /// The names of the other links that are not streaming.
    pub fn stopped_links(&self) -> impl Iterator<Item = String> {
        self.other_links.iter().filter(|(_, streams)| !**streams).map(|(name, _)| name.clone())
    }

    /// The data that a switchover does not compare, one phrase for each cause.
    pub fn exceptions(&self) -> Vec<String> {
        self.findings().into_iter().map(|finding| finding.evidence).collect()
    }

    /// Whether `findings` holds a warning about this data that was not reviewed.
    pub fn has_open_warning(&self, findings: &[Finding]) -> bool {
        self.findings()
            .iter()
            .any(|own| own.warning.is_some() && findings.iter().any(|open| open.warning == own.warning))
    }

    pub fn findings(&self) -> Vec<Finding> {
        let check = Check::Filtered;
        let finding = |(cause, &keys): (&Cause, &u64)| {
            let keys = count(keys, "key");
            match cause {
                Cause::Lease => Finding::warn(
                    check,
                    WarningId::LeasedKeys.about(&[&keys]),
                    format!("not synchronized: {keys} with a lease"),
                    "leases cannot be copied. Check that your applications write these keys again after a switch",
                ),
                Cause::DefaultNamespace => Finding::warn(
                    check,
                    WarningId::DefaultNamespace.about(&[&keys]),
                    format!("not synchronized: {keys} in the namespace default"),
                    "to include them, use --include-namespace default",
                ),
                Cause::PlatformNamespace(name) => Finding::pass(
                    check,
                    format!("not synchronized: {keys} in the namespace {name} (see --include-namespace)"),
                ),
                Cause::Outside { first } => Finding::warn(
                    check,
                    WarningId::OutsidePrefixes.about(&[&keys, &first]),
                    format!("not synchronized: {keys} outside the prefixes, such as {first}"),
                    "to include them, use --plain-prefix (or --prefix for an API server's data)",
                ),
                Cause::Content { rule } => Finding::warn(
                    check,
                    WarningId::ContentRule.about(&[&keys, &rule]),
                    format!("not synchronized: {keys} excluded by the rule '{rule}'"),
                    "to include them, remove or narrow that rule; `etcd-sync plan --verbose` lists them",
                ),
                Cause::Chosen(setting) => {
                    Finding::pass(check, format!("not synchronized: {keys} excluded by {setting}"))
                }
            }
        };
        let mut findings: Vec<Finding> = self.counts.iter().map(finding).collect();
        if self.is_outside_denied {
            findings.push(Finding::warn(
                check,
                WarningId::NotCounted.about(&[]),
                "keys outside the prefixes were not counted: this user may not read them",
                "list them as root, or let this user read all keys",
            ));
        }
        findings.extend(self.other_links.iter().map(|(link, streams)| {
            if *streams {
                Finding::pass(check, format!("not compared: the keys of the pair {link}"))
            } else {
                Finding::warn(
                    check,
                    WarningId::LinkNotStreaming.about(&[&link]),
                    format!("the pair {link} is not streaming, so its keys may be out of date"),
                    "a promotion ends all pairs. Let its synchronizer catch up, or remove it with `etcd-sync unlink`",
                )
            }
        }));
        findings
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// The keys have an etcd lease.
    Lease,
    DefaultNamespace,
    /// A namespace that is excluded by default, and is not one of Kubernetes' own.
    PlatformNamespace(String),
    /// The keys are below none of the prefixes. Each top-level directory is a separate cause.
    Outside {
        /// The first key of the directory.
        first: String,
    },
    /// A rule excludes the objects by label or owner. This is a warning, because an object can start to match without
    /// any change of the configuration.
    Content {
        /// The text of the rule.
        rule: String,
    },
    /// The operator has excluded the keys with this setting.
    Chosen(String),
}
