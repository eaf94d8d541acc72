//! The operator's rules in their order, indexed so that a key is compared only with those that can match it.

use std::ops::Deref;

use foldhash::HashMap;

use super::{Resource, Rule, Subject};
use crate::object::Header;
use crate::object::object_key::{Parts, resource_of};
use crate::scope::by_resource::ByResource;

/// Ascending positions of rules.
type Positions = Vec<usize>;

/// Each rule is in one of the indexes.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    list: Vec<Rule>,
    by_key: HashMap<Box<[u8]>, Positions>,
    by_namespace: HashMap<Box<[u8]>, Positions>,
    by_resource: ByResource<Positions>,
    others: Positions,
    needs_content: bool,
}

impl Rules {
    /// Whether a rule has a `label=` or `owner=` condition.
    pub fn need_content(&self) -> bool {
        self.needs_content
    }

    /// The position of the rule that decides a key. `object` is the parsed key, and `header` is given if the value was read.
    pub fn first_match(
        &self,
        key: &[u8],
        relative: &[u8],
        object: Option<&Parts>,
        header: Option<&Header>,
    ) -> Option<usize> {
        if self.list.is_empty() {
            return None;
        }
        let namespace_name = object.filter(|object| object.is_namespace()).map(|object| object.name);
        let decides = |&position: &usize| {
            let rule = &self.list[position];
            namespace_name.is_some_and(|name| rule.excludes_namespace_object(&self.list[..position], name))
                || rule.matches(key, relative, object, header)
        };
        let of_namespace = object.and_then(|object| self.by_namespace.get(object.namespace?));
        let of_resource = resource_of(relative).into_iter().flat_map(|directory| self.by_resource.matching(directory));
        let candidates =
            [self.by_key.get(key), of_namespace, Some(&self.others)].into_iter().flatten().chain(of_resource);
        candidates.filter_map(|positions| positions.iter().copied().find(decides)).min()
    }

    fn positions_for(&mut self, rule: &Rule) -> &mut Positions {
        match &rule.subject {
            Subject::Key(key) if !key.contains('*') => self.by_key.entry(key.as_bytes().into()).or_default(),
            Subject::Objects { namespace: Some(name), .. } if !name.contains('*') => {
                self.by_namespace.entry(name.as_bytes().into()).or_default()
            }
            Subject::Objects { resource: Resource::One(directory), .. } => {
                self.by_resource.of_directory(directory.trim_end_matches('/').as_bytes())
            }
            Subject::Objects { resource: Resource::Group(group), .. } => self.by_resource.of_group(group.as_bytes()),
            Subject::Key(_) | Subject::Objects { .. } => &mut self.others,
        }
    }
}

impl FromIterator<Rule> for Rules {
    fn from_iter<I: IntoIterator<Item = Rule>>(list: I) -> Rules {
        let mut rules = Rules::default();
        for (position, rule) in list.into_iter().enumerate() {
            rules.positions_for(&rule).push(position);
            rules.needs_content |= rule.needs_content();
            rules.list.push(rule);
        }
        rules
    }
}

impl Deref for Rules {
    type Target = [Rule];

    fn deref(&self) -> &[Rule] {
        &self.list
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn rule() -> impl Strategy<Value = String> {
        let resources = &["*", "secrets", "services", "namespaces", "widgets.a.example.com", "*.example.com"][..];
        let objects = (
            select(resources),
            select(&["", "namespace=a", "namespace=a*", "namespace=*"][..]),
            select(&["", "name=a", "name=*b"][..]),
        )
            .prop_map(|(resource, namespace, name)| format!("{resource} {namespace} {name}"));
        let keys = select(&["key=/secrets/a/a", "key=/secrets/*"][..]).prop_map(str::to_owned);
        (select(&["include", "exclude"][..]), prop_oneof![5 => objects, 1 => keys])
            .prop_map(|(action, subject)| format!("{action} {subject}"))
    }

    proptest! {
        #[test]
        fn index_finds_the_same_rule_as_a_search_in_order(
            texts in prop::collection::vec(rule(), 0..8),
            directory in select(&["secrets", "services/specs", "namespaces", "a.example.com/widgets", "example.com/gears", "ranges"][..]),
            rest in select(&["a", "ab", "a/a", "a/ab", "ab/a", "c/b"][..]),
        ) {
            let rules = Rules::from_iter(texts.iter().filter_map(|text| Rule::parse(text).ok()));
            let key = format!("/{directory}/{rest}").into_bytes();
            let relative = &key[1..];
            let object = Parts::of(relative);
            let expected = rules.iter().enumerate().position(|(position, rule)| {
                object.is_some_and(|it| it.is_namespace() && rule.excludes_namespace_object(&rules[..position], it.name))
                    || rule.matches(&key, relative, object.as_ref(), None)
            });
            prop_assert_eq!(rules.first_match(&key, relative, object.as_ref(), None), expected);
        }
    }
}
