//! Counts keys by namespace, to summarize many keys in one line.

use std::collections::BTreeMap;
use std::fmt;

use crate::etcd::kv::printable;
use crate::object::object_key::namespace_of;
use crate::scope::Scope;

/// Maximum number of namespaces that are listed by name.
const LISTED_MAX: usize = 5;

/// Number of keys by namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamespaceCounts(BTreeMap<String, u64>);

impl NamespaceCounts {
    pub fn of<'a>(scope: &Scope, keys: impl IntoIterator<Item = &'a [u8]>) -> NamespaceCounts {
        let mut tally = NamespaceCounts::default();
        keys.into_iter().for_each(|key| tally.add(scope, key));
        tally
    }

    pub fn add(&mut self, scope: &Scope, key: &[u8]) {
        let namespace = scope.split(key).and_then(|(_, relative)| namespace_of(relative));
        let name = namespace.map_or_else(|| "objects without a namespace".to_owned(), printable);
        *self.0.entry(name).or_default() += 1;
    }

    pub fn total(&self) -> u64 {
        self.0.values().sum()
    }
}

impl fmt::Display for NamespaceCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_by_key(|(_, keys)| std::cmp::Reverse(**keys));
        let listed_names: Vec<String> =
            all.iter().take(LISTED_MAX).map(|(name, keys)| format!("{name}: {keys}")).collect();
        f.write_str(&listed_names.join(", "))?;
        match all.len().saturating_sub(LISTED_MAX) {
            0 => Ok(()),
            others => write!(f, ", and in {}", common_text::count(others as u64, "other namespace")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;

    #[test]
    fn summary_lists_the_namespaces_with_the_most_keys() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let mut keys = vec!["/registry/namespaces/shop".to_owned(), "/registry/storageclasses/fast".to_owned()];
        keys.extend((0..3).map(|n| format!("/registry/configmaps/billing/{n}")));
        let tally = NamespaceCounts::of(&scope, keys.iter().map(String::as_bytes));
        assert_eq!(tally.total(), 5);
        assert_eq!(tally.to_string(), "billing: 3, objects without a namespace: 1, shop: 1");
        keys.extend((0..4).map(|n| format!("/registry/configmaps/team-{n}/a")));
        let text = NamespaceCounts::of(&scope, keys.iter().map(String::as_bytes)).to_string();
        assert!(text.starts_with("billing: 3, ") && text.ends_with(", and in 2 other namespaces"), "{text}");
    }
}
