//! Tests of walks over in-memory clusters.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;

type Model = BTreeMap<Bytes, Bytes>;

fn serve(model: &Model, read: &ReadRange, page_limit: i64) -> Page {
    let in_range: Vec<_> = model.iter().filter(|(key, _)| read.range.contains(key)).collect();
    let limit = read.limit.min(page_limit) as usize;
    let kvs = in_range.iter().take(limit).map(|(key, value)| KeyValue {
        key: (*key).clone(),
        value: if read.keys_only { Bytes::new() } else { (*value).clone() },
        create_revision: 1,
        mod_revision: 1,
        lease: 0,
    });
    Page { kvs: kvs.collect(), more: in_range.len() > limit, count: in_range.len() as i64, revision: 1 }
}

fn model(keys: &[u16]) -> Model {
    keys.iter().map(|key| (Bytes::from(format!("/r/{key:05}")), Bytes::from(key.to_string()))).collect()
}

proptest! {
    /// For any keys and page limits, each key of both sides is returned exactly once. With one
    /// lane, keys are sorted.
    #[test]
    fn a_walk_sees_every_key_once(
        lead in prop::collection::vec(0u16..300, 0..120),
        follow in prop::collection::vec(0u16..300, 0..120),
        lead_limit in 1i64..40,
        follow_limit in 1i64..40,
        prefetch: bool,
        part_keys_max in 1u64..100,
        lanes in 1usize..7,
        ordered_ranges in 0usize..4,
    ) {
        let lead = model(&lead);
        let follow = model(&follow);
        let ranges = [KeyRange::prefix(b"/r/000"), KeyRange::prefix(b"/r/001"), KeyRange::prefix(b"/r/002")];
        let options = WalkOptions { prefetch, lanes, ordered_ranges, part_keys_max, ..WalkOptions::new(Side::Primary) };
        let mut walk = Walk::new(&ranges, options);
        let mut seen_lead = Vec::new();
        let mut seen_follow = Vec::new();
        let mut steps = 0;
        let mut ended = 0;
        let mut requested = VecDeque::new();
        loop {
            while let Some((ticket, read)) = walk.next_read() {
                // An ordered range is complete before any later range is read.
                if ticket.side == Side::Primary && !read.keys_only {
                    let at = ranges.iter().position(|range| range.contains(&read.range.start)).unwrap_or(0);
                    for before in ["/r/000~", "/r/001~"].into_iter().take(at.min(ordered_ranges)) {
                        prop_assert!(!walk.is_pending(before.as_bytes()), "{before} is pending at {read:?}");
                    }
                }
                requested.push_back((ticket, read));
            }
            // The load of a page is its percentage of a full page, and at least 50.
            let load = |read: &ReadRange| (100 * serve(&lead, read, i64::MAX).kvs.len() / read.limit as usize).max(50);
            let pages = requested.iter().filter(|(ticket, read)| ticket.side == Side::Primary && !read.keys_only);
            let in_flight: usize = pages.map(|(_, read)| load(read)).sum();
            prop_assert!(in_flight <= 100 * lanes, "{in_flight}% in {lanes} lanes");
            prop_assert!(in_flight + 50 * walk.lead_pages.len() <= 100 * (lanes + 1));
            // Responses arrive in any order.
            let Some((ticket, read)) = requested.remove(steps * 7 % requested.len().max(1)) else { break };
            steps += 1;
            let page = match ticket.side {
                Side::Primary => serve(&lead, &read, lead_limit),
                Side::Standby => serve(&follow, &read, follow_limit),
            };
            let Some(chunk) = walk.page(ticket, page) else { continue };
            // After the last chunk of an ordered range, none of its keys is pending.
            if walk.has_ended_ordered_range() {
                prop_assert!(ranges[ended].contains(&chunk.range.start));
                prop_assert!(lead.keys().all(|key| !ranges[ended].contains(key) || !walk.is_pending(key)));
                ended += 1;
            }
            for joined in join(chunk) {
                match joined {
                    Joined::Lead(a) => seen_lead.push(a.key),
                    Joined::Follow(b) => seen_follow.push(b.key),
                    Joined::Both(a, b) => {
                        prop_assert_eq!(&a.key, &b.key);
                        seen_lead.push(a.key);
                        seen_follow.push(b.key);
                    }
                }
            }
        }
        prop_assert!(walk.finished() && ended == ordered_ranges);
        if lanes == 1 {
            prop_assert!(seen_lead.is_sorted() && seen_follow.is_sorted());
        }
        seen_lead.sort();
        seen_follow.sort();
        prop_assert_eq!(seen_lead, lead.into_keys().collect::<Vec<_>>());
        prop_assert_eq!(seen_follow, follow.into_keys().collect::<Vec<_>>());
    }
}

/// A simulated network link whose bandwidth all requests share.
struct SlowLink {
    bytes_per_second: u64,
    timeout_ms: u64,
}

/// Walks a model over a slow link. Returns the number of keys seen and the number of timeouts.
fn walk_over(link: &SlowLink, walk: &mut Walk, model: &Model) -> (usize, usize) {
    let empty = Model::new();
    let mut seen = 0;
    let mut timeouts = 0;
    while !walk.finished() {
        let mut in_flight = Vec::new();
        while let Some((ticket, read)) = walk.next_read() {
            if ticket.side == Side::Standby {
                seen += walk.page(ticket, serve(&empty, &read, i64::MAX)).map_or(0, |chunk| chunk.lead.len());
            } else {
                in_flight.push((ticket, serve(model, &read, i64::MAX)));
            }
        }
        let bytes = |page: &Page| page.kvs.iter().map(|kv| (kv.key.len() + kv.value.len() + 32) as u64).sum::<u64>();
        // The responses share the link, so they all finish at about the same time.
        let took_ms = in_flight.iter().map(|(_, page)| bytes(page)).sum::<u64>() * 1_000 / link.bytes_per_second;
        for (ticket, page) in in_flight {
            if took_ms > link.timeout_ms {
                timeouts += 1;
                walk.timed_out(ticket);
            } else {
                drop(walk.page(ticket.with_duration(took_ms), page));
            }
        }
        assert!(timeouts < 100, "it does not end");
    }
    (seen, timeouts)
}

fn values(count: usize, bytes: usize, letter: char) -> Model {
    (0..count).map(|number| (format!("/r/{letter}/{number:05}").into(), vec![b'v'; bytes].into())).collect()
}

fn copy_walk(initial_budget: PageBudget) -> Walk {
    let options = WalkOptions { prefetch: true, lanes: 3, initial_budget, ..WalkOptions::new(Side::Primary) };
    Walk::new(&[KeyRange::prefix(b"/r/")], options)
}

/// A page that timed out is read again with fewer keys, and the next walk starts with the smaller size.
#[test]
fn pages_shrink_after_timeouts_on_a_slow_link() {
    let mut model = values(5_000, 200, 'a');
    model.extend(values(600, 20_000, 'b'));
    let link = SlowLink { bytes_per_second: 125_000, timeout_ms: 10_000 };
    let mut walk = copy_walk(PageBudget::FULL);
    let (seen, timeouts) = walk_over(&link, &mut walk, &model);
    assert_eq!(seen, model.len());
    assert!((1..20).contains(&timeouts), "{timeouts} pages did not come in time");
    assert!(walk.budget().bytes <= 125_000 * 3, "{:?}", walk.budget());

    let small = values(5_000, 200, 'a');
    let mut next = copy_walk(walk.budget());
    assert_eq!(walk_over(&link, &mut next, &small), (small.len(), 0));
}

#[test]
fn page_size_and_concurrency_recover_on_a_fast_link() {
    let link = SlowLink { bytes_per_second: 100_000_000, timeout_ms: 10_000 };
    let mut walk = copy_walk(PageBudget { bytes: 64 * 1024, lanes: 1 });
    let model = values(60_000, 1_000, 'a');
    assert_eq!(walk_over(&link, &mut walk, &model), (model.len(), 0));
    assert_eq!(walk.budget(), PageBudget { lanes: 3, ..PageBudget::FULL });
}

/// Copies over a link with a delay and unlimited bandwidth, to a standby that handles 64 KiB per millisecond. Returns
/// the simulated time, and the most bytes that were in flight or buffered.
fn copy_with_delay(round_trip_ms: u64, extra_lanes_max: usize) -> (u64, usize) {
    let value = Bytes::from(vec![0; 8_000]);
    let model: Model = (0..20_000).map(|number| (format!("/r/maps/{number:05}").into(), value.clone())).collect();
    let options = WalkOptions { prefetch: true, lanes: 9, extra_lanes_max, ..WalkOptions::new(Side::Primary) };
    let mut walk = Walk::new(&[KeyRange::prefix(b"/r/")], WalkOptions { page_bytes_max: 1 << 20, ..options });
    let mut responses = Vec::new();
    let [mut now_ms, mut standby_free_ms] = [0; 2];
    let [mut held_bytes, mut held_bytes_max] = [0; 2];
    let value_bytes = |kvs: &[KeyValue]| kvs.iter().map(|kv| kv.value.len()).sum::<usize>();
    while !walk.finished() {
        while let Some((ticket, read)) = walk.next_read() {
            let page = serve(&model, &read, i64::MAX);
            if ticket.side == Side::Primary {
                held_bytes += value_bytes(&page.kvs);
                responses.push((now_ms + round_trip_ms, ticket.with_duration(round_trip_ms), page));
            } else {
                standby_free_ms = standby_free_ms.max(now_ms) + page.count as u64 * value.len() as u64 / 65_536;
                responses.push((standby_free_ms, ticket, serve(&Model::new(), &read, 1)));
            }
        }
        held_bytes_max = held_bytes_max.max(held_bytes);
        responses.sort_by_key(|(at_ms, ..)| *at_ms);
        let (at_ms, ticket, page) = responses.remove(0);
        now_ms = at_ms;
        held_bytes -= walk.page(ticket, page).map_or(0, |chunk| value_bytes(&chunk.lead));
    }
    (now_ms, held_bytes_max)
}

#[test]
fn extra_lanes_shorten_a_distant_copy_in_bounded_memory() {
    let (plain_ms, _) = copy_with_delay(200, 0);
    let (extended_ms, held_bytes) = copy_with_delay(200, 7);
    assert!(extended_ms < plain_ms * 85 / 100, "{extended_ms} ms with extra lanes, {plain_ms} ms without");
    assert!(held_bytes <= 18 << 20, "{held_bytes} bytes");
    assert_eq!(copy_with_delay(1, 7), copy_with_delay(1, 0), "a nearby primary gets no extra lanes");
}

/// The value sizes imitate small Secrets mixed with large Helm releases. Oversized pages must be rare, because etcd
/// spends the work to build such a page even though the client rejects it.
#[test]
fn mixed_value_sizes_cause_few_oversized_pages() {
    let value = Bytes::from(vec![0; 60_000]);
    let secret = |number: usize| {
        (format!("/r/secrets/{number:05}").into(), value.slice(..if number % 500 < 380 { 500 } else { value.len() }))
    };
    let model: Model = (0..15_000).map(secret).collect();
    let mut walk = copy_walk(PageBudget::FULL);
    let mut received = 0;
    let mut refused = 0;
    while let Some((ticket, read)) = walk.next_read() {
        let page = serve(&model, &read, i64::MAX);
        if page.size_bytes() > 3 << 20 {
            refused += page.size_bytes();
            walk.too_large(ticket);
        } else {
            received += page.size_bytes();
            walk.page(ticket, page);
        }
    }
    assert!(walk.finished() && refused < received / 3, "{refused} bytes refused, {received} received");
}

#[test]
fn concurrency_drops_after_unexpectedly_large_pages() {
    const LANES: usize = 12;
    const PAGE_BYTES: usize = 1 << 20;
    let value = Bytes::from(vec![0; 500_000]);
    let secret = |number: usize| {
        let key = format!("/r/secrets/n{:02}/{number:05}", number / 304);
        (key.into(), value.slice(..if number % 304 < 300 { 2_000 } else { value.len() }))
    };
    let model: Model = (0..30_400).map(secret).collect();
    let options = WalkOptions { lanes: LANES, page_bytes_max: PAGE_BYTES, ..WalkOptions::new(Side::Primary) };
    let mut walk = Walk::new(&[KeyRange::prefix(b"/r/")], options);
    let mut rounds = Vec::<usize>::new();
    while !walk.finished() {
        let mut in_flight = Vec::new();
        while let Some((ticket, read)) = walk.next_read() {
            match ticket.side {
                Side::Standby => drop(walk.page(ticket, serve(&Model::new(), &read, 1))),
                Side::Primary => in_flight.push((ticket, serve(&model, &read, i64::MAX))),
            }
        }
        rounds.push(in_flight.iter().map(|(_, page)| page.size_bytes().min(3 * PAGE_BYTES)).sum());
        for (ticket, page) in in_flight {
            if page.size_bytes() > 3 * PAGE_BYTES { walk.too_large(ticket) } else { drop(walk.page(ticket, page)) }
        }
    }
    // Allow one oversized round, because the walk cannot predict the first large values.
    let oversized_rounds = rounds.iter().filter(|&&bytes| bytes > LANES * PAGE_BYTES * 5 / 4).count();
    assert!(oversized_rounds <= 1, "bytes under way: {rounds:?}");
}

/// The ranges imitate volumes and CRDs. One page after the other, the CRDs would take 100 round trips.
#[test]
fn ordered_range_of_large_values_is_read_concurrently_with_its_own_page_size() {
    let value = Bytes::from(vec![0; 100_000]);
    let mut model = values(2_000, 200, 'a');
    model.extend((0..1_000).map(|number| (format!("/r/b/widgets.group-{number}.io").into(), value.clone())));
    let options =
        WalkOptions { lanes: 9, ordered_ranges: 2, page_bytes_max: 1 << 20, ..WalkOptions::new(Side::Primary) };
    let mut walk = Walk::new(&[KeyRange::prefix(b"/r/a/"), KeyRange::prefix(b"/r/b/")], options);
    let mut rounds = 0;
    let mut refused = 0;
    while !walk.finished() {
        let mut in_flight = Vec::new();
        while let Some((ticket, read)) = walk.next_read() {
            match ticket.side {
                Side::Standby => drop(walk.page(ticket, serve(&Model::new(), &read, 1))),
                Side::Primary => in_flight.push((ticket, serve(&model, &read, i64::MAX))),
            }
        }
        rounds += 1;
        for (ticket, page) in in_flight {
            if page.size_bytes() > 3 << 20 {
                refused += page.size_bytes();
                walk.too_large(ticket);
            } else {
                walk.page(ticket, page);
            }
        }
    }
    assert!(rounds < 50 && refused < 11_000_000, "{rounds} rounds, {refused} bytes refused");
}

/// The cost of copying these keys if all reads in flight complete together: keys that etcd counts, probes, pages and
/// round trips.
fn costs(keys: &[Bytes]) -> [usize; 4] {
    let mut walk = copy_walk(PageBudget::FULL);
    let [mut counted, mut probes, mut pages, mut rounds, mut seen] = [0; 5];
    while !walk.finished() {
        let mut in_flight = Vec::new();
        while let Some((ticket, read)) = walk.next_read() {
            match ticket.side {
                Side::Standby => {
                    seen += walk.page(ticket, serve(&Model::new(), &read, 1)).map_or(0, |chunk| chunk.lead.len())
                }
                Side::Primary => in_flight.push((ticket, read)),
            }
        }
        rounds += 1;
        for (ticket, read) in in_flight {
            let [from, to] = [&read.range.start, &read.range.end].map(|end| keys.partition_point(|key| key < end));
            let model =
                keys[from..to].iter().take(read.limit as usize + 1).map(|key| (key.clone(), Bytes::new())).collect();
            counted += to - from;
            *(if read.keys_only { &mut probes } else { &mut pages }) += 1;
            walk.page(ticket, Page { count: (to - from) as i64, ..serve(&model, &read, i64::MAX) });
        }
    }
    assert_eq!(seen, keys.len());
    [counted, probes, pages, rounds]
}

/// Without splitting, these keys take 200 sequential pages, and etcd counts each key a hundred times.
#[test]
fn large_range_is_read_concurrently_at_bounded_cost_for_any_key_layout() {
    const KEYS: usize = 400_000;
    fn word(number: usize) -> String {
        format!("{:016x}", (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15))[..8 + number % 8].to_owned()
    }
    let layouts: [fn(usize) -> String; 8] = [
        |number| format!("/r/secrets/apps/secret{number:06}"),
        |number| format!("/r/maps/apps/item-{number}"),
        |number| format!("/r/maps/apps/{}", word(number)),
        |number| format!("/r/maps/team-{:03}/item-{number:07}", number % 80),
        |number| format!("/r/maps/{}/item-{number}", word(number % 80)),
        |number| format!("/r/{}/{}/{}", word(number % 20), word(number / 20 % 50), word(number)),
        // Half of all keys in one namespace, a quarter in the next.
        |number| format!("/r/secrets/{}/sh.helm.release.v1.{}", word(number.trailing_zeros() as usize), word(number)),
        |number| format!("/r/{}", char::from_u32(0x1_0000 + number as u32).expect("a character")),
    ];
    for layout in layouts {
        let mut keys: Vec<Bytes> = (0..KEYS).map(|number| layout(number).into()).collect();
        keys.sort();
        let [counted, probes, pages, rounds] = costs(&keys);
        let cost = format!("{}: {counted} counted, {probes} probes, {pages} pages, {rounds} rounds", layout(1));
        assert!(counted < 8 * KEYS && probes < KEYS / 200 && pages < 400 && rounds < 150, "{cost}");
    }
}
