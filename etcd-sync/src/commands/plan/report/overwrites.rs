//! The part of `etcd-sync plan` about the standby's own values that a first sync would replace.

use common_text::count;
use etcd_sync_session::Overwrites;

use crate::output::text::paragraph;

/// The values that a first sync would replace, and whether it would pause for them.
#[derive(Clone, Debug, Default)]
pub struct FirstSync {
    /// Empty once the first sync is complete.
    pub overwrites: Overwrites,
    /// Whether the overwrites exceed the limits.
    pub needs_approval: bool,
}

impl FirstSync {
    /// Whether values are replaced that may be users' data.
    pub(super) fn replaces_data(&self) -> bool {
        self.overwrites.replaced.keys > 0 && (self.needs_approval || !self.overwrites.is_only_installation)
    }

    pub(super) fn text(&self) -> String {
        let Overwrites { keys, replaced, installer_objects, not_new, .. } = &self.overwrites;
        let mut sentences = Vec::new();
        if installer_objects.keys > 0 {
            let objects = count(installer_objects.keys, "object");
            sentences.push(format!(
                "The standby is newly installed. The first sync saves and replaces {objects} from its installation."
            ));
        }
        if self.replaces_data() {
            let replaced = replaced.keys;
            let values = count(*keys, "value");
            sentences.push(format!("The first sync would replace {replaced} of the standby's {values}."));
            sentences.extend(not_new.map(|reason| format!("The standby does not look newly installed: {reason}.")));
            let next = if self.needs_approval {
                "It would pause first and ask for an approval (`etcd-sync accept`)."
            } else {
                "It saves them first (`etcd-sync restore --saved`)."
            };
            sentences.push(format!("{next} Check that the endpoints are not swapped."));
        } else if replaced.keys > 0 {
            let objects = count(replaced.keys, "object");
            sentences.push(format!("The first sync saves and replaces {objects} from the standby's installation."));
        }
        if sentences.is_empty() { String::new() } else { format!("\n{}", paragraph(&sentences.join(" "))) }
    }
}
