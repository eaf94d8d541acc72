//! The result of changing a name's records.

use std::collections::BTreeSet;
use std::net::IpAddr;

use etcd_sync_model::journal::redact::redacted_command;
use serde::Serialize;

use crate::plan::{Records, Target, list, seconds};

/// The result of a DNS switch.
#[derive(Clone, Debug)]
pub enum Switched {
    /// The name points at the target already: nothing was done.
    AlreadyAtTarget,
    Updated {
        before: Records,
        after: Records,
    },
    /// `--dns-command` succeeded.
    CommandSucceeded {
        command: String,
    },
    /// Nothing was changed. Holds the instructions for the operator.
    Manual(String),
}

impl Switched {
    pub fn text(&self, target: &Target) -> String {
        match self {
            Switched::AlreadyAtTarget => {
                format!("Nothing was changed: the addresses are already correct ({target}).\n")
            }
            Switched::Updated { before, after } if before.addresses == after.addresses => {
                let addresses = list(&after.addresses);
                format!(
                    "Changed: {} keeps {addresses}, and now has a TTL of {}.\n",
                    target.name,
                    seconds(after.ttl_s())
                )
            }
            Switched::Updated { before, after } => {
                format!(
                    "Changed: {} pointed at {} and now points at {}.\n",
                    target.name,
                    list(&before.addresses),
                    list(&after.addresses)
                )
            }
            Switched::CommandSucceeded { .. } => "The command succeeded.\n".to_owned(),
            Switched::Manual(text) => text.clone(),
        }
    }

    pub fn json(&self) -> SwitchedJson<'_> {
        match self {
            Switched::AlreadyAtTarget => SwitchedJson::Already,
            Switched::Updated { before, after } => {
                SwitchedJson::Updated { before: &before.addresses, after: &after.addresses }
            }
            Switched::CommandSucceeded { command } => SwitchedJson::Ran { command: redacted_command(command) },
            Switched::Manual(_) => SwitchedJson::Manual,
        }
    }
}

/// [`Switched`] in a JSON document.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub enum SwitchedJson<'a> {
    Already,
    Updated { before: &'a BTreeSet<IpAddr>, after: &'a BTreeSet<IpAddr> },
    Ran { command: String },
    Manual,
}
