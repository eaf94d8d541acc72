use std::collections::BTreeSet;

use common_text::UnixMs;
use proptest::prelude::*;

use super::*;
use crate::etcd::request::{Compare, Op};
use crate::link::state::StateKeys;
use crate::revision::StandbyRevision;
use crate::scope::{Scope, ScopeConfig};

const START_MS: u64 = 1_800_000_000_000;

fn key(number: usize) -> Bytes {
    format!("/registry/leases/shop/operator-{number}").into()
}

/// A standby's etcd, and the process that keeps its holds.
struct World {
    scope: Scope,
    keys: StateKeys,
    store: BTreeMap<Bytes, KeyValue>,
    revision: Revision,
    planner: Planner,
    primary: BTreeSet<Bytes>,
    is_streaming: bool,
    now_ms: u64,
}

impl World {
    fn new(primary: impl IntoIterator<Item = usize>) -> World {
        World {
            scope: Scope::new(&ScopeConfig::default()).unwrap(),
            keys: StateKeys::new("default"),
            store: BTreeMap::new(),
            revision: 1,
            planner: Planner::default(),
            primary: primary.into_iter().map(key).collect(),
            is_streaming: true,
            now_ms: START_MS,
        }
    }

    fn put(&mut self, key: Bytes, value: Bytes) {
        self.revision += 1;
        let stored = KeyValue { key: key.clone(), value, create_revision: 1, mod_revision: self.revision, lease: 0 };
        self.store.insert(key, stored);
    }

    /// Lets a controller on the standby take or renew a Lease.
    fn lead(&mut self, number: usize, seconds: u64) {
        let renewed = Some(self.now_ms / 1_000);
        let lease = Lease { holder: "pod".to_owned(), duration_seconds: Some(seconds), renewed, ..Lease::default() };
        self.put(key(number), lease.encode().into());
    }

    fn slots(&self) -> Slots {
        let mut slots: Slots = self.primary.iter().map(|key| (key.clone(), Slot::default())).collect();
        for (entry, stored) in &self.store {
            if let Some(key) = entry.strip_prefix(&self.keys.holds_prefix[..]) {
                slots.entry(Bytes::copy_from_slice(key)).or_default().set_record(stored);
            }
        }
        for (key, slot) in &mut slots {
            self.store.get(key).into_iter().for_each(|stored| slot.set_lease(&Keyring::none(), stored));
        }
        slots
    }

    fn plan(&mut self) -> (Vec<Change>, Selection) {
        let slots = self.slots();
        let source =
            Source { leases: &self.primary, is_streaming: self.is_streaming, without_namespace: &BTreeSet::new() };
        let selection = select(&self.scope, &slots, Some(source), UnixMs(self.now_ms));
        let renewal = Renewal { keyring: &Keyring::none(), sample: None, now_ms: UnixMs(self.now_ms) };
        (self.planner.reconcile(&self.keys, &slots, &selection, renewal, self.now_ms).unwrap(), selection)
    }

    fn apply(&mut self, changes: Vec<Change>) {
        for Change { compares, ops, .. } in changes {
            let is_true = |compare: &Compare| match compare {
                Compare::ModRevision { key, revision } => {
                    self.store.get(key).map_or(0, |stored| stored.mod_revision) == *revision
                }
                other => panic!("{other:?}"),
            };
            if !compares.iter().all(is_true) {
                continue;
            }
            for op in ops {
                match op {
                    Op::Put { key, value, .. } => self.put(key, value),
                    other => drop(self.store.remove(other.key())),
                }
            }
        }
    }

    fn reconcile(&mut self) -> Selection {
        let (changes, selection) = self.plan();
        self.apply(changes);
        selection
    }

    fn is_held(&self, number: usize) -> bool {
        self.store.get(&key(number)).is_some_and(|stored| is_hold(&Keyring::none(), stored))
    }

    /// Whether the store says that the controller does not act.
    fn is_settled(&self, number: usize) -> bool {
        let record = self.slots().get(&key(number)).and_then(|slot| slot.record);
        self.is_held(number) && record.is_some_and(|record| record.step_down_seconds.is_none())
    }
}

#[derive(Clone, Debug)]
enum Event {
    Lead(usize, u64),
    Delete(usize),
    Wait(u64),
    Plan,
    Commit,
    Restart,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        2 => (0..2usize, 1..20u64).prop_map(|(number, seconds)| Event::Lead(number, seconds)),
        1 => (0..2usize).prop_map(Event::Delete),
        2 => (1..12_000u64).prop_map(Event::Wait),
        4 => Just(Event::Plan),
        4 => Just(Event::Commit),
        1 => Just(Event::Restart),
    ]
}

proptest! {
    /// Controllers take Leases between a read and its commit, and the process restarts at any point.
    #[test]
    fn a_hold_is_settled_only_after_its_leader_has_stepped_down(events in prop::collection::vec(event(), 0..60)) {
        let mut world = World::new(0..2);
        let mut durations = [None; 2];
        let mut acts_until_ms = [0; 2];
        let mut planned = Vec::new();
        for event in events {
            match event {
                Event::Lead(number, seconds) if !world.is_held(number) => {
                    let seconds = *durations[number].get_or_insert(seconds);
                    world.lead(number, seconds);
                    acts_until_ms[number] = world.now_ms + seconds * 1_000;
                }
                Event::Delete(number) if world.is_held(number) => drop(world.store.remove(&key(number))),
                Event::Lead(..) | Event::Delete(_) => {}
                Event::Wait(ms) => world.now_ms += ms,
                Event::Plan => planned = world.plan().0,
                Event::Commit => world.apply(std::mem::take(&mut planned)),
                Event::Restart => {
                    world.planner = Planner::default();
                    planned.clear();
                }
            }
            for (number, until_ms) in acts_until_ms.into_iter().enumerate() {
                prop_assert!(!world.is_settled(number) || world.now_ms >= until_ms, "controller {number} still acts");
            }
        }
        for _ in 0..3 {
            world.reconcile();
            world.now_ms += 20_000;
        }
        prop_assert!(world.is_settled(0) && world.is_settled(1));
    }
}

#[test]
fn abandoned_lease_needs_no_wait_and_a_lock_needs_the_default_one() {
    let mut world = World::new(0..2);
    world.lead(0, 15);
    world.now_ms += 3_600_000;
    world.lead(1, DURATION_SECONDS);
    world.reconcile();
    assert!(world.is_settled(0));
    assert_eq!(world.slots()[&key(1)].record.unwrap().step_down_seconds, Some(15));
}

#[test]
fn hold_outlives_the_lease_and_expires_only_while_streaming() {
    let mut world = World::new([0]);
    world.reconcile();
    world.primary.clear();
    world.reconcile();
    world.now_ms += RETENTION_MS - 1;
    world.reconcile();
    world.now_ms += 1;
    world.is_streaming = false;
    world.reconcile();
    assert!(world.is_held(0));
    world.is_streaming = true;
    world.reconcile();
    assert!(world.store.is_empty());
}

#[test]
fn new_leases_displace_only_holds_whose_lease_is_gone() {
    let mut world = World::new(0..HOLDS_MAX);
    world.reconcile();
    for gone in [7, 3] {
        world.primary.remove(&key(gone));
        world.reconcile();
        world.now_ms += 1;
    }
    world.primary.insert(key(HOLDS_MAX));
    assert_eq!(world.reconcile().beyond_limit, 0);
    assert!(world.is_held(HOLDS_MAX) && world.is_held(3) && !world.is_held(7));
    world.primary.extend([key(HOLDS_MAX + 1), key(HOLDS_MAX + 2)]);
    assert_eq!(world.reconcile().beyond_limit, 1);
    assert_eq!(world.store.len(), 2 * HOLDS_MAX);
}

#[test]
fn release_keeps_a_lease_that_a_controller_has_taken() {
    let mut world = World::new(0..4);
    world.reconcile();
    world.put(key(2), "k8s:enc:aescbc:v1:unknown:before".into());
    let promoted_at = world.revision + 1;
    world.lead(1, 15);
    world.put(key(3), "k8s:enc:aescbc:v1:unknown:after".into());
    let slots = world.slots();
    let changes = slots
        .iter()
        .filter_map(|(key, slot)| release(&world.keys, key, slot, Some(StandbyRevision(promoted_at))))
        .collect();
    world.apply(changes);
    assert_eq!(world.store.into_keys().collect::<Vec<_>>(), [key(1), key(3)]);
}
