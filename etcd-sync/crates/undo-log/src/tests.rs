use std::io;
use std::sync::Arc;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::state::{Checkpoint, PrimaryContact, StateKeys};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use super::*;

const MINUTE_MS: u64 = 60_000;

fn entry(key: &'static str, kind: EntryKind, revision: i64, previous: Option<&'static str>) -> Entry {
    let previous = previous.map(|value| Version { value: value.into(), is_waiting: false });
    Entry { key: key.into(), kind: kind.into(), revision, previous, ..Entry::default() }
}

/// A log that begins at revision 10 and time 1000. Each commit has the two times between which its change was made.
fn log(commits: Vec<(u64, u64, Entry)>) -> UndoLog {
    let mut segment = Segment::default();
    let mut latest = 10;
    for (after_ms, at_ms, entry) in commits {
        latest = entry.revision.max(latest);
        segment.push(&Commit { after_ms, at_ms, entries: vec![entry], is_resync: false });
    }
    UndoLog {
        earliest: Moment { revision: PrimaryRevision(10), at_ms: UnixMs(1_000) },
        latest: PrimaryRevision(latest),
        complete_ms: UnixMs(8_000),
        resync_revision: PrimaryRevision::ZERO,
        segments: vec![segment.compress().into()],
    }
}

fn update(revision: i64) -> Entry {
    entry("a", EntryKind::Updated, revision, Some("old"))
}

fn value_at(log: &UndoLog, revision: i64) -> Option<Bytes> {
    log.replay(PrimaryRevision(revision)).unwrap().remove(&b"a"[..]).unwrap().version.map(|version| version.value)
}

#[test]
fn time_resolves_to_the_last_change_that_was_applied_before_it() {
    let log = log(vec![(1_900, 2_000, update(11)), (4_900, 5_000, update(15))]);
    let revision = |at_ms| log.resolve(Target::Time(UnixMs(at_ms))).map(|moment| moment.revision.get());
    assert_eq!([1_000, 1_999, 2_000, 4_999, 5_000, 9_000].map(revision), [10, 10, 11, 11, 15, 15].map(Ok));
    assert_eq!(
        log.resolve(Target::Revision(PrimaryRevision(13))),
        Ok(Moment { revision: PrimaryRevision(13), at_ms: UnixMs(2_000) })
    );
}

#[test]
fn moments_outside_the_log_are_refused() {
    let log = log(vec![(1_900, 2_000, update(11))]);
    assert!(matches!(log.resolve(Target::Time(UnixMs(999))), Err(Unreachable::TooEarly { .. })));
    assert!(matches!(log.resolve(Target::Revision(PrimaryRevision(9))), Err(Unreachable::TooEarly { .. })));
    assert_eq!(
        log.resolve(Target::Revision(PrimaryRevision(12))),
        Err(Unreachable::NotApplied { asked: PrimaryRevision(12), latest: PrimaryRevision(11) })
    );
}

#[test]
fn time_after_replication_stopped_is_refused() {
    let log = log(vec![(1_900, 2_000, update(11))]);
    let latest = Moment { revision: PrimaryRevision(11), at_ms: UnixMs(8_000) };
    assert!(log.resolve(Target::Time(UnixMs(10_000))).is_ok());
    assert_eq!(
        log.resolve(Target::Time(UnixMs(10_001))),
        Err(Unreachable::TooLate { asked_ms: UnixMs(10_001), latest })
    );
}

#[test]
fn target_time_is_refused_during_replication_lag_or_if_the_clock_went_back() {
    let backlog = log(vec![(2_000, 60_000, update(11))]);
    assert!(backlog.resolve(Target::Time(UnixMs(3_000))).is_ok());
    assert!(matches!(backlog.resolve(Target::Time(UnixMs(30_000))), Err(Unreachable::InBacklog { .. })));

    let repeated = log(vec![(8_900, 9_000, update(11)), (4_900, 5_000, update(12))]);
    assert_eq!(
        repeated.resolve(Target::Time(UnixMs(6_000))),
        Err(Unreachable::ClockWentBack { asked_ms: UnixMs(6_000) })
    );
}

#[test]
fn replay_returns_the_value_that_the_next_change_replaced() {
    let log = log(vec![
        (0, 0, entry("a", EntryKind::Created, 11, None)),
        (0, 0, entry("a", EntryKind::Updated, 12, Some("one"))),
        (0, 0, entry("a", EntryKind::Deleted, 13, Some("two"))),
    ]);
    assert_eq!([10, 11, 12].map(|revision| value_at(&log, revision)), [None, Some("one".into()), Some("two".into())]);
    assert!(log.replay(PrimaryRevision(13)).unwrap().is_empty());
}

#[test]
fn replay_returns_the_primarys_value_if_the_standbys_controllers_deleted_the_copy_first() {
    let log = log(vec![
        (0, 0, entry("a", EntryKind::Foreign, 0, Some("the primary's"))),
        (0, 0, entry("a", EntryKind::Foreign, 0, Some("with a deletion timestamp"))),
        (0, 0, entry("a", EntryKind::Deleted, 11, None)),
    ]);
    assert_eq!(value_at(&log, 10), Some("the primary's".into()));
}

#[test]
fn replay_never_takes_a_local_object_for_a_key_that_the_primary_had_deleted() {
    let log = log(vec![
        (0, 0, entry("a", EntryKind::Foreign, 0, None)),
        (0, 0, entry("a", EntryKind::Deleted, 11, None)),
        (0, 0, entry("a", EntryKind::Foreign, 0, Some("local"))),
    ]);
    assert_eq!(value_at(&log, 11), None);
}

#[test]
fn replay_of_deletions_returns_the_last_value_of_a_key_that_was_created_and_edited_later() {
    let log = log(vec![
        (0, 0, entry("a", EntryKind::Created, 11, None)),
        (0, 0, entry("a", EntryKind::Updated, 12, Some("first"))),
        (0, 0, entry("a", EntryKind::Marked, 13, Some("edited"))),
        (0, 0, entry("a", EntryKind::Deleted, 14, Some("marked"))),
    ]);
    let values = History::of(Part { log, primary: ClusterId::UNKNOWN, ending: None })
        .replay_deletions(PrimaryRevision(10), |_, version| version.clone())
        .unwrap()
        .values;
    assert_eq!(values[&b"a"[..]].version.as_ref().unwrap().value, "edited");
}

#[test]
fn outline_has_the_entries_without_their_values() {
    let mut log = log(vec![(0, 0, entry("a", EntryKind::Created, 11, None)), (0, 0, update(12))]);
    log.segments[0] = Segment::outline(&log.segments[0].load().unwrap()).unwrap().into();
    assert_eq!([10, 11].map(|revision| value_at(&log, revision)), [None, Some(Bytes::new())]);
}

#[test]
fn truncated_segment_is_reported_as_damage_and_a_failed_read_is_not() {
    struct Failing;
    impl BlobStore for Failing {
        fn read(&self, _: u64, _: usize) -> io::Result<Bytes> {
            Err(io::ErrorKind::Other.into())
        }
    }
    let failed = Segment::load(&Blob::stored(Arc::new(Failing), 0, 1));
    assert_eq!(failed, Err(Unreadable::TemporaryFile(io::ErrorKind::Other)));
    let mut log = log(vec![(0, 0, update(11))]);
    let whole = log.segments[0].load().unwrap();
    log.segments[0] = whole.slice(..whole.len() - 1).into();
    assert_eq!(log.replay(PrimaryRevision(10)), Err(Unreachable::Unreadable(Unreadable::Damaged)));
}

#[test]
fn concatenated_segments_are_one_segment_and_a_changed_byte_is_damage() {
    let mut both = log(vec![(0, 0, update(11))]);
    let second = log(vec![(0, 0, entry("b", EntryKind::Deleted, 12, Some("old")))]).segments[0].load().unwrap();
    let mut bytes = [both.segments[0].load().unwrap(), Segment::default().compress(), second].concat();
    both.segments[0] = Bytes::from(bytes.clone()).into();
    assert_eq!(both.replay(PrimaryRevision(10)).unwrap().len(), 2);
    let value = bytes.windows(3).rposition(|window| window == b"old").unwrap();
    bytes[value] = b'O';
    both.segments[0] = Bytes::from(bytes).into();
    assert_eq!(both.replay(PrimaryRevision(10)), Err(Unreachable::Unreadable(Unreadable::Damaged)));
}

#[test]
fn checkpoint_includes_only_a_small_manifest_without_values() {
    let stored = br#"{"format":1,"primary":"1","phase":"streaming","revision":11,"offset":0,"epoch":1,"writes":1,
        "scope":"","seen":1,"base":1,"at_ms":1}"#;
    let checkpoint = Checkpoint::decode(stored).unwrap();
    let change = Change { revision: 11, key: Bytes::from_static(b"/registry/\xff"), ..Change::default() };
    let manifest = |changes| Manifest { after_ms: 5, changes };

    let small = manifest(vec![change.clone()]);
    let value = small.encode_in(&checkpoint).unwrap();
    assert_eq!((Checkpoint::decode(&value), Manifest::from_checkpoint(&value)), (Ok(checkpoint.clone()), Some(small)));
    assert_eq!(Manifest::from_checkpoint(stored), None);

    assert_eq!(manifest(vec![change.clone(); 100]).encode_in(&checkpoint), None);
    let superseded = Some(Version { value: "password".into(), is_waiting: false });
    assert_eq!(manifest(vec![Change { superseded, ..change }]).encode_in(&checkpoint), None);
}

#[test]
fn log_of_a_stalled_link_is_not_complete_at_any_time() {
    let complete_ms = |revision, stalled| {
        UndoLog::complete_until(
            Moment { revision: PrimaryRevision(10), at_ms: UnixMs(4_000) },
            Some(&PrimaryContact { revision, at_ms: UnixMs(9_000), stalled }),
        )
    };
    assert_eq!(
        [
            complete_ms(PrimaryRevision(10), false),
            complete_ms(PrimaryRevision(12), false),
            complete_ms(PrimaryRevision(12), true)
        ],
        [9_000, 4_000, 0].map(UnixMs)
    );
}

#[test]
fn debug_output_has_no_values() {
    assert!(!format!("{:?}", entry("a", EntryKind::Updated, 11, Some("password"))).contains("password"));
}

fn segment(cursor: i64, written_ms: u64, bytes: u64) -> SegmentInfo {
    SegmentInfo {
        cursor: StandbyRevision(cursor),
        end: Moment { revision: PrimaryRevision(cursor * 10), at_ms: UnixMs(written_ms) },
        written_ms: UnixMs(written_ms),
        bytes,
        parts: 2,
    }
}

/// A log with a window of one hour and a limit of 1,000 bytes.
fn retention(segments: &[SegmentInfo]) -> Retention {
    let mut retention =
        Retention::new(Head { window_ms: 60 * MINUTE_MS, limit_bytes: 1_000, ..Head::new() }, Vec::new());
    retention.begin(Moment::default(), StandbyRevision::ZERO);
    segments.iter().for_each(|segment| retention.extend(segment.cursor, Some(*segment)));
    retention
}

#[test]
fn expired_segments_move_the_earliest_moment_without_a_warning() {
    let segments = [segment(1, 0, 100), segment(2, 30 * MINUTE_MS, 100)];
    let mut retention = retention(&segments);
    assert_eq!(retention.trim(UnixMs(61 * MINUTE_MS)), [segments[0]]);
    let reach = Reach::new(&retention.head, None, UnixMs(61 * MINUTE_MS));
    assert_eq!((reach.earliest, reach.warning(), reach.bytes), (Some(segments[0].end), None, 100));
}

#[test]
fn size_limit_spares_recent_segments_and_warns_when_it_removes_older_ones() {
    let segments = [segment(1, 0, 400), segment(2, MINUTE_MS, 400)];
    let mut retention = retention(&segments);
    assert!(retention.trim(UnixMs(5 * MINUTE_MS)).is_empty());
    assert_eq!(retention.trim(UnixMs(20 * MINUTE_MS)), [segments[0]]);
    assert!(Reach::new(&retention.head, None, UnixMs(20 * MINUTE_MS)).warning().is_some());
}

#[test]
fn deleted_segments_count_against_the_limit_until_a_compaction() {
    let mut retention = retention(&[segment(1, 0, 400)]);
    retention.on_deleted(StandbyRevision(7), 500, UnixMs::ZERO);
    assert!(retention.has_room_for(100) && !retention.has_room_for(101));
}

#[test]
fn parts_of_an_interrupted_write_are_not_part_of_the_log() {
    let keys = LogKeys::new(&StateKeys::new("default"));
    let whole = segment(1, 0, 100);
    let partial = segment(2, 0, 100);
    let left: Vec<Bytes> = keys.parts(&partial).take(1).chain([keys.outline(&partial)]).collect();
    let stored: Vec<Bytes> = keys.all(&whole).chain(left.clone()).collect();
    let mut retention = retention(&[whole]);
    retention.extend(StandbyRevision(3), None);
    assert_eq!(retention.head.sort_keys(&keys, &stored), (vec![whole], left));
}

#[test]
fn segments_before_a_gap_stay_for_their_window_and_outside_the_span_of_earlier_releases() {
    let segments = [segment(1, 0, 100), segment(5, 30 * MINUTE_MS, 50)];
    let mut retention = retention(&segments[..1]);
    retention.end_span(GapReason::Compaction.into(), StandbyRevision(1), false, UnixMs(MINUTE_MS));
    let after_gap = Moment { revision: PrimaryRevision(40), at_ms: UnixMs(2 * MINUTE_MS) };
    retention.begin(after_gap, StandbyRevision(4));
    retention.extend(StandbyRevision(5), Some(segments[1]));
    let keys = LogKeys::new(&StateKeys::new("default"));
    let stored: Vec<Bytes> = segments.iter().flat_map(|segment| keys.parts(segment)).collect();
    assert_eq!(retention.head.sort_keys(&keys, &stored).0, segments);
    let as_released = Head { ended: Vec::new(), ..retention.head.clone() };
    assert_eq!((as_released.sort_keys(&keys, &stored).0, as_released.bytes), (vec![segments[1]], 50));

    assert!(retention.trim(UnixMs(59 * MINUTE_MS)).is_empty());
    assert_eq!(retention.trim(UnixMs(62 * MINUTE_MS)), [segments[0]]);
    assert_eq!((retention.head.span.map(|span| span.earliest), retention.head.ended.len()), (Some(after_gap), 0));
}

/// Two spans. The first changes `a` at revision 11, and the second deletes `b`.
fn two_spans(ending: Ending, primary: u64, revision: i64) -> Vec<History> {
    let first = Part { log: log(vec![(0, 0, update(11))]), primary: ClusterId(1), ending: Some(ending) };
    let mut second = log(vec![(0, 0, entry("b", EntryKind::Deleted, revision + 1, Some("later")))]);
    second.earliest = Moment { revision: PrimaryRevision(revision), at_ms: UnixMs(20_000) };
    History::split(vec![first, Part { log: second, primary: ClusterId(primary), ending: None }])
}

#[test]
fn revisions_of_another_or_a_restored_primary_form_another_history() {
    let gap = Ending::Gap(GapReason::Compaction);
    let cases = [(gap, 1, 20), (gap, 2, 20), (gap, 1, 5), (Ending::NewHistory, 1, 20)];
    assert_eq!(cases.map(|(ending, primary, revision)| two_spans(ending, primary, revision).len()), [1, 2, 2, 2]);
}

#[test]
fn value_from_after_a_gap_is_not_taken_for_the_one_before_it() {
    let gap = Ending::Gap(GapReason::Compaction);
    for (ending, revision, is_known) in [(gap, 20, false), (gap, 11, true), (Ending::Resync, 20, true)] {
        let Replayed { values, gap } =
            two_spans(ending, 1, revision)[0].replay(PrimaryRevision(10), |_, _| ()).unwrap();
        assert!(values[&b"a"[..]].version.is_some());
        assert_eq!([values[&b"b"[..]].version.is_some(), gap.is_none()], [is_known; 2]);
    }
    assert!(matches!(
        two_spans(gap, 1, 20)[0].resolve(Target::Revision(PrimaryRevision(15))),
        Err(Unreachable::InGap { .. })
    ));
}
