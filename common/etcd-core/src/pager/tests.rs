//! The pager against a model of one cluster.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;

fn serve(keys: &BTreeSet<Bytes>, request: &ReadRange) -> Page {
    let found: Vec<&Bytes> = keys.iter().filter(|key| request.range.contains(key)).collect();
    let kv = |key: &&Bytes| KeyValue {
        key: (*key).clone(),
        value: Bytes::new(),
        create_revision: 1,
        mod_revision: 1,
        lease: 0,
    };
    let kvs: Vec<KeyValue> = found.iter().take(request.limit as usize).map(kv).collect();
    Page { more: kvs.len() < found.len(), kvs, count: found.len() as i64, revision: 7 }
}

#[test]
fn stream_pauses_while_page_backlog_exceeds_the_limit() {
    let keys: BTreeSet<Bytes> = (0..1_000).map(|n| format!("/key-{n}").into()).collect();
    let options = PagerOptions { lanes: 9, part_keys_max: 200, ..PagerOptions::default() };
    let mut pager = Pager::new(&[KeyRange::prefix(b"/")], options);
    pager.use_streams();
    let (id, request) = pager.next_read(Backlog::default()).unwrap();
    pager.on_response(id, serve(&keys, &request), 0);
    let mut next_read = |pages| pager.next_read(Backlog { pages, has_ordered: false });
    assert!(next_read(STREAM_BACKLOG_MAX + 1).is_none());
    assert!(next_read(STREAM_BACKLOG_MAX).unwrap().0.stream().is_some());
}

proptest! {
    #[test]
    fn every_key_is_returned_once_in_any_order_of_responses_and_failures(
        numbers in prop::collection::btree_set(0..5_000_u32, 0..600),
        lanes in 1..6_usize,
        ordered_ranges in 0..3_usize,
        streams: bool,
        part_keys_max in 10..200_u64,
        choices in prop::collection::vec(any::<u8>(), 0..100),
    ) {
        let keys: BTreeSet<Bytes> = numbers.iter().map(|n| format!("/{}/key-{n}", n % 3).into()).collect();
        let ranges = [KeyRange::prefix(b"/2/"), KeyRange::prefix(b"/0/")];
        let mut pager = Pager::new(&ranges, PagerOptions { lanes, ordered_ranges, part_keys_max, ..PagerOptions::default() });
        if streams {
            pager.use_streams();
        }
        let mut in_flight = Vec::new();
        let mut seen = Vec::new();
        let mut choices = choices.into_iter();
        while !pager.is_finished() {
            in_flight.extend(std::iter::from_fn(|| pager.next_read(Backlog::default())));
            prop_assert!(!in_flight.is_empty(), "the pager is stuck");
            prop_assert!(in_flight.iter().filter_map(|(id, _)| id.stream()).count() <= STREAMS_MAX);
            let choice = usize::from(choices.next().unwrap_or(u8::MAX));
            let (id, request) = in_flight.swap_remove(choice % in_flight.len());
            match choice {
                0..10 => pager.on_timeout(id),
                10..20 => pager.on_too_large(id),
                _ => {
                    let response = match id.stream() {
                        Some(_) if choice > 60 => Page { count: Page::UNCOUNTED, ..serve(&keys, &ReadRange { limit: 10, ..request }) },
                        _ => serve(&keys, &request),
                    };
                    let Some(page) = pager.on_response(id, response, 0) else { continue };
                    prop_assert!(page.revision == 7 && page.kvs.iter().all(|kv| !pager.is_unread(&kv.key)));
                    seen.extend(page.kvs.into_iter().map(|kv| kv.key));
                }
            }
        }
        seen.sort();
        let wanted: Vec<Bytes> = keys.into_iter().filter(|key| !key.starts_with(b"/1/")).collect();
        prop_assert_eq!(seen, wanted);
    }
}
