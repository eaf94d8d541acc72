//! An index by resource, so that the cost of a key does not grow with the number of profiles and rules.

use std::iter::successors;

use foldhash::HashMap;

use crate::object::object_key::split_first;

/// Values for single resources and for whole API groups.
#[derive(Clone, Debug, Default)]
pub(super) struct ByResource<T> {
    by_directory: HashMap<Box<[u8]>, T>,
    by_group: HashMap<Box<[u8]>, T>,
}

impl<T: Default> ByResource<T> {
    /// The value of one resource. `directory` is relative to the Kubernetes prefix, and has no trailing slash.
    pub fn of_directory(&mut self, directory: &[u8]) -> &mut T {
        self.by_directory.entry(directory.into()).or_default()
    }

    /// The value of an API group and its subgroups.
    pub fn of_group(&mut self, group: &[u8]) -> &mut T {
        self.by_group.entry(group.into()).or_default()
    }

    /// The values that apply to a resource: its own, then those of its group and of each parent group.
    pub fn matching<'a>(&'a self, directory: &[u8]) -> impl Iterator<Item = &'a T> {
        let (first, _) = split_first(directory);
        let group = Some(first).filter(|first| !self.by_group.is_empty() && first.contains(&b'.'));
        let groups = successors(group, |group| Some(&group[group.iter().position(|&byte| byte == b'.')? + 1..]));
        self.by_directory.get(directory).into_iter().chain(groups.filter_map(|group| self.by_group.get(group)))
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.by_directory.values_mut().chain(self.by_group.values_mut())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_covers_its_subgroups_and_no_other_name() {
        let mut index = ByResource::<&str>::default();
        *index.of_directory(b"a.example.com/widgets") = "widgets";
        *index.of_group(b"example.com") = "group";
        let matching = |directory: &str| Vec::from_iter(index.matching(directory.as_bytes()).copied());
        assert_eq!(matching("a.example.com/widgets"), ["widgets", "group"]);
        assert_eq!(matching("example.com/gears"), ["group"]);
        assert!(matching("myexample.com/widgets").is_empty() && matching("configmaps").is_empty());
    }
}
