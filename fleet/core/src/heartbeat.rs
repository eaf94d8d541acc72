//! Tracks the agents' Leases. Silence is measured only on the hub's monotonic clock, because a child's clock may be wrong.

use std::collections::HashMap;
use std::time::Duration;

use jiff::Timestamp;

/// The last heartbeat in each dedicated namespace.
#[derive(Debug, Default)]
pub struct Heartbeats(HashMap<String, Entry>);

#[derive(Debug)]
struct Entry {
    /// The Lease's `renewTime`.
    renewed: Option<Timestamp>,
    /// The heartbeat time for display.
    shown: Option<Timestamp>,
    changed_ms: u64,
}

impl Heartbeats {
    /// Records a Lease's `renewTime`. Only a changed value is a heartbeat.
    pub fn observe(&mut self, namespace: &str, renewed: Timestamp, now: Timestamp, now_ms: u64) {
        let display_time = match self.0.get(namespace).and_then(|entry| entry.renewed) {
            Some(earlier) if earlier == renewed => return,
            Some(_) => now,
            // On the first observation, the Lease may be much older than this process, so show its own time.
            None => renewed.min(now),
        };
        self.0.insert(
            namespace.to_owned(),
            Entry { renewed: Some(renewed), shown: Some(display_time), changed_ms: now_ms },
        );
    }

    /// The time since the last heartbeat. Without a Lease, as after a failover, it counts from the first call.
    pub fn time_since_heartbeat(&mut self, namespace: &str, now_ms: u64) -> Duration {
        let initial_entry = Entry { renewed: None, shown: None, changed_ms: now_ms };
        Duration::from_millis(
            now_ms.saturating_sub(self.0.entry(namespace.to_owned()).or_insert(initial_entry).changed_ms),
        )
    }

    /// The time of the last heartbeat, for display.
    pub fn last(&self, namespace: &str) -> Option<Timestamp> {
        self.0.get(namespace)?.shown
    }

    /// Removes the record of a deleted cluster.
    pub fn forget(&mut self, namespace: &str) {
        self.0.remove(namespace);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeat_age_ignores_agent_clock_and_duplicate_events() {
        let mut heartbeats = Heartbeats::default();
        let at = |second| Timestamp::from_second(second).unwrap();
        assert_eq!((heartbeats.time_since_heartbeat("a", 1_000).as_secs(), heartbeats.last("a")), (0, None));
        assert_eq!(heartbeats.time_since_heartbeat("a", 4_000).as_secs(), 3);
        heartbeats.observe("a", at(9_000), at(105), 5_000);
        heartbeats.observe("a", at(9_000), at(120), 20_000);
        assert_eq!((heartbeats.time_since_heartbeat("a", 35_000).as_secs(), heartbeats.last("a")), (30, Some(at(105))));
        heartbeats.observe("a", at(1), at(136), 36_000);
        assert_eq!((heartbeats.time_since_heartbeat("a", 37_000).as_secs(), heartbeats.last("a")), (1, Some(at(136))));
    }
}
