//! Records the undo log during the main simulation, and rewinds copies of the standby to random revisions. Each result must
//! equal the primary's own history, except for the keys that the plan names as uncertain.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::rewind::{RewindInput, RewindPlan, Stored};
use etcd_sync_undo_log::{Assembler, Ending, Moment, Recorder, RevisionEvents, UndoLog};

use crate::model::Model;
use crate::regressions;
use crate::world::{Counts, World};

/// The log of the simulated leaders.
pub struct Recording {
    recorder: Recorder,
    log: UndoLog,
    /// The keys that were damaged when the log began, and the local keys that a recorder could not know.
    unknown_before: BTreeSet<Bytes>,
}

pub fn run(seed: u64) -> Counts {
    let mut world = World::new(seed);
    world.daemons.iter_mut().for_each(|daemon| daemon.undo_log = true);
    world.run()
}

pub fn assert_coverage(counts: &Counts) {
    counts.assert_reached(&[
        "rewind",
        "rewind into a commit",
        "rewind of a waiting value",
        "rewind of a deletion",
        "rewind of a creation",
        "rewind of a displaced value",
        "value from a resync",
        "undo log continued",
        "undo log interrupted",
    ]);
}

impl World {
    /// Records the standby's new revisions, and sometimes checks a rewind.
    pub fn follow_undo_log(&mut self) {
        if !self.daemons[0].undo_log {
            return;
        }
        let Some(mut recording) = self.recording.take().or_else(|| self.begin_recording()) else { return };
        if let Err(ending) = self.record(&mut recording.recorder) {
            if ending == Ending::Resync {
                self.check_resync(recording);
            }
            return self.counts.hit("undo log interrupted");
        }
        if !recording.recorder.is_in_resync() && self.random.below(60) == 0 {
            let (segment, _) = recording.recorder.take_segment();
            recording.log.segments.push(segment.compress().into());
            recording.log.latest = recording.recorder.checkpoint().applied();
            self.check_rewind(&recording);
            if self.random.below(3) == 0 {
                self.counts.hit("undo log continued");
                recording.recorder = self.new_recorder(recording.recorder.checkpoint().clone());
                recording.unknown_before.extend(self.forgotten_local_keys(&recording.recorder));
                let unlisted: Vec<Bytes> =
                    self.local.iter().filter(|key| !self.is_in_local_ledger(key)).cloned().collect();
                unlisted.iter().for_each(|key| self.counts.begin(regressions::UNLISTED_AT_NEW_RECORDER, key));
            }
        }
        self.recording = Some(recording);
    }

    fn begin_recording(&self) -> Option<Recording> {
        let checkpoint = self.checkpoint().filter(|checkpoint| checkpoint.phase == Phase::Streaming)?;
        let (earliest, latest) = (Moment::of(&checkpoint), checkpoint.applied());
        let log = UndoLog {
            earliest,
            latest,
            complete_ms: UnixMs::ZERO,
            resync_revision: PrimaryRevision::ZERO,
            segments: Vec::new(),
        };
        let recorder = self.new_recorder(checkpoint);
        let damaged = self.lost.iter().chain(&self.edited).cloned();
        let unknown_before = damaged.chain(self.forgotten_local_keys(&recorder)).collect();
        Some(Recording { recorder, log, unknown_before })
    }

    /// The local keys that a new recorder cannot know, because their creation was compacted before the ledger listed them.
    fn forgotten_local_keys(&self, recorder: &Recorder) -> Vec<Bytes> {
        let compacted = recorder.ledger_revision() + 1..=StandbyRevision(self.standby.compacted);
        let is_forgotten = |key: &&Bytes| {
            self.standby.get(key).is_some_and(|kv| compacted.contains(&StandbyRevision(kv.create_revision)))
        };
        self.local.iter().filter(is_forgotten).cloned().collect()
    }

    /// A recorder that has only the stored state and the standby's history, like a new leader's.
    fn new_recorder(&self, checkpoint: Checkpoint) -> Recorder {
        let keys = &self.daemons[0].keys;
        let local = entries(&self.standby, &keys.local_prefix).into_keys();
        let mut recorder = Recorder::new(
            Arc::clone(&self.scope),
            keys,
            StandbyRevision(self.standby.revision),
            checkpoint,
            None,
            local,
        );
        let revisions =
            self.revisions_after(recorder.ledger_revision().max(StandbyRevision(self.standby.compacted)).get());
        revisions.iter().for_each(|revision| recorder.track_local(revision));
        recorder
    }

    fn record(&self, recorder: &mut Recorder) -> Result<(), Ending> {
        for revision in self.revisions_after(recorder.seen().get()) {
            assert!(recorder.observe(&revision)?);
        }
        Ok(())
    }

    fn revisions_after(&self, mut after: Revision) -> Vec<RevisionEvents> {
        let (mut assembler, mut revisions) = (Assembler::new(StandbyRevision(after + 1)), Vec::new());
        while let Some((revision, events)) = self.standby.next_change(after + 1, &KeyRange::prefix(b"/")) {
            revisions.extend(assembler.on_events(&events, &self.standby.previous(&events), true));
            after = revision;
        }
        revisions
    }

    /// Checks that each value that a resync has replaced is the primary's from before that resync.
    fn check_resync(&mut self, Recording { mut recorder, mut log, unknown_before }: Recording) {
        let before = recorder.latest().expect("the recorder began before the resync").revision;
        if before < log.earliest.revision {
            return;
        }
        log.segments.push(recorder.take_segment().0.compress().into());
        log.resync_revision = before + 1;
        let expected = self.in_scope(&self.primary, before.get());
        for (key, earlier) in log.replay(before).expect("the log is valid") {
            let may_differ =
                earlier.is_uncertain || unknown_before.contains(&key) || self.is_filtered(&key, before.get());
            if let Some(version) = earlier.version.filter(|_| !may_differ) {
                self.counts.hit("value from a resync");
                assert_eq!(Some(&version.value), expected.get(&key), "{key:?} at revision {before}");
            }
        }
    }

    fn check_rewind(&mut self, Recording { recorder, log, unknown_before }: &Recording) {
        if log.latest < log.earliest.revision {
            return;
        }
        let target = log.latest - self.random.below((log.latest - log.earliest.revision + 1) as u64) as Revision;
        let (keys, mut standby) = (self.daemons[0].keys.clone(), self.standby.clone());
        let earlier = log.replay(target).expect("the log is valid");
        if earlier.values().any(|value| value.is_displaced) {
            self.counts.hit("rewind of a displaced value");
        }
        let present = |(key, value): (Bytes, _)| {
            let waiting = standby.get(&keys.waiting_entry(&key)).map(|kv| KeyValue { key: key.clone(), ..kv.clone() });
            let stored = Stored { live: standby.get(&key).cloned(), waiting, is_local: recorder.is_local(&key) };
            (key, value, stored)
        };
        let plan = RewindPlan::new(RewindInput {
            scope: &self.scope,
            keyring: &Keyring::none(),
            keys: earlier.into_iter().map(present).collect(),
            destroyed_max: u64::MAX,
        });
        for change in &plan.changes {
            standby.write(change.ops(&keys).collect());
        }
        self.count_rewind(log, target.get(), &plan);
        for key in &plan.uncertain {
            let is_touched = self.standby.changes(key).any(|revision| !self.is_own_revision(revision));
            // A dependent that has just stopped waiting may be compared again.
            let has_waited = self.standby.changes(&keys.waiting_entry(key)).next().is_some();
            assert!(is_touched || has_waited, "{key:?} is called uncertain, but only the synchronizer has written it");
        }

        let (expected, found) = (self.in_scope(&self.primary, target.get()), self.values(&standby, &keys));
        let replacements = self.lost.iter().filter(|key| self.standby.get(key).is_some());
        let local: BTreeSet<&Bytes> = self.local.iter().chain(replacements).collect();
        for key in expected.keys().chain(found.keys()) {
            let is_local = local.contains(key) || self.preexisting_shared_keys.contains(key);
            let may_differ = unknown_before.contains(key)
                || plan.uncertain.contains(key)
                || self.is_filtered(key, target.get())
                || (is_local && !expected.contains_key(key))
                || self.daemons.iter().any(|daemon| daemon.unknown_origin > 0) && !expected.contains_key(key);
            assert!(
                may_differ || found.get(key) == expected.get(key),
                "{key:?} after a rewind from {} to revision {target} (standby at {}): {:?}, but the primary had {:?}",
                log.latest,
                self.standby.revision,
                found.get(key),
                expected.get(key),
            );
        }
        let is_known = |key: &&Bytes| !unknown_before.contains(*key) && !self.is_filtered(key, target.get());
        for key in local.into_iter().filter(is_known).filter(|key| !expected.contains_key(*key)) {
            assert_eq!(standby.get(key), self.standby.get(key), "the rewind to {target} has changed a local key");
        }
    }

    /// The live values in scope, with waiting values in place of them.
    fn values(&self, standby: &Model, keys: &StateKeys) -> BTreeMap<Bytes, Bytes> {
        self.in_scope(standby, Revision::MAX).into_iter().chain(entries(standby, &keys.waiting_prefix)).collect()
    }

    fn count_rewind(&mut self, log: &UndoLog, target: Revision, plan: &RewindPlan) {
        self.counts.hit("rewind");
        log.for_each_commit(|commit| {
            if commit.changes().any(|entry| entry.revision <= target)
                && commit.changes().any(|entry| entry.revision > target)
            {
                self.counts.hit("rewind into a commit");
            }
        })
        .expect("the log is valid");
        for change in &plan.changes {
            match &change.wanted {
                Some(wanted) if wanted.is_waiting => self.counts.hit("rewind of a waiting value"),
                Some(_) if change.stored.copy().is_none() => self.counts.hit("rewind of a deletion"),
                Some(_) => {}
                None => self.counts.hit("rewind of a creation"),
            }
        }
    }
}

/// The values below a prefix, by the rest of their keys.
fn entries(model: &Model, prefix: &Bytes) -> BTreeMap<Bytes, Bytes> {
    let all = model.state(&KeyRange::prefix(prefix), Revision::MAX);
    all.into_iter().map(|(key, kv)| (key.slice(prefix.len()..), kv.value)).collect()
}
