//! Walks of models: every key once, whatever the pages, lanes and interruptions.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;

type Model = BTreeMap<Bytes, Bytes>;

fn serve(model: &Model, read: &ReadRange, page_limit: i64) -> Page {
    let inside: Vec<_> = model.iter().filter(|(key, _)| read.range.contains(key)).collect();
    let limit = read.limit.min(page_limit) as usize;
    let kvs = inside.iter().take(limit).map(|(key, value)| KeyValue {
        key: (*key).clone(),
        value: if read.keys_only { Bytes::new() } else { (*value).clone() },
        create_revision: 1,
        mod_revision: 1,
        lease: 0,
    });
    Page { kvs: kvs.collect(), more: inside.len() > limit, count: inside.len() as i64, revision: 1 }
}

fn model(keys: &[u16]) -> Model {
    keys.iter().map(|key| (Bytes::from(format!("/r/{key:05}")), Bytes::from(key.to_string()))).collect()
}

proptest! {
    /// Whatever the keys, page limits and a rebase in the middle, every key of both sides comes out exactly once,
    /// with one lane in order.
    #[test]
    fn a_walk_sees_every_key_once(
        lead in prop::collection::vec(0u16..300, 0..120),
        follow in prop::collection::vec(0u16..300, 0..120),
        lead_limit in 1i64..40,
        follow_limit in 1i64..40,
        rebase_after in 0usize..40,
        prefetch: bool,
        part_keys_max in 1u64..100,
        lanes in 1usize..7,
        alone in 0usize..4,
    ) {
        let (lead, follow) = (model(&lead), model(&follow));
        let ranges = [KeyRange::prefix(b"/r/000"), KeyRange::prefix(b"/r/001"), KeyRange::prefix(b"/r/002")];
        let options = WalkOptions { prefetch, lanes, alone, part_keys_max, ..WalkOptions::new(Side::Primary) };
        let mut walk = Walk::new(&ranges, options);
        let (mut seen_lead, mut seen_follow, mut steps) = (Vec::new(), Vec::new(), 0);
        let mut requested = VecDeque::new();
        loop {
            while let Some((ask, read)) = walk.next_read() {
                // What is walked alone is given out before anything behind it is read.
                if ask.side == Side::Primary && !read.keys_only {
                    let at = ranges.iter().position(|range| range.contains(&read.range.start)).unwrap_or(0);
                    for before in ["/r/000~", "/r/001~"].into_iter().take(at.min(alone)) {
                        prop_assert!(!walk.is_pending(before.as_bytes()), "{before} is pending at {read:?}");
                    }
                }
                requested.push_back((ask, read));
            }
            // A page counts in percent of a full one, and at least as half.
            let load = |read: &ReadRange| (100 * serve(&lead, read, i64::MAX).kvs.len() / read.limit as usize).max(50);
            let pages = requested.iter().filter(|(ask, read)| ask.side == Side::Primary && !read.keys_only);
            let under_way: usize = pages.map(|(_, read)| load(read)).sum();
            prop_assert!(under_way <= 100 * lanes, "{under_way}% in {lanes} lanes");
            prop_assert!(under_way + 50 * walk.lead_pages.len() <= 100 * (lanes + 1));
            // Answers come in any order.
            let Some((ask, read)) = requested.remove(steps * 7 % requested.len().max(1)) else { break };
            steps += 1;
            if steps == rebase_after {
                requested.clear();
                walk.rebase(0, 0);
                continue;
            }
            let page = match ask.side {
                Side::Primary => serve(&lead, &read, lead_limit),
                Side::Standby => serve(&follow, &read, follow_limit),
            };
            let Some(chunk) = walk.page(ask, page) else { continue };
            // The last chunk of a range that is walked alone ends it.
            if let Some(ended) = ranges.iter().take(alone).find(|range| range.end == chunk.range.end) {
                prop_assert!(lead.keys().all(|key| !ended.contains(key) || !walk.is_pending(key)));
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
        prop_assert!(walk.finished());
        if lanes == 1 {
            prop_assert!(seen_lead.is_sorted() && seen_follow.is_sorted());
        }
        seen_lead.sort();
        seen_follow.sort();
        prop_assert_eq!(seen_lead, lead.into_keys().collect::<Vec<_>>());
        prop_assert_eq!(seen_follow, follow.into_keys().collect::<Vec<_>>());
    }
}

/// What the answers of a link that carries so much take, all its requests together: a simulated clock.
struct SlowLink {
    bytes_per_second: u64,
    /// Longest answer.
    patience_ms: u64,
}

/// Walks a model over a slow link. Gives the keys seen, and how often no answer came in time.
fn walk_over(link: &SlowLink, walk: &mut Walk, model: &Model) -> (usize, usize) {
    let (empty, mut seen, mut late) = (Model::new(), 0, 0);
    while !walk.finished() {
        let mut under_way = Vec::new();
        while let Some((ask, read)) = walk.next_read() {
            if ask.side == Side::Standby {
                seen += walk.page(ask, serve(&empty, &read, i64::MAX)).map_or(0, |chunk| chunk.lead.len());
            } else {
                under_way.push((ask, serve(model, &read, i64::MAX)));
            }
        }
        let bytes = |page: &Page| page.kvs.iter().map(|kv| (kv.key.len() + kv.value.len() + 32) as u64).sum::<u64>();
        // They share the link, so all come about when the last one does.
        let took_ms = under_way.iter().map(|(_, page)| bytes(page)).sum::<u64>() * 1_000 / link.bytes_per_second;
        for (ask, page) in under_way {
            if took_ms > link.patience_ms {
                late += 1;
                walk.timed_out(ask);
            } else {
                drop(walk.page(ask.took(took_ms), page));
            }
        }
        assert!(late < 100, "it does not end");
    }
    (seen, late)
}

fn values(count: usize, bytes: usize, letter: char) -> Model {
    (0..count).map(|number| (format!("/r/{letter}/{number:05}").into(), vec![b'v'; bytes].into())).collect()
}

fn copy_walk(begin: PageBudget) -> Walk {
    let options = WalkOptions { prefetch: true, lanes: 3, begin, ..WalkOptions::new(Side::Primary) };
    Walk::new(&[KeyRange::prefix(b"/r/")], options)
}

/// A page that did not come in time is read again with fewer keys, and what was learned stays for the next walk.
#[test]
fn pages_shrink_until_a_slow_link_carries_them() {
    let mut model = values(5_000, 200, 'a');
    model.extend(values(600, 20_000, 'b'));
    let link = SlowLink { bytes_per_second: 125_000, patience_ms: 10_000 };
    let mut walk = copy_walk(PageBudget::FULL);
    let (seen, late) = walk_over(&link, &mut walk, &model);
    assert_eq!(seen, model.len());
    assert!((1..20).contains(&late), "{late} pages did not come in time");
    assert!(walk.budget().bytes <= 125_000 * 3, "{:?}", walk.budget());

    let small = values(5_000, 200, 'a');
    let mut next = copy_walk(walk.budget());
    assert_eq!(walk_over(&link, &mut next, &small), (small.len(), 0));
}

/// What a slow hour has taught does not stay for good.
#[test]
fn pages_and_lanes_grow_again_on_a_fast_link() {
    let link = SlowLink { bytes_per_second: 100_000_000, patience_ms: 10_000 };
    let mut walk = copy_walk(PageBudget { bytes: 64 * 1024, lanes: 1 });
    let model = values(60_000, 1_000, 'a');
    assert_eq!(walk_over(&link, &mut walk, &model), (model.len(), 0));
    assert_eq!(walk.budget(), PageBudget { lanes: 3, ..PageBudget::FULL });
}

/// As Helm's releases lie among the other Secrets of each namespace. etcd builds a page also when it is not received.
#[test]
fn few_pages_are_too_large_where_large_values_lie_among_small_ones() {
    let value = Bytes::from(vec![0; 60_000]);
    let secret = |number: usize| {
        (format!("/r/secrets/{number:05}").into(), value.slice(..if number % 500 < 380 { 500 } else { value.len() }))
    };
    let (model, mut walk): (Model, _) = ((0..15_000).map(secret).collect(), copy_walk(PageBudget::FULL));
    let (mut received, mut refused) = (0, 0);
    while let Some((ask, read)) = walk.next_read() {
        let page = serve(&model, &read, i64::MAX);
        if page.size_bytes() > 3 << 20 {
            refused += page.size_bytes();
            walk.too_large(ask);
        } else {
            received += page.size_bytes();
            walk.page(ask, page);
        }
    }
    assert!(walk.finished() && refused < received / 3, "{refused} bytes refused, {received} received");
}

#[test]
fn fewer_pages_are_under_way_once_some_were_much_larger_than_others() {
    const LANES: usize = 12;
    const PAGE_BYTES: usize = 1 << 20;
    let value = Bytes::from(vec![0; 500_000]);
    let secret = |number: usize| {
        let key = format!("/r/secrets/n{:02}/{number:05}", number / 304);
        (key.into(), value.slice(..if number % 304 < 300 { 2_000 } else { value.len() }))
    };
    let model: Model = (0..30_400).map(secret).collect();
    let options = WalkOptions { lanes: LANES, page_bytes_max: PAGE_BYTES, ..WalkOptions::new(Side::Primary) };
    let (mut walk, mut rounds) = (Walk::new(&[KeyRange::prefix(b"/r/")], options), Vec::<usize>::new());
    while !walk.finished() {
        let mut under_way = Vec::new();
        while let Some((ask, read)) = walk.next_read() {
            match ask.side {
                Side::Standby => drop(walk.page(ask, serve(&Model::new(), &read, 1))),
                Side::Primary => under_way.push((ask, serve(&model, &read, i64::MAX))),
            }
        }
        rounds.push(under_way.iter().map(|(_, page)| page.size_bytes().min(3 * PAGE_BYTES)).sum());
        for (ask, page) in under_way {
            if page.size_bytes() > 3 * PAGE_BYTES { walk.too_large(ask) } else { drop(walk.page(ask, page)) }
        }
    }
    // Nothing tells of the first ones.
    let surprises = rounds.iter().filter(|&&bytes| bytes > LANES * PAGE_BYTES * 5 / 4).count();
    assert!(surprises <= 1, "bytes under way: {rounds:?}");
}

/// What it costs to copy these keys, with all reads that are under way answered together: keys that etcd counts, probes, pages, round trips.
fn costs(keys: &[Bytes]) -> [usize; 4] {
    let (mut walk, [mut counted, mut probes, mut pages, mut rounds, mut seen]) = (copy_walk(PageBudget::FULL), [0; 5]);
    while !walk.finished() {
        let mut under_way = Vec::new();
        while let Some((ask, read)) = walk.next_read() {
            match ask.side {
                Side::Standby => {
                    seen += walk.page(ask, serve(&Model::new(), &read, 1)).map_or(0, |chunk| chunk.lead.len())
                }
                Side::Primary => under_way.push((ask, read)),
            }
        }
        rounds += 1;
        for (ask, read) in under_way {
            let [from, to] = [&read.range.start, &read.range.end].map(|end| keys.partition_point(|key| key < end));
            let model =
                keys[from..to].iter().take(read.limit as usize + 1).map(|key| (key.clone(), Bytes::new())).collect();
            counted += to - from;
            *(if read.keys_only { &mut probes } else { &mut pages }) += 1;
            walk.page(ask, Page { count: (to - from) as i64, ..serve(&model, &read, i64::MAX) });
        }
    }
    assert_eq!(seen, keys.len());
    [counted, probes, pages, rounds]
}

/// Read as one range, these are 200 pages in 200 round trips, and etcd counts each key a hundred times.
#[test]
fn a_long_range_is_read_in_lanes_and_counted_a_few_times_whatever_its_layout() {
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
