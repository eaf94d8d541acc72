//! Joins the messages of a watch on the standby into whole revisions.

use etcd_sync_core::etcd::kv::{Event, KeyValue};
use etcd_sync_core::revision::StandbyRevision;

/// The events of one revision of the standby.
#[derive(Clone, Debug)]
pub struct RevisionEvents {
    /// The watch has no event between this revision and `revision`.
    pub after: StandbyRevision,
    pub revision: StandbyRevision,
    /// The events with their previous values. Empty for a progress notification.
    pub events: Vec<(Event, Option<KeyValue>)>,
}

/// The state of one watch.
#[derive(Debug)]
pub struct Assembler {
    delivered: StandbyRevision,
    incomplete: Vec<(Event, Option<KeyValue>)>,
}

impl Assembler {
    /// For a watch that starts at `from`.
    pub fn new(from: StandbyRevision) -> Assembler {
        Assembler { delivered: from - 1, incomplete: Vec::new() }
    }

    /// Returns the revisions that a message completes. `complete` is false if its last revision continues.
    pub fn on_events(
        &mut self,
        events: &[Event],
        previous: &[Option<KeyValue>],
        complete: bool,
    ) -> Vec<RevisionEvents> {
        let mut revisions = Vec::new();
        for (index, event) in events.iter().enumerate() {
            if self.incomplete.last().is_some_and(|(last, _)| last.revision() != event.revision()) {
                revisions.extend(self.finish());
            }
            self.incomplete.push((event.clone(), previous.get(index).cloned().flatten()));
        }
        if complete {
            revisions.extend(self.finish());
        }
        revisions
    }

    pub fn on_progress(&mut self, revision: StandbyRevision) -> RevisionEvents {
        let after = self.delivered;
        self.delivered = after.max(revision);
        RevisionEvents { after, revision: self.delivered, events: Vec::new() }
    }

    fn finish(&mut self) -> Option<RevisionEvents> {
        let revision = self.incomplete.last()?.0.revision();
        let after = std::mem::replace(&mut self.delivered, StandbyRevision(revision));
        Some(RevisionEvents {
            after,
            revision: StandbyRevision(revision),
            events: std::mem::take(&mut self.incomplete),
        })
    }
}
