use std::collections::BTreeMap;

use etcd_sync_core::revision::PrimaryRevision;
use proptest::prelude::*;

use super::*;

fn key(name: u8) -> Bytes {
    Bytes::copy_from_slice(&[b'k', name])
}

fn put(name: u8, value: usize) -> Option<Write> {
    Some(Write::Put { key: key(name), value: value.to_string().into_bytes().into() })
}

fn delete(name: u8) -> Option<Write> {
    Some(Write::Delete { key: key(name) })
}

const SMALL: BatchLimits = BatchLimits { ops: 3, bytes: 10_000 };

fn drain(batcher: &mut Batcher, limits: BatchLimits) -> Vec<Batch> {
    std::iter::from_fn(|| batcher.next(limits, |_| 1)).collect()
}

#[test]
fn revisions_share_a_transaction_and_repeated_puts_are_merged() {
    let mut batcher = Batcher::resume(PrimaryRevision(1), 0);
    batcher.push(PrimaryRevision(2), put(1, 1));
    batcher.push(PrimaryRevision(3), put(1, 2));
    batcher.push(PrimaryRevision(4), delete(2));
    batcher.push(PrimaryRevision(5), None);
    batcher.end_revision();
    let batches = drain(&mut batcher, SMALL);
    assert_eq!(batches.len(), 1);
    assert_eq!((batches[0].revision, batches[0].offset), (PrimaryRevision(5), 0));
    assert_eq!(batches[0].writes, vec![put(1, 2).unwrap(), delete(2).unwrap()]);
}

#[test]
fn a_create_after_a_delete_goes_into_another_transaction() {
    let mut batcher = Batcher::resume(PrimaryRevision(1), 0);
    batcher.push(PrimaryRevision(2), put(1, 1));
    batcher.push(PrimaryRevision(3), delete(1));
    batcher.push(PrimaryRevision(4), put(1, 2));
    batcher.end_revision();
    let batches = drain(&mut batcher, SMALL);
    assert_eq!(batches.len(), 2);
    assert_eq!(batches[0].writes, vec![delete(1).unwrap()]);
    assert_eq!(batches[1].writes, vec![put(1, 2).unwrap()]);
}

#[test]
fn small_incomplete_revision_is_not_batched() {
    let mut batcher = Batcher::resume(PrimaryRevision(1), 0);
    batcher.push(PrimaryRevision(2), put(1, 1));
    assert_eq!(batcher.next(SMALL, |_| 1), None);
    batcher.push(PrimaryRevision(3), put(2, 1));
    let batch = batcher.next(SMALL, |_| 1).unwrap();
    assert_eq!((batch.revision, batch.offset, batch.writes.len()), (PrimaryRevision(2), 0, 1));
    assert_eq!(batcher.next(SMALL, |_| 1), None);
    batcher.end_revision();
    assert_eq!(batcher.next(SMALL, |_| 1).unwrap().revision, PrimaryRevision(3));
}

#[test]
fn large_revision_is_split_into_batches_and_resumes_at_an_offset() {
    let mut batcher = Batcher::resume(PrimaryRevision(1), 0);
    batcher.push(PrimaryRevision(2), put(0, 1));
    for name in 1..=7 {
        batcher.push(PrimaryRevision(3), put(name, 1));
    }
    batcher.end_revision();
    let positions: Vec<_> = drain(&mut batcher, SMALL).iter().map(|b| (b.revision.get(), b.offset)).collect();
    assert_eq!(positions, [(2, 0), (3, 3), (3, 6), (3, 0)]);

    let mut resumed = Batcher::resume(PrimaryRevision(3), 6);
    for name in 1..=7 {
        resumed.push(PrimaryRevision(3), put(name, 1));
    }
    resumed.end_revision();
    let rest = drain(&mut resumed, SMALL);
    assert_eq!((rest.len(), rest[0].offset), (1, 0));
    assert_eq!(rest[0].writes, vec![put(7, 1).unwrap()]);
}

#[test]
fn end_of_an_already_batched_revision_emits_an_empty_batch() {
    let mut batcher = Batcher::resume(PrimaryRevision(1), 0);
    for name in 1..=3 {
        batcher.push(PrimaryRevision(2), put(name, 1));
    }
    assert_eq!(batcher.next(SMALL, |_| 1).map(|b| (b.revision, b.offset)), Some((PrimaryRevision(2), 3)));
    assert!(!batcher.is_empty());
    batcher.end_revision();
    assert_eq!(batcher.next(SMALL, |_| 1).map(|b| (b.revision, b.offset)), Some((PrimaryRevision(2), 0)));
    assert!(batcher.is_empty());
    batcher.end_revision();
    assert_eq!(batcher.next(SMALL, |_| 1), None);
}

#[test]
fn oversized_change_gets_its_own_transaction() {
    let mut batcher = Batcher::resume(PrimaryRevision(1), 0);
    let large = Write::Put { key: key(9), value: vec![0; 500].into() };
    batcher.push(PrimaryRevision(2), put(1, 1));
    batcher.push(PrimaryRevision(3), Some(large.clone()));
    batcher.push(PrimaryRevision(4), put(2, 1));
    batcher.end_revision();
    let batches = drain(&mut batcher, BatchLimits { ops: 10, bytes: 100 });
    assert_eq!(batches.len(), 3);
    assert_eq!(batches[1].writes, vec![large]);
}

proptest! {
    /// For any changes and limits, the batches produce the same state as the changes, and no transaction writes a key
    /// twice.
    #[test]
    fn batches_produce_the_same_state_as_the_changes(
        changes in prop::collection::vec((0u8..6, any::<bool>(), 0u8..3), 1..200),
        ops in 1usize..8,
        bytes in 1usize..300,
    ) {
        let mut batcher = Batcher::resume(PrimaryRevision(1), 0);
        let mut expected = BTreeMap::new();
        let mut revision = 2;
        let mut in_revision = std::collections::HashSet::new();
        for (step, (name, is_put, gap)) in changes.iter().enumerate() {
            // etcd never changes a key twice in one revision
            if *gap > 0 || !in_revision.insert(*name) {
                revision += 1;
                in_revision = [*name].into();
            }
            if *is_put {
                expected.insert(key(*name), Bytes::from(step.to_string()));
                batcher.push(PrimaryRevision(revision), put(*name, step));
            } else {
                expected.remove(&key(*name));
                batcher.push(PrimaryRevision(revision), delete(*name));
            }
        }
        batcher.end_revision();
        let mut state = BTreeMap::new();
        let mut position = (1, 0);
        for batch in drain(&mut batcher, BatchLimits { ops, bytes }) {
            prop_assert!(batch.writes.len() <= ops);
            let mut seen = std::collections::HashSet::new();
            for write in &batch.writes {
                prop_assert!(seen.insert(write.key().clone()));
                match write {
                    Write::Put { key, value } => { state.insert(key.clone(), value.clone()); }
                    write => { state.remove(write.key()); }
                }
            }
            let reached = (batch.revision.get(), if batch.offset == 0 { u64::MAX } else { batch.offset });
            prop_assert!(reached > position);
            position = reached;
        }
        prop_assert_eq!(state, expected);
        prop_assert_eq!(position, (revision, u64::MAX));
        prop_assert_eq!(batcher.queued_bytes(), 0);
    }
}
