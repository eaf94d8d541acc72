//! The keys that the standby lacks before a failover, and the objects that would be deleted as a result.

use common_text::style::{Palette, Tone};
use common_text::{UnixMs, count, moment, wrap};
use etcd_sync_model::findings::comparison::{Comparison, MACHINES};
use serde::Serialize;

use crate::output::text::{listed, paragraph};

/// The most keys that each list shows.
const SHOWN_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MissingKeys {
    /// The number of keys that only the primary has.
    pub missed: u64,
    /// The first missing keys.
    pub missed_keys: Vec<String>,
    /// The time of the comparison. `None` if this command made it.
    pub seen_ms: Option<UnixMs>,
    /// The standby's keys whose owners are missing, in key order.
    pub doomed: Vec<Box<str>>,
    /// The number of values that cannot be decrypted, so that their owners are unknown.
    pub unreadable: u64,
}

impl MissingKeys {
    /// The result has no `doomed` keys yet, because finding them reads the whole standby.
    pub fn of(comparison: Option<&Comparison>) -> MissingKeys {
        let Comparison { missed, missed_keys, ended_ms: seen_ms, .. } = comparison.cloned().unwrap_or_default();
        MissingKeys { missed, missed_keys, seen_ms, doomed: Vec::new(), unreadable: 0 }
    }

    /// Whether any missing or orphaned object is a Machine.
    pub fn has_machines(&self) -> bool {
        let keys = self.missed_keys.iter().map(String::as_str).chain(self.doomed.iter().map(|key| &**key));
        keys.into_iter().any(|key| key.contains(MACHINES))
    }

    /// Lists the missing and orphaned keys, with advice.
    pub fn text(&self, palette: Palette) -> String {
        let [missed, destroyed] = ["MISSED", "DESTROYED"].map(|word| palette.paint(Tone::Bad, word));
        let time_text =
            self.seen_ms.map_or_else(|| "now".to_owned(), |at| format!("at the last check, {}", moment(at)));
        let mut text =
            wrap(&format!("{missed} on this standby ({time_text}): {}", count(self.missed, "key")), "", "  ");
        text += &listed(self.missed_keys.iter().take(SHOWN_MAX), self.missed, "");
        text += &match self.doomed.len() {
            0 if self.unreadable > 0 => String::new(),
            0 => paragraph("No object on the standby was found to depend on a missing owner."),
            doomed => {
                let message = format!(
                    "{destroyed} by the standby's controllers, because the owner is missing: {}",
                    count(doomed as u64, "key")
                );
                wrap(&message, "", "  ") + &listed(self.doomed.iter().take(SHOWN_MAX), doomed as u64, "")
            }
        };
        if self.unreadable > 0 {
            let message = format!(
                "{} on the standby cannot be decrypted, so this list is incomplete. Pass the API servers' encryption \
                 configuration with --encryption-config.",
                count(self.unreadable, "value")
            );
            text += &wrap(&message, "NOT KNOWN: ", "  ");
        }
        if self.has_machines() {
            let message = "These include Machine objects. A failover DESTROYS VIRTUAL MACHINES.";
            text += &wrap(message, &(palette.paint(Tone::Warning, "WARNING") + ": "), "         ");
        }
        let advice = "The standby's history does not have the missed keys. If you cannot recover the primary and \
                      accept the loss, run:";
        text += &paragraph(advice);
        text + &format!("  etcd-sync failover … --accept-missing {}\n", self.missed)
    }
}
