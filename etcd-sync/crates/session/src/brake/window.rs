//! Counts the deletions of the last minute. Each key counts once, and recreated keys do not count.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};

use bytes::Bytes;
use etcd_sync_core::link::approval::Losses;
use etcd_sync_core::object::object_key::resource_of;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{crd_name, namespace_key};

use crate::refusal::SessionRefusal;

pub const WINDOW_MS: u64 = 60_000;

/// Maximum number of keys in the window. The oldest are evicted first.
const ENTRIES_MAX: usize = 200_000;

/// Maximum number of tracked deletion marks. Further objects count twice: for the mark and for the deletion.
const MARKED_MAX: usize = 100_000;

/// Maximum number of tracked Namespaces and CRDs in deletion. The objects of further ones also count individually.
const TERMINATING_MAX: usize = 10_000;

/// The brake's state, which is passed from one session to the next.
#[derive(Clone, Debug, Default)]
pub struct BrakeState {
    pub window: Window,
    /// The reason why the brake engaged. Stays set until an approval.
    pub stopped: Option<SessionRefusal>,
    /// Resource directories seen on the standby so far.
    pub resources: BTreeSet<Bytes>,
    /// Whether `resources` is complete.
    pub resources_known: bool,
    /// Objects whose mark was counted: their deletion is not counted again.
    marked: HashSet<Bytes>,
    /// Keys of the Namespaces, and object directories of the CRDs, whose contents were counted as a whole.
    terminating: HashSet<Bytes>,
}

impl BrakeState {
    /// Resets the count after an approval. The contents of counted Namespaces and CRDs stay exempt.
    pub fn after_approval(self) -> Self {
        BrakeState { window: Window::default(), stopped: None, ..self }
    }

    /// Records a deletion mark. Returns whether it is new.
    pub fn mark(&mut self, key: &Bytes) -> bool {
        let is_new = !self.marked.contains(key);
        if is_new && self.marked.len() < MARKED_MAX {
            self.marked.insert(copy_key(key));
        }
        is_new
    }

    /// Forgets the mark of a deleted or recreated object. Returns whether it was counted.
    pub fn unmark(&mut self, key: &[u8]) -> bool {
        self.marked.remove(key)
    }

    /// Stops counting the objects of this Namespace or CRD individually.
    pub fn add_terminating(&mut self, container: &Bytes) {
        if self.terminating.len() < TERMINATING_MAX {
            self.terminating.insert(copy_key(container));
        }
    }

    /// Counts the objects of this Namespace or CRD individually again.
    pub fn remove_terminating(&mut self, container: &[u8]) {
        self.terminating.remove(container);
    }

    /// Whether the key's Namespace or CRD was counted as a whole, ignoring those that match `except`.
    pub fn is_terminating(&self, scope: &Scope, key: &[u8], except: impl Fn(&[u8]) -> bool) -> bool {
        if self.terminating.is_empty() {
            return false;
        }
        let is_counted = |container: &[u8]| self.terminating.contains(container) && !except(container);
        directory_of(scope, key).is_some_and(is_counted)
            || namespace_key(scope, key).is_some_and(|namespace| is_counted(&namespace))
    }

    /// Records the resource directory of a key.
    pub fn record_resource(&mut self, scope: &Scope, key: &[u8]) {
        if let Some(directory) = scope.split(key).and(directory_of(scope, key))
            && !self.resources.contains(directory)
        {
            self.resources.insert(Bytes::copy_from_slice(directory));
        }
    }
}

/// The key prefix of an object's resource, such as `/registry/deployments/`. A plain prefix counts as one resource.
pub fn directory_of<'a>(scope: &Scope, key: &'a [u8]) -> Option<&'a [u8]> {
    let Some((prefix, relative)) = scope.split(key) else { return key.get(..scope.prefix_of(key)?.len()) };
    let resource = resource_of(relative)?;
    key.get(..prefix.len() + resource.len() + 1)
}

/// The directory of a CRD's objects, or `None` if the key is not a CRD.
pub fn crd_objects_directory(scope: &Scope, key: &[u8]) -> Option<Bytes> {
    let (prefix, _) = scope.split(key)?;
    let (plural, group) = crd_name(scope, key)?.split_once('.')?;
    Some(format!("{prefix}{group}/{plural}/").into())
}

/// The standby's objects in a Namespace, or of a CRD, that is being deleted.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The Namespace's key, or the directory of the CRD's objects.
    pub container: Bytes,
    pub losses: Losses,
    /// Number of keys in each resource directory.
    pub directories: BTreeMap<Bytes, u64>,
}

impl Contents {
    pub fn add(&mut self, scope: &Scope, key: &[u8]) {
        self.losses.add_deletion(scope, key);
        if let Some(directory) = directory_of(scope, key) {
            *self.directories.entry(Bytes::copy_from_slice(directory)).or_default() += 1;
        }
    }
}

/// A sliding window over the deletions and creations of the last minute.
#[derive(Clone, Debug, Default)]
pub struct Window {
    entries: HashMap<Bytes, Entry>,
    /// Keys by age. An item is stale if its time differs from that in `entries`.
    order: VecDeque<(u64, Bytes)>,
    contents: VecDeque<(u64, PrimaryRevision, Contents)>,
    lost: u64,
    by_directory: BTreeMap<Bytes, u64>,
}

#[derive(Clone, Debug)]
struct Entry {
    at_ms: u64,
    state: State,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// Deleted at this revision of the primary.
    Lost(PrimaryRevision),
    /// Deleted with an approval.
    Approved,
    /// Created within the window, so its deletion is not a loss.
    Created,
}

impl Window {
    /// Evicts entries that are older than a minute.
    pub fn expire(&mut self, now_ms: u64, scope: &Scope) {
        while let Some((at_ms, key)) = self.order.front()
            && (at_ms + WINDOW_MS <= now_ms || self.order.len() > ENTRIES_MAX)
        {
            let at_ms = *at_ms;
            let key = key.clone();
            self.order.pop_front();
            if self.entries.get(&key).is_some_and(|entry| entry.at_ms == at_ms) {
                self.forget(&key, scope);
            }
        }
        while let Some((at_ms, _, _)) = self.contents.front()
            && at_ms + WINDOW_MS <= now_ms
        {
            self.forget_contents(0);
        }
    }

    pub fn record_deletion(&mut self, key: &Bytes, revision: PrimaryRevision, now_ms: u64, scope: &Scope) {
        match self.entries.get(key).map(|entry| &entry.state) {
            // A new key stays tracked. Otherwise it would count as a remaining object until its deletion is applied.
            Some(State::Created | State::Lost(_) | State::Approved) => {}
            None => {
                self.lost += 1;
                if let Some(directory) = directory_of(scope, key) {
                    match self.by_directory.get_mut(directory) {
                        Some(keys) => *keys += 1,
                        None => drop(self.by_directory.insert(Bytes::copy_from_slice(directory), 1)),
                    }
                }
                self.insert(key, now_ms, State::Lost(revision));
            }
        }
    }

    /// Records a deletion that the approval covers.
    pub fn record_approved_deletion(&mut self, key: &Bytes, now_ms: u64, scope: &Scope) {
        self.forget(key, scope);
        self.insert(key, now_ms, State::Approved);
    }

    /// Records that the primary created or recreated a key.
    pub fn create(&mut self, key: &Bytes, now_ms: u64, scope: &Scope) {
        match self.entries.get(key).map(|entry| &entry.state) {
            Some(State::Lost(_) | State::Approved) => self.forget(key, scope),
            Some(State::Created) | None => self.insert(key, now_ms, State::Created),
        }
    }

    pub fn forget(&mut self, key: &[u8], scope: &Scope) {
        let Some(Entry { state: State::Lost(_), .. }) = self.entries.remove(key) else { return };
        self.lost -= 1;
        if let Some(directory) = directory_of(scope, key) {
            self.subtract(directory, 1);
        }
    }

    /// Counts the whole contents of a Namespace or CRD as deleted.
    pub fn record_deleted_contents(&mut self, contents: Contents, revision: PrimaryRevision, now_ms: u64) {
        // A redelivered deletion replaces its earlier count.
        if let Some(index) = self.contents.iter().position(|(_, _, other)| other.container == contents.container) {
            self.forget_contents(index);
        }
        self.lost += contents.losses.count();
        for (directory, keys) in &contents.directories {
            *self.by_directory.entry(directory.clone()).or_default() += keys;
        }
        self.contents.push_back((now_ms, revision, contents));
    }

    /// Whether the key was neither created nor deleted within the window.
    pub fn is_untracked(&self, key: &[u8]) -> bool {
        !self.entries.contains_key(key)
    }

    /// Number of unapproved deletions in the window.
    pub fn lost(&self) -> u64 {
        self.lost
    }

    /// Number of unapproved deletions by resource directory.
    pub fn directories(&self) -> impl Iterator<Item = (&Bytes, u64)> {
        self.by_directory.iter().map(|(directory, &keys)| (directory, keys))
    }

    /// The number of deletions before the primary's revision `from`, which are already applied.
    pub fn applied_deletions(&self, from: PrimaryRevision) -> u64 {
        let is_gone = |entry: &&Entry| matches!(entry.state, State::Lost(revision) if revision < from);
        let contents = self.contents.iter().filter(|(_, revision, _)| *revision < from);
        self.entries.values().filter(is_gone).count() as u64
            + contents.map(|(_, _, contents)| contents.losses.count()).sum::<u64>()
    }

    /// Returns the pending losses from revision `from` on, and the number of earlier deletions. `directory` restricts
    /// only that number.
    pub fn losses(&self, scope: &Scope, from: PrimaryRevision, directory: Option<&Bytes>) -> (Losses, u64) {
        let mut keys: Vec<(&Bytes, PrimaryRevision)> = Vec::new();
        for (key, entry) in &self.entries {
            if let State::Lost(revision) = entry.state {
                keys.push((key, revision));
            }
        }
        keys.sort_unstable();
        let mut losses = Losses::default();
        let mut gone = 0;
        for (key, revision) in keys {
            if revision >= from {
                losses.add_deletion(scope, key);
            } else if directory.is_none_or(|directory| key.starts_with(directory)) {
                gone += 1;
            }
        }
        for (_, revision, contents) in &self.contents {
            if *revision >= from {
                losses.add_all(&contents.losses);
            } else {
                gone += match directory {
                    Some(directory) => contents.directories.get(directory).copied().unwrap_or(0),
                    None => contents.losses.count(),
                };
            }
        }
        (losses, gone)
    }

    fn insert(&mut self, key: &Bytes, at_ms: u64, state: State) {
        let key = copy_key(key);
        self.order.push_back((at_ms, key.clone()));
        self.entries.insert(key, Entry { at_ms, state });
    }

    fn forget_contents(&mut self, index: usize) {
        let Some((_, _, contents)) = self.contents.remove(index) else { return };
        self.lost -= contents.losses.count();
        for (directory, keys) in contents.directories {
            self.subtract(&directory, keys);
        }
    }

    fn subtract(&mut self, directory: &[u8], keys: u64) {
        if let Some(left) = self.by_directory.get_mut(directory) {
            *left = left.saturating_sub(keys);
            if *left == 0 {
                self.by_directory.remove(directory);
            }
        }
    }
}

/// Copies a key, because a slice would keep the whole watch response in memory.
fn copy_key(key: &Bytes) -> Bytes {
    Bytes::copy_from_slice(key)
}
