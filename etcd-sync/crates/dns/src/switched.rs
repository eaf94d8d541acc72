//! The result of changing a name's records.

use etcd_sync_model::journal::redact::redacted_command;
use serde::{Serialize, Serializer};

use crate::plan::{Records, Target, list, seconds};

/// The result of a DNS switch.
#[derive(Clone, Debug, Serialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub enum Switched {
    /// The name points at the target already: nothing was done.
    #[serde(rename = "already")]
    AlreadyAtTarget,
    Updated {
        #[serde(serialize_with = "addresses")]
        before: Records,
        #[serde(serialize_with = "addresses")]
        after: Records,
    },
    /// `--dns-command` succeeded.
    #[serde(rename = "ran")]
    CommandSucceeded {
        #[serde(serialize_with = "redacted")]
        command: String,
    },
    /// Nothing was changed. Holds the instructions for the operator.
    Manual(#[serde(skip)] String),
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
}

fn addresses<S: Serializer>(records: &Records, serializer: S) -> Result<S::Ok, S::Error> {
    records.addresses.serialize(serializer)
}

fn redacted<S: Serializer>(command: &str, serializer: S) -> Result<S::Ok, S::Error> {
    redacted_command(command).serialize(serializer)
}
