//! A seeded simulation of a feed. Objects are created, changed and deleted between any two actions of a fill, the watch
//! lags and splits revisions, and the feed restarts. `SIM_SEED` repeats one seed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;

use bytes::Bytes;
use common_etcd_core::kv::{Event, KeyValue, Revision};
use common_etcd_core::pager::ReadId;
use common_etcd_core::request::{Page, ReadRange};
use etcd_sync_catalog_core::fill::{Layout, Sequencer, Step, row_key};
use etcd_sync_core::link::state::StateKeys;

/// The directories of the keys. The last three hold no objects.
const DIRECTORIES: [&str; 10] = [
    "/etcd-sync/default/waiting//registry/persistentvolumes/",
    "/registry/a.example.com/widgets/n/",
    "/registry/apiextensions.k8s.io/customresourcedefinitions/",
    "/registry/configmaps/n/",
    "/registry/pods/n/",
    "/registry/services/specs/n/",
    "/registry/storageclasses/",
    "/etcd-sync/default/saved/",
    "/other/",
    "/registry/ranges/",
];

const ACTIONS: usize = 500;

type Rows = BTreeMap<String, Revision>;

/// Counts how often the simulation exercised each scenario.
#[derive(Debug, Default)]
struct Coverage {
    fills: u64,
    interrupted_fills: u64,
    swept_rows: u64,
    early_sweeps: u64,
    deletions_in_a_page_in_flight: u64,
    split_revisions: u64,
}

impl AddAssign for Coverage {
    fn add_assign(&mut self, other: Coverage) {
        self.fills += other.fills;
        self.interrupted_fills += other.interrupted_fills;
        self.swept_rows += other.swept_rows;
        self.early_sweeps += other.early_sweeps;
        self.deletions_in_a_page_in_flight += other.deletions_in_a_page_in_flight;
        self.split_revisions += other.split_revisions;
    }
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }
}

struct World {
    random: Random,
    layout: Layout,
    names_per_directory: usize,
    // etcd
    keys: BTreeMap<Bytes, KeyValue>,
    log: Vec<Event>,
    head: Revision,
    // The network
    delivered: usize,
    requests: Vec<(ReadId, ReadRange)>,
    responses: Vec<(ReadId, Page)>,
    // The feed and its database
    sequencer: Sequencer,
    rows: Rows,
    written: BTreeSet<String>,
    position: Revision,
    is_complete: bool,
    /// The objects at `position`, and the number of log entries that they include.
    expected: (Rows, usize),
    coverage: Coverage,
}

impl World {
    fn new(seed: u64) -> World {
        let (mut random, layout) = (Random(seed), Layout::new(["/registry/"], &StateKeys::new("default")));
        World {
            // Only long ranges make the pager read parts out of order.
            names_per_directory: if seed.is_multiple_of(20) { 400 } else { 1 + random.below(12) },
            random,
            sequencer: Sequencer::new(layout.clone(), 1),
            layout,
            keys: BTreeMap::new(),
            log: Vec::new(),
            head: 1,
            delivered: 0,
            requests: Vec::new(),
            responses: Vec::new(),
            // A row from an earlier prefix.
            rows: [("/kubernetes/pods/n/old".to_owned(), 1)].into(),
            written: BTreeSet::new(),
            position: 1,
            is_complete: false,
            expected: Default::default(),
            coverage: Coverage::default(),
        }
    }

    fn run(mut self) -> Coverage {
        (0..4 * self.names_per_directory).for_each(|_| self.write());
        self.restart(true);
        for _ in 0..ACTIONS {
            match self.random.below(100) {
                0 => self.restart(false),
                1 => self.restart(true),
                2 if !self.requests.is_empty() => self.sequencer.on_too_large(self.requests.remove(0).0),
                3 if !self.responses.is_empty() => self.sequencer.on_timeout(self.responses.remove(0).0),
                4..30 => self.write(),
                30..55 => self.deliver(),
                55..80 => self.read(),
                _ => self.step(),
            }
        }
        for _ in 0..100_000 {
            if self.is_complete && self.position == self.head {
                return self.coverage;
            }
            self.deliver();
            self.read();
            self.step();
        }
        panic!("the feed does not catch up");
    }

    /// Commits one revision with up to four changes.
    fn write(&mut self) {
        self.head += 1;
        let keys: BTreeSet<Bytes> = (0..=self.random.below(4)).map(|_| self.random_key()).collect();
        for key in keys {
            let (revision, value) = (self.head, Bytes::from(vec![0; 1 + self.random.below(200)]));
            if self.random.below(2) == 0 && self.keys.remove(&key).is_some() {
                let is_read = self.responses.iter().flat_map(|(_, page)| &page.kvs).any(|kv| kv.key == key);
                self.coverage.deletions_in_a_page_in_flight += u64::from(is_read);
                self.log.push(Event::Delete { key, revision });
            } else {
                let kv = KeyValue { key, value, create_revision: revision, mod_revision: revision, lease: 0 };
                self.keys.insert(kv.key.clone(), kv.clone());
                self.log.push(Event::Put(kv));
            }
        }
    }

    fn random_key(&mut self) -> Bytes {
        let directory = DIRECTORIES[self.random.below(DIRECTORIES.len())];
        // These names sort differently in the database.
        let start: &[u8] = [&b"a"[..], b"b", b"#", b"\0", b"\xff"][self.random.below(5)];
        [directory.as_bytes(), start, (self.random.below(self.names_per_directory) / 3).to_string().as_bytes()]
            .concat()
            .into()
    }

    /// Starts a new session. After a compaction, the changes since the position are lost.
    fn restart(&mut self, is_compacted: bool) {
        self.coverage.interrupted_fills += u64::from(!self.is_complete);
        if is_compacted {
            self.move_to(self.head);
            self.is_complete = false;
        }
        (self.requests, self.responses, self.delivered) = (Vec::new(), Vec::new(), self.expected.1);
        self.written.clear();
        self.sequencer = if self.is_complete {
            Sequencer::new(self.layout.clone(), self.position)
        } else {
            Sequencer::with_fill(self.layout.clone(), self.position, 500 + self.random.below(3_000))
        };
    }

    /// Delivers one watch message to the sequencer.
    fn deliver(&mut self) {
        if !self.sequencer.wants_events() {
            return;
        }
        let end = self.log.len().min(self.delivered + 1 + self.random.below(8));
        let events = self.log[self.delivered..end].to_vec();
        let Some(last) = events.last() else { return self.sequencer.on_progress(self.head) };
        let is_complete = self.log.get(end).is_none_or(|next| next.revision() > last.revision());
        self.coverage.split_revisions += u64::from(!is_complete);
        self.delivered = end;
        self.sequencer.on_events(events, is_complete).unwrap();
    }

    /// Sends the requests that are due. Then executes any request, or delivers any response.
    fn read(&mut self) {
        self.requests.extend(std::iter::from_fn(|| self.sequencer.next_read()));
        let index = self.random.below((self.responses.len() + self.requests.len()).max(1));
        if index < self.responses.len() {
            let (id, page) = self.responses.remove(index);
            self.sequencer.on_page(id, page, 1).unwrap();
        } else if !self.requests.is_empty() {
            let (id, ReadRange { range, limit, revision, .. }) = self.requests.remove(index - self.responses.len());
            assert_eq!(revision, 0, "a compaction must not stop a fill");
            let all = self.keys.range(range.start.clone()..).take_while(|(key, _)| range.contains(key));
            let count = all.clone().count() as i64;
            let kvs = all.take(limit as usize).map(|(_, kv)| kv.clone()).collect();
            self.responses.push((id, Page { kvs, more: count > limit, count, revision: self.head }));
        }
    }

    /// Performs one step as the store does, and checks the rows.
    fn step(&mut self) {
        match self.sequencer.next_step() {
            None => return,
            Some(Step::Changes { events, revision }) => {
                events.iter().for_each(|event| self.apply(event));
                self.move_to(revision);
            }
            Some(Step::Page(kvs)) => kvs.into_iter().for_each(|kv| self.apply(&Event::Put(kv))),
            Some(Step::Sweep { from, until }) => {
                let is_in = |key: &String| *key >= from && until.as_ref().is_none_or(|until| key < until);
                let before = self.rows.len();
                self.rows.retain(|key, _| !is_in(key) || self.written.contains(key));
                self.coverage.swept_rows += (before - self.rows.len()) as u64;
                self.coverage.early_sweeps += u64::from(self.sequencer.progress().is_some());
                let within = |rows: &Rows| rows.clone().into_iter().filter(|(key, _)| is_in(key)).collect::<Rows>();
                assert_eq!(within(&self.rows), within(&self.expected.0), "a swept range is not exact");
            }
            Some(Step::Filled) => {
                self.is_complete = true;
                self.coverage.fills += 1;
            }
        }
        assert!(!self.is_complete || self.rows == self.expected.0, "the rows differ at {}", self.position);
        for key in &self.written {
            assert_eq!(self.rows.get(key), self.expected.0.get(key), "{key} at {}", self.position);
        }
    }

    fn apply(&mut self, event: &Event) {
        if self.layout.parse_key(event.key()).is_some() {
            let key = row_key(event.key()).into_owned();
            self.written.insert(key.clone());
            if self.rows.get(&key).is_none_or(|stored| *stored < event.revision()) {
                change(&mut self.rows, key, event);
            }
        }
    }

    fn move_to(&mut self, revision: Revision) {
        assert!(revision >= self.position);
        self.position = revision;
        let (rows, next) = &mut self.expected;
        while let Some(event) = self.log.get(*next).filter(|event| event.revision() <= revision) {
            if DIRECTORIES[..7].iter().any(|directory| event.key().starts_with(directory.as_bytes())) {
                change(rows, row_key(event.key()).into_owned(), event);
            }
            *next += 1;
        }
    }
}

fn change(rows: &mut Rows, key: String, event: &Event) {
    match event {
        Event::Put(kv) => rows.insert(key, kv.mod_revision),
        Event::Delete { .. } => rows.remove(&key),
    };
}

#[test]
fn rows_match_etcd_when_objects_change_during_fill() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a seed is a number"));
    if let Some(seed) = number("SIM_SEED") {
        return println!("{:?}", World::new(seed).run());
    }
    let is_soak = std::env::var_os("ETCD_SYNC_SOAK").is_some();
    let (first, count) = if is_soak { (number("ETCD_SYNC_SEED").unwrap_or(0), 20_000) } else { (0, 200) };
    let mut total = Coverage::default();
    for seed in first..first + count {
        let result = std::panic::catch_unwind(|| World::new(seed).run());
        total += result.unwrap_or_else(|_| panic!("repeat the failure with SIM_SEED={seed}"));
    }
    let Coverage { fills, interrupted_fills, swept_rows, early_sweeps, deletions_in_a_page_in_flight, split_revisions } =
        total;
    let counts = [fills, interrupted_fills, swept_rows, early_sweeps, deletions_in_a_page_in_flight, split_revisions];
    assert!(counts.iter().all(|count| *count >= 50), "{total:?}");
}

#[test]
fn sequencer_rejects_events_and_pages_older_than_its_position() {
    let mut sequencer = Sequencer::with_fill(World::new(1).layout, 10, 1_000);
    let deletion = |key: &'static str| vec![Event::Delete { key: key.into(), revision: 10 }];
    assert!(sequencer.on_events(deletion("/other/key"), true).is_ok());
    assert!(sequencer.on_events(deletion("/registry/pods/n/a"), true).is_err());
    let (id, _) = sequencer.next_read().unwrap();
    assert!(sequencer.on_page(id, Page { kvs: Vec::new(), more: false, count: 0, revision: 9 }, 1).is_err());
}

#[test]
fn distant_fill_needs_fewer_round_trips_than_pages() {
    let mut sequencer = Sequencer::with_fill(World::new(1).layout, 1, 1 << 20);
    let value = Bytes::from(vec![0; 6_000]);
    let pod = |number: usize| {
        let key = format!("/registry/pods/team-{}/web-{number}", number % 500).into();
        KeyValue { key, value: value.clone(), create_revision: 1, mod_revision: 1, lease: 0 }
    };
    let mut pods = Vec::from_iter((0..40_000).map(pod));
    pods.sort_by(|a, b| a.key.cmp(&b.key));
    let mut round_trips = 0;
    let mut pages = 0;
    while sequencer.progress().is_some() {
        round_trips += 1;
        assert!(round_trips < 1_000, "the fill does not end");
        for (id, ReadRange { range, limit, .. }) in Vec::from_iter(std::iter::from_fn(|| sequencer.next_read())) {
            let rest = &pods[pods.partition_point(|kv| kv.key < range.start)..];
            let count = rest.partition_point(|kv| range.contains(&kv.key)) as i64;
            let kvs = rest[..count.min(limit) as usize].to_vec();
            sequencer.on_page(id, Page { kvs, more: count > limit, count, revision: 1 }, 100).unwrap();
        }
        pages += std::iter::from_fn(|| sequencer.next_step()).filter(|step| matches!(step, Step::Page(_))).count();
    }
    assert!(round_trips < pages, "{round_trips} round trips for {pages} pages");
}
