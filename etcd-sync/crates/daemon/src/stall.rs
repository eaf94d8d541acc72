//! Detects when replication stops making progress, in the stream or in a copy.

use std::time::Duration;

use etcd_sync_core::revision::PrimaryRevision;

/// After more restarts than this without getting further, a copy's repeated work no longer counts as progress.
const RESTARTS_MAX: u32 = 2;

/// The time of the last progress. All times are counted from the start of the process.
#[derive(Debug, Default)]
pub(super) struct LastProgress {
    at: Duration,
    /// The highest revision that the stream has applied.
    revision: PrimaryRevision,
    /// Keys processed by the current attempt to copy.
    done: u64,
    /// Keys processed by the attempt that got furthest.
    most_keys_done: u64,
    /// Restarts since `most_keys_done` last increased.
    restarts: u32,
}

impl LastProgress {
    /// The time since the last progress.
    pub(super) fn age(&self, now: Duration) -> Duration {
        now.saturating_sub(self.at)
    }

    /// Resets the stall timer after a time without work: no backlog, a pause, or another leader.
    pub(super) fn reset(&mut self, now: Duration) {
        *self = LastProgress { at: now, ..LastProgress::default() };
    }

    /// Records the revision that a stream has applied.
    pub(super) fn on_stream(&mut self, now: Duration, revision: PrimaryRevision) {
        if revision > self.revision {
            *self = LastProgress { at: now, revision, ..LastProgress::default() };
        }
    }

    /// Records how many keys the current attempt to copy has done.
    pub(super) fn on_copy(&mut self, now: Duration, done: u64) {
        if std::mem::replace(&mut self.done, done) > done {
            self.restarts += 1;
        }
        if done > self.most_keys_done {
            self.at = now;
            self.most_keys_done = done;
            self.restarts = 0;
        }
    }

    /// Records a new session, which starts an unfinished copy again.
    pub(super) fn on_session(&mut self) {
        self.done = 0;
        self.restarts += 1;
    }

    /// Counts a copy's finished read or commit as progress, unless the copy keeps restarting. The number of processed
    /// keys is not enough: it does not grow in some stages of a copy, or while work is repeated after a restart.
    pub(super) fn on_copy_request(&mut self, now: Duration) {
        if self.restarts <= RESTARTS_MAX {
            self.at = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn second(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn stall_timer_resets_only_when_applied_revision_advances() {
        let mut last = LastProgress::default();
        last.on_stream(second(1), PrimaryRevision(7));
        last.on_stream(second(40), PrimaryRevision(7));
        assert_eq!(last.age(second(41)), second(40));
        last.on_stream(second(41), PrimaryRevision(8));
        assert_eq!(last.age(second(41)), second(0));
    }

    #[test]
    fn first_restart_of_a_copy_does_not_count_as_a_stall() {
        let mut last = LastProgress::default();
        last.on_copy(second(100), 900);
        last.on_session();
        last.on_copy(second(150), 400);
        last.on_copy_request(second(150));
        assert_eq!(last.age(second(151)), second(1));
    }

    #[test]
    fn repeatedly_restarting_copy_is_stalled_until_it_passes_its_previous_position() {
        for is_new_session in [false, true] {
            let mut last = LastProgress::default();
            for attempt in 0..10 {
                if is_new_session {
                    last.on_session();
                }
                for done in [0, 500] {
                    last.on_copy(second(10 * attempt), done);
                    last.on_copy_request(second(10 * attempt));
                }
            }
            assert_eq!(last.age(second(100)), second(80));
            last.on_copy(second(100), 501);
            assert_eq!(last.age(second(100)), second(0));
        }
    }
}
