//! Buffers objects during a copy, so that an owner and its dependents reach the standby together. Otherwise the garbage
//! collector would delete dependents whose owner is absent, or controllers would create duplicates for an owner without
//! dependents. The caller bounds the buffer by taking families out.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use etcd_sync_core::object::Owner;
use etcd_sync_core::revision::PrimaryRevision;
use foldhash::{HashMap, HashSet};

/// Approximate overhead of an object in the maps. It can exceed the size of a small value.
const ENTRY_BYTES: usize = 512;

/// One object, as it will be written.
#[derive(Clone, PartialEq, Eq)]
pub struct Member {
    pub key: Bytes,
    pub value: Bytes,
    /// The primary's revision of this value.
    pub revision: PrimaryRevision,
    pub uid: String,
    /// The owners, including those that only an annotation implies.
    pub owners: Vec<Owner>,
}

impl Member {
    fn size_bytes(&self) -> usize {
        ENTRY_BYTES + self.key.len() + self.value.len() + self.uid.len() + self.owners.len() * 128
    }
}

/// Values may contain secrets, so only their length is printed.
impl std::fmt::Debug for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Member({:?}, {} bytes, {} owners)", self.key, self.value.len(), self.owners.len())
    }
}

/// An owner that a buffered object names, but that is not buffered itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnbufferedOwner {
    pub owner: Owner,
    /// The key of a dependent.
    pub dependent: Bytes,
    /// The newest revision of a dependent: the owner is older, or the dependent is an orphan.
    pub revision: PrimaryRevision,
}

/// The buffered objects and their ownership graph.
#[derive(Debug, Default)]
pub struct Families {
    members: BTreeMap<u64, Member>,
    /// Maps to the key in `members`, which is a sequence number in order of arrival.
    by_key: HashMap<Bytes, u64>,
    by_uid: HashMap<String, u64>,
    /// Owner's UID to the dependents that name it, whether the owner is buffered or not.
    dependents: HashMap<String, BTreeSet<u64>>,
    next: u64,
    bytes: usize,
}

impl Families {
    /// Buffers an object, in place of what was buffered under its key.
    pub fn buffer(&mut self, member: Member) {
        self.remove(&member.key);
        // Copy the bytes, because a slice would keep its whole page in memory.
        let mut value = Bytes::from([&member.key[..], &member.value].concat());
        let key = value.split_to(member.key.len());
        let member = Member { key: key.clone(), value, ..member };
        self.bytes += member.size_bytes();
        let number = self.next;
        self.next += 1;
        self.by_key.insert(key, number);
        self.by_uid.insert(member.uid.clone(), number);
        for owner in &member.owners {
            self.dependents.entry(owner.uid.clone()).or_default().insert(number);
        }
        self.members.insert(number, member);
    }

    /// Removes a buffered object that a newer change supersedes.
    pub fn remove(&mut self, key: &Bytes) -> Option<Member> {
        let number = *self.by_key.get(key)?;
        self.take_out(number)
    }

    /// Whether an object with this UID is buffered.
    pub fn contains(&self, uid: &str) -> bool {
        self.by_uid.contains_key(uid)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The unbuffered owners of the oldest family, and of the `more` next oldest objects.
    pub fn unbuffered_owners_of_oldest(&self, more: usize) -> Vec<UnbufferedOwner> {
        let Some(&oldest) = self.members.keys().next() else { return Vec::new() };
        // Sorted, to keep the order of reads deterministic.
        let mut owners: BTreeMap<&str, UnbufferedOwner> = BTreeMap::new();
        let family = self.family(oldest).into_iter().filter_map(|number| self.members.get(&number));
        for member in family.chain(self.members.values().skip(1).take(more)) {
            for owner in member.owners.iter().filter(|owner| !self.contains(&owner.uid)) {
                let unbuffered = owners.entry(&owner.uid).or_insert_with(|| UnbufferedOwner {
                    owner: owner.clone(),
                    dependent: member.key.clone(),
                    revision: member.revision,
                });
                unbuffered.revision = unbuffered.revision.max(member.revision);
            }
        }
        owners.into_values().collect()
    }

    /// Takes out the family of the object buffered longest, owners before dependents.
    pub fn take_oldest(&mut self) -> Option<Vec<Member>> {
        self.take_oldest_if(|_, _| true)
    }

    /// Like [`Families::take_oldest`], if `is_ready` accepts each member with its unbuffered owners.
    pub fn take_oldest_if(&mut self, is_ready: impl Fn(&Member, &[&Owner]) -> bool) -> Option<Vec<Member>> {
        let (&number, oldest) = self.members.first_key_value()?;
        if oldest.owners.is_empty() && !self.dependents.contains_key(&oldest.uid) {
            return is_ready(oldest, &[]).then(|| self.take_out(number).into_iter().collect());
        }
        let family = self.family(number);
        let is_ready = family.iter().filter_map(|number| self.members.get(number)).all(|member| {
            is_ready(member, &member.owners.iter().filter(|owner| !self.contains(&owner.uid)).collect::<Vec<_>>())
        });
        is_ready.then(|| owners_first(family.into_iter().filter_map(|number| self.take_out(number)).collect()))
    }

    /// All objects connected to this one by ownership, in order of arrival.
    fn family(&self, number: u64) -> BTreeSet<u64> {
        let mut family = BTreeSet::from([number]);
        let mut open = vec![number];
        while let Some(member) = open.pop().and_then(|number| self.members.get(&number)) {
            let owners = member.owners.iter().filter_map(|owner| self.by_uid.get(&owner.uid));
            let dependents = self.dependents.get(&member.uid).into_iter().flatten();
            open.extend(owners.chain(dependents).filter(|number| family.insert(**number)));
        }
        family
    }

    fn take_out(&mut self, number: u64) -> Option<Member> {
        let member = self.members.remove(&number)?;
        self.bytes -= member.size_bytes();
        self.by_key.remove(&member.key);
        // The entry can be that of a later object with the same UID.
        if let Some((uid, other)) = self.by_uid.remove_entry(&member.uid)
            && other != number
        {
            self.by_uid.insert(uid, other);
        }
        for owner in &member.owners {
            if let Some(dependents) = self.dependents.get_mut(&owner.uid) {
                dependents.remove(&number);
                if dependents.is_empty() {
                    self.dependents.remove(&owner.uid);
                }
            }
        }
        Some(member)
    }
}

/// Sorts a family so that owners precede their dependents. Objects in an ownership cycle come last, in the given order.
pub fn owners_first(members: Vec<Member>) -> Vec<Member> {
    if members.len() == 1 {
        return members;
    }
    let place: HashMap<&str, usize> = members.iter().enumerate().map(|(i, member)| (&member.uid[..], i)).collect();
    let positions = |member: &Member| -> BTreeSet<usize> {
        member.owners.iter().filter_map(|owner| place.get(&owner.uid[..]).copied()).collect()
    };
    let mut order = topological_order(&members.iter().map(positions).collect::<Vec<_>>());
    let ordered_indexes: HashSet<usize> = order.iter().copied().collect();
    order.extend((0..members.len()).filter(|i| !ordered_indexes.contains(i)));
    let mut members: Vec<Option<Member>> = members.into_iter().map(Some).collect();
    order.into_iter().filter_map(|i| members[i].take()).collect()
}

/// The depth of each member in the ownership graph: 0 for roots and for members of a cycle. A member is its UID and the
/// UIDs of its owners. An empty UID owns nothing.
pub fn generations(members: &[(String, Vec<String>)]) -> Vec<u32> {
    let place: HashMap<&str, usize> =
        members.iter().enumerate().filter(|(_, (uid, _))| !uid.is_empty()).map(|(i, (uid, _))| (&uid[..], i)).collect();
    let owners: Vec<BTreeSet<usize>> =
        members.iter().map(|(_, uids)| uids.iter().filter_map(|uid| place.get(&uid[..]).copied()).collect()).collect();
    let mut generation = vec![0u32; members.len()];
    for i in topological_order(&owners) {
        let depths = owners[i].iter().filter(|&&owner| owner != i).map(|&owner| generation[owner] + 1);
        generation[i] = depths.max().unwrap_or(0);
    }
    generation
}

/// Orders the indices so that each `i` follows its `owners[i]`. Omits cycles and their dependents.
fn topological_order(owners: &[BTreeSet<usize>]) -> Vec<usize> {
    let mut waits_for = vec![0usize; owners.len()];
    let mut dependents = vec![Vec::new(); owners.len()];
    for (i, direct_owners) in owners.iter().enumerate() {
        for &owner in direct_owners.iter().filter(|&&owner| owner != i) {
            waits_for[i] += 1;
            dependents[owner].push(i);
        }
    }
    let mut ready: VecDeque<usize> = (0..owners.len()).filter(|i| waits_for[*i] == 0).collect();
    let mut order = Vec::with_capacity(owners.len());
    while let Some(i) = ready.pop_front() {
        order.push(i);
        for &dependent in &dependents[i] {
            waits_for[dependent] -= 1;
            if waits_for[dependent] == 0 {
                ready.push_back(dependent);
            }
        }
    }
    order
}

/// A step in writing families.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Members to write in one transaction.
    Group(Vec<Member>),
    /// A barrier: all earlier steps must be committed first.
    Barrier,
}

/// Splits each family that does not fit into one transaction: first its roots, then the remaining subfamilies, level by
/// level.
pub fn steps(families: Vec<Vec<Member>>, fits: impl Fn(&[Member]) -> bool) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut level = families;
    while !level.is_empty() {
        let mut next = Vec::new();
        for family in level {
            if family.len() <= 1 || fits(&family) {
                steps.push(Step::Group(family));
                continue;
            }
            let (roots, rest) = roots(family);
            steps.extend(roots.into_iter().map(|root| Step::Group(vec![root])));
            let mut left = Families::default();
            rest.into_iter().for_each(|member| left.buffer(member));
            next.extend(std::iter::from_fn(|| left.take_oldest()));
        }
        if !next.is_empty() {
            steps.push(Step::Barrier);
        }
        level = next;
    }
    steps
}

/// Splits a family into its roots and the rest. In a cycle, the first member counts as the root.
fn roots(family: Vec<Member>) -> (Vec<Member>, Vec<Member>) {
    let uids: HashSet<String> = family.iter().map(|member| member.uid.clone()).collect();
    let is_root =
        |member: &Member| !member.owners.iter().any(|owner| owner.uid != member.uid && uids.contains(&owner.uid));
    let (mut roots, mut rest): (Vec<_>, Vec<_>) = family.into_iter().partition(is_root);
    if roots.is_empty() {
        roots.push(rest.remove(0));
    }
    (roots, rest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn member(name: &str, owners: &[&str]) -> Member {
        let owner = |uid: &&str| Owner { uid: (*uid).to_owned(), ..Owner::default() };
        Member {
            key: Bytes::copy_from_slice(format!("/registry/configmaps/apps/{name}").as_bytes()),
            value: Bytes::from_static(b"value"),
            revision: PrimaryRevision(1),
            uid: name.to_owned(),
            owners: owners.iter().map(owner).collect(),
        }
    }

    fn names(members: &[Member]) -> Vec<&str> {
        members.iter().map(|member| &member.uid[..]).collect()
    }

    #[test]
    fn owners_and_dependents_are_dequeued_together_with_owners_first() {
        let mut families = Families::default();
        for one in [member("c", &["b"]), member("x", &[]), member("b", &["a"]), member("a", &[]), member("y", &["x"])] {
            families.buffer(one);
        }
        assert_eq!(names(&families.take_oldest().unwrap()), ["a", "b", "c"]);
        assert_eq!(names(&families.take_oldest().unwrap()), ["x", "y"]);
        assert_eq!((families.take_oldest(), families.bytes(), families.dependents.len()), (None, 0, 0));
    }

    #[test]
    fn a_newer_value_replaces_the_one_buffered() {
        let mut families = Families::default();
        families.buffer(member("a", &["o"]));
        families.buffer(Member { value: Bytes::from_static(b"newer"), ..member("a", &[]) });
        assert_eq!(families.members.len(), 1);
        assert!(families.unbuffered_owners_of_oldest(0).is_empty());
        assert_eq!(families.remove(&member("a", &[]).key).unwrap().value, "newer");
        assert!(families.is_empty());
    }

    #[test]
    fn unbuffered_owners_are_listed_once() {
        let mut families = Families::default();
        families.buffer(member("a", &["o"]));
        families.buffer(member("b", &["a", "o"]));
        let owners = families.unbuffered_owners_of_oldest(0);
        assert_eq!(owners.len(), 1);
        assert_eq!(owners[0].owner.uid, "o");
    }

    #[test]
    fn oversized_family_is_split_below_its_roots() {
        let family = vec![
            member("root", &[]),
            member("a", &["root"]),
            member("b", &["root"]),
            member("a1", &["a"]),
            member("b1", &["b"]),
        ];
        let steps: Vec<_> = steps(vec![family], |members| members.len() <= 2)
            .iter()
            .map(|step| match step {
                Step::Group(members) => names(members).join(" "),
                Step::Barrier => "wait".to_owned(),
            })
            .collect();
        assert_eq!(steps, ["root", "wait", "a a1", "b b1"]);
    }

    proptest! {
        /// For any ownership graph, each member is written once. Without cycles, no owner is written after its
        /// dependent.
        #[test]
        fn owners_are_never_written_after_their_dependents(
            owners in prop::collection::vec(prop::collection::vec(0usize..20, 0..3), 1..20),
            most in 1usize..6,
        ) {
            let name = |i: usize| format!("m{i}");
            let mut families = Families::default();
            for (i, of) in owners.iter().enumerate() {
                let of: Vec<String> = of.iter().map(|owner| name(*owner)).collect();
                families.buffer(member(&name(i), &of.iter().map(String::as_str).collect::<Vec<_>>()));
            }
            let all = std::iter::from_fn(|| families.take_oldest()).collect();
            let mut time = 0;
            let mut when = HashMap::default();
            for step in steps(all, |members| members.len() <= most) {
                match step {
                    Step::Barrier => time += 1,
                    Step::Group(members) => {
                        prop_assert!(members.len() <= most.max(1));
                        for member in members {
                            prop_assert!(when.insert(member.uid, time).is_none());
                        }
                    }
                }
            }
            prop_assert_eq!(when.len(), owners.len());
            let acyclic = owners.iter().enumerate().all(|(i, of)| of.iter().all(|owner| *owner < i || *owner >= owners.len()));
            for (i, of) in owners.iter().enumerate().filter(|_| acyclic) {
                for owner in of.iter().filter(|owner| **owner < owners.len()) {
                    prop_assert!(when[&name(*owner)] <= when[&name(i)]);
                }
            }
        }
    }
}
