//! Groups deletions into bursts, and builds the command that undoes each burst and nothing else.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use common_text::{UnixMs, count, moment, wrap};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::deletions::{self, Deletion, PAUSE_MS};
use etcd_sync_model::recovery::object;
use etcd_sync_model::recovery::relations::Group;
use etcd_sync_undo_log::{History, Unreadable};
use serde::Serialize;

use crate::output::text::{resource_counts, resource_name};
use crate::write_back::Selection;
use crate::write_back::moment::revision_text;

/// The longest pause between deletions that have only their time in common, as those of one `kubectl delete -f`.
const UNRELATED_PAUSE_MS: u64 = 2_000;

/// A burst is listed if it has this many keys, or a Namespace, a CRD, a Helm release or a claim.
const KEYS_MIN: usize = 10;

/// The number of resources that the text of a burst names, and the number of objects that its command names.
const RESOURCES_SHOWN: usize = 4;
const NAMES_MAX: usize = 5;

/// The longest chain of owners and containers that is followed. Owner references can form a cycle.
const DEPTH_MAX: usize = 16;

/// Deletions in one place that closely follow each other, with those that they caused elsewhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Burst {
    pub namespace: Option<String>,
    pub from_ms: UnixMs,
    pub until_ms: UnixMs,
    /// The revision just before the first deletion.
    pub restore_to: PrimaryRevision,
    /// The revision of the last deletion. `None` if more may follow.
    pub restore_until: Option<PrimaryRevision>,
    /// The number of keys by resource.
    pub resources: BTreeMap<String, u64>,
    /// The number of keys that were created after the first deletion. The command does not restore them.
    pub newer_keys: u64,
    pub command: String,
    #[serde(skip)]
    pub(super) keys: HashSet<Bytes>,
}

/// A history of the undo log, and the settings to read it.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub history: &'a History,
    pub scope: &'a Scope,
    pub keyring: &'a Keyring,
    /// A newer history exists, so a revision alone does not name a moment of this one.
    pub is_former: bool,
    /// The time at which the brake stopped further deletions.
    pub braked_ms: Option<UnixMs>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Place<'a> {
    Namespace(&'a [u8]),
    /// The objects outside all namespaces.
    Cluster,
    /// The plain keys below a synchronized prefix.
    Prefix(&'a str),
}

/// A burst that is being collected.
struct Draft<'a> {
    place: Place<'a>,
    /// The deletions that no other one caused.
    roots: Vec<&'a Deletion>,
    all: Vec<&'a Deletion>,
    from_ms: UnixMs,
    until_ms: UnixMs,
}

/// Returns the notable bursts, oldest first.
pub(super) fn find(source: Source<'_>) -> Result<Vec<Burst>, Unreadable> {
    let Source { history, scope, keyring, .. } = source;
    let deletions = deletions::find(history, scope, keyring)?;
    let mut places: BTreeMap<Place<'_>, Vec<Draft<'_>>> = BTreeMap::new();
    for (root, caused) in by_cause(&deletions) {
        let draft = Draft::new(scope, &deletions[root], caused);
        // Routine deletions neither begin a burst nor keep one open.
        let is_routine = scope.profiles().has_turnover(object::directory(scope, &deletions[root].key));
        let drafts = places.entry(draft.place.clone()).or_default();
        match drafts.last_mut().filter(|last| last.is_continued_by(&draft)) {
            Some(last) => last.add(draft, is_routine),
            None if is_routine => {}
            None => drafts.push(draft),
        }
    }
    places.values_mut().flatten().for_each(Draft::drop_bystanders);
    let (notable, small): (Vec<_>, Vec<_>) = places.values().flatten().partition(|draft| draft.is_notable(scope));
    let companions = small.into_iter().filter(|small| notable.iter().any(|large| small.accompanies(large)));
    let mut bursts: Vec<Burst> = notable.iter().copied().chain(companions).map(|draft| draft.finish(source)).collect();
    bursts.sort_by_key(|burst| burst.restore_to);
    Ok(bursts)
}

/// Groups the deletions by the index of the one that caused them.
fn by_cause(deletions: &[Deletion]) -> BTreeMap<usize, Vec<&Deletion>> {
    let mut leaders: HashMap<&Group, Vec<usize>> = HashMap::new();
    for (index, deletion) in deletions.iter().enumerate() {
        deletion.leads.iter().for_each(|group| leaders.entry(group).or_default().push(index));
    }
    let is_under_way = |one: &Deletion, at_ms: UnixMs| one.end.is_none_or(|end| at_ms <= end.at_ms + PAUSE_MS);
    let cause = |index: &usize| {
        let deletion = &deletions[*index];
        let mut candidates = deletion.memberships.iter().filter_map(|group| leaders.get(group)).flatten().copied();
        candidates.find(|&leader| {
            let leader = &deletions[leader];
            is_under_way(leader, deletion.start.at_ms) && is_under_way(deletion, leader.start.at_ms)
        })
    };
    let mut grouped: BTreeMap<usize, Vec<&Deletion>> = BTreeMap::new();
    for (index, deletion) in deletions.iter().enumerate() {
        let root = std::iter::successors(Some(index), cause).take(DEPTH_MAX).last().unwrap_or(index);
        grouped.entry(root).or_default().push(deletion);
    }
    grouped
}

impl<'a> Draft<'a> {
    fn new(scope: &'a Scope, root: &'a Deletion, all: Vec<&'a Deletion>) -> Draft<'a> {
        let place = match scope.split(&root.key).and_then(|(_, relative)| namespace_of(relative)) {
            Some(namespace) => Place::Namespace(namespace),
            None if object::name(scope, &root.key).is_some() => Place::Cluster,
            None => Place::Prefix(scope.prefix_of(&root.key).unwrap_or_default()),
        };
        let from_ms = all.iter().map(|one| one.start.at_ms).min().unwrap_or(UnixMs::ZERO);
        let until_ms = all.iter().map(|one| one.end.filter(|_| one.cascades).unwrap_or(one.start).at_ms).max();
        Draft { place, roots: vec![root], all, from_ms, until_ms: until_ms.unwrap_or(UnixMs::ZERO) }
    }

    fn is_continued_by(&self, next: &Draft<'_>) -> bool {
        let is_related = match self.place {
            Place::Namespace(_) | Place::Cluster => true,
            Place::Prefix(prefix) => {
                let directory = |root: &Deletion| top_directory(&root.key[prefix.len()..]).to_vec();
                self.roots.last().is_some_and(|last| directory(last) == directory(next.roots[0]))
            }
        };
        next.from_ms <= self.until_ms + if is_related { PAUSE_MS } else { UNRELATED_PAUSE_MS }
    }

    fn add(&mut self, next: Draft<'a>, is_routine: bool) {
        self.from_ms = self.from_ms.min(next.from_ms);
        if !is_routine {
            self.until_ms = self.until_ms.max(next.until_ms);
        }
        self.roots.extend(next.roots);
        self.all.extend(next.all);
    }

    /// Omits a few plain keys of other directories if they come from a backlog, whose times prove no relation.
    fn drop_bystanders(&mut self) {
        let Place::Prefix(prefix) = self.place else { return };
        let directory = |one: &'a Deletion| top_directory(&one.key[prefix.len()..]);
        let main = directory(self.all[self.all.len() / 2]);
        let (kept, others): (Vec<&Deletion>, Vec<_>) =
            self.all.iter().partition(|one| !one.is_late || directory(one) == main);
        if kept.len() >= KEYS_MIN && others.len() < KEYS_MIN {
            self.roots.clone_from(&kept);
            self.all = kept;
        }
    }

    fn is_notable(&self, scope: &Scope) -> bool {
        let is_important = |one: &&Deletion| one.cascades || object::directory(scope, &one.key) == object::CLAIMS;
        self.all.len() >= KEYS_MIN || self.all.iter().any(is_important)
    }

    /// Whether these are cluster-scoped objects that were deleted together with a namespace's.
    fn accompanies(&self, other: &Draft<'_>) -> bool {
        matches!((&self.place, &other.place), (Place::Cluster, Place::Namespace(_)))
            && other.roots.iter().any(|root| root.start.at_ms.abs_diff(self.from_ms) <= UNRELATED_PAUSE_MS)
    }

    fn finish(&self, Source { history, scope, is_former, braked_ms, .. }: Source<'_>) -> Burst {
        let restore_to =
            history.before(self.all.iter().map(|one| one.start.revision).min().unwrap_or(PrimaryRevision::ZERO));
        let mut ends = self.all.iter().map(|one| if one.cascades { one.end } else { Some(one.start) });
        let last = ends.try_fold(PrimaryRevision::ZERO, |last, end| Some(end?.revision.max(last)));
        let restore_until = last.filter(|_| braked_ms.is_none_or(|at_ms| self.until_ms + PAUSE_MS < at_ms));
        let keys: HashSet<Bytes> = self.all.iter().map(|one| one.key.clone()).collect();
        let older: HashSet<&Bytes> =
            self.all.iter().filter(|one| one.created <= restore_to).map(|one| &one.key).collect();
        let mut resources = BTreeMap::new();
        for key in &keys {
            *resources.entry(resource_name(scope, key)).or_default() += 1;
        }
        let mut selection = self.selection(scope);
        let to = revision_text(restore_to, is_former.then_some(self.from_ms));
        let until = restore_until.map(|revision| format!(" --until revision:{revision}")).unwrap_or_default();
        Burst {
            command: format!("etcd-sync rewind restore --to {to}{until}{}", selection.flags()),
            namespace: selection.namespaces.pop(),
            from_ms: self.from_ms,
            until_ms: self.until_ms,
            restore_to,
            restore_until,
            resources,
            newer_keys: (keys.len() - older.len()) as u64,
            keys,
        }
    }

    /// Selects the roots. The plan of the restore adds the deletions that they caused.
    fn selection(&self, scope: &Scope) -> Selection {
        let keys = || self.roots.iter().map(|root| &root.key);
        let mut selection = Selection::default();
        match self.place {
            Place::Namespace(name) => selection.namespaces.push(printable(name)),
            Place::Cluster => {
                selection.kinds.extend(BTreeSet::from_iter(keys().map(|key| resource_name(scope, key))));
                let names: BTreeSet<&str> = keys().filter_map(|key| Some(object::name(scope, key)?.name)).collect();
                let is_plain = |name: &&str| !name.contains(',') && printable(name.as_bytes()) == *name;
                if names.len() <= NAMES_MAX && names.iter().all(is_plain) {
                    selection.names.extend(names.into_iter().map(str::to_owned));
                }
            }
            Place::Prefix(_) => {
                let first = &self.roots[0].key;
                let shared = |key: &Bytes| first.iter().zip(key).take_while(|(one, other)| one == other).count();
                let common = first.slice(..keys().map(shared).min().unwrap_or(0));
                let length = common.iter().rposition(|byte| *byte == b'/').map_or(common.len(), |slash| slash + 1);
                selection.below.extend((length > 0).then(|| common.slice(..length)));
            }
        }
        selection
    }
}

impl Burst {
    pub(super) fn text(&self) -> String {
        let place = self.namespace.as_ref().map(|name| format!(" in namespace {name}")).unwrap_or_default();
        let mut summary = format!(
            "{}{place} ({}){}",
            count(self.keys.len() as u64, "key"),
            resource_counts(&self.resources, RESOURCES_SHOWN),
            if self.restore_until.is_none() { ", not finished" } else { "" }
        );
        if self.newer_keys > 0 {
            summary += &format!(". A later --to is needed for {} created meanwhile", count(self.newer_keys, "key"));
        }
        wrap(&summary, &format!("  {}  ", moment(self.from_ms)), &" ".repeat(24)) + &format!("    {}\n", self.command)
    }
}

/// The first directory of a relative key. Empty if it has none.
fn top_directory(relative: &[u8]) -> &[u8] {
    &relative[..relative.iter().skip(1).position(|byte| *byte == b'/').map_or(0, |slash| slash + 1)]
}
