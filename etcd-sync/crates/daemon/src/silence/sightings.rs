//! Limits the leader's silence by the contacts of other observers. The leader alone may be cut off from the primary.

use std::time::Duration;

use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::sighting::SIGHTING_INTERVAL_MS;
use etcd_sync_model::snapshot::ClusterSnapshot;
use tokio::time::Instant;

/// The monitor may reach the primary for this long after its last sighting, with a margin for the write.
const UNRECORDED_MAX: Duration = Duration::from_millis(SIGHTING_INTERVAL_MS + 2_000);

/// The other observers' contacts during one silence of the leader.
#[derive(Default)]
pub(super) struct Sightings {
    last_revision: Option<Revision>,
    /// The moment at which the leader found a new contact.
    changed_at: Option<Instant>,
    /// A command has reached the primary, and nobody has watched it since. The leader's silence then proves nothing.
    is_disproved: bool,
}

impl Sightings {
    pub fn has_begun(&self) -> bool {
        self.last_revision.is_some()
    }

    pub fn update(&mut self, record: &ClusterSnapshot, now: Instant) {
        let revision = record.last_observation();
        if self.last_revision.replace(revision).is_some_and(|last| last != revision) {
            self.changed_at = Some(now);
        }
        let is_last = record.sighting.mod_revision() == revision;
        self.is_disproved = is_last && record.current_sighting().is_some_and(|sighting| !sighting.is_repeated);
    }

    /// The part of the leader's `silence`, which lasted `until` then, in which no other observer had a contact.
    pub fn limit(&self, silence: Duration, until: Instant) -> Duration {
        match self.changed_at {
            _ if self.is_disproved => Duration::ZERO,
            Some(changed_at) => silence.min(until.saturating_duration_since(changed_at + UNRECORDED_MAX)),
            None => silence,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_after_the_last_contact_of_any_observer_counts() {
        let start = Instant::now();
        let seconds = Duration::from_secs;
        let limit = |sightings: Sightings| sightings.limit(seconds(60), start + seconds(60)).as_secs();
        let changed_at = |at| Sightings { changed_at: Some(start + seconds(at)), ..Sightings::default() };
        assert_eq!([Sightings::default(), changed_at(20), changed_at(58)].map(limit), [60, 33, 0]);
        assert_eq!(limit(Sightings { is_disproved: true, ..changed_at(20) }), 0);
    }
}
