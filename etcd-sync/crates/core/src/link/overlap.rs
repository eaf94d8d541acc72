//! Detects links of one standby that synchronize the same keys, and would delete each other's copies.
//!
//! Two links overlap if a prefix of one starts with a prefix of the other. Exclusions (namespaces, patterns, keys) are
//! ignored.

use serde::{Deserialize, Serialize};

use crate::etcd::kv::{KeyValue, Revision, printable};
use crate::scope::Scope;
use crate::versioned_record;

/// The value of a link's `scope` key. It is written with the role, and again when the prefixes change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScopeRecord {
    pub format: u32,
    /// The Kubernetes prefixes and the plain prefixes, sorted.
    pub prefixes: Vec<String>,
}

versioned_record!(ScopeRecord, name: "scope", format: 1);

/// The recorded prefixes that can hold Kubernetes objects. Unlike a plain prefix, such a prefix always ends with a slash.
pub fn kubernetes_prefixes(recorded: &[String]) -> impl Iterator<Item = &String> {
    recorded.iter().filter(|prefix| prefix.ends_with('/'))
}

impl ScopeRecord {
    pub fn of(scope: &Scope) -> ScopeRecord {
        // Escape each byte by itself. Records of all releases are compared as text, so they must stay ASCII.
        let escaped = |prefix: &str| prefix.bytes().map(|byte| printable(&[byte])).collect::<String>();
        let prefixes = scope.prefixes().map(escaped).collect();
        ScopeRecord { format: Self::FORMAT, prefixes }
    }

    /// The first prefix that overlaps with a prefix of `other`.
    pub fn overlapping_prefix<'a>(&'a self, other: &ScopeRecord) -> Option<&'a str> {
        let overlaps = |mine: &&String| {
            other.prefixes.iter().any(|theirs| mine.starts_with(theirs.as_str()) || theirs.starts_with(mine.as_str()))
        };
        self.prefixes.iter().find(overlaps).map(String::as_str)
    }
}

/// Another link of the same cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherLink {
    pub link: String,
    /// The link's stored [`ScopeRecord`].
    pub scope: KeyValue,
}

/// Another link whose prefix overlaps with one of this link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overlap {
    pub link: String,
    pub prefix: String,
}

/// Finds the first link that blocks this one. Of two overlapping links, the one that stored its scope first may run.
///
/// `recorded` is the `scope` key of this link.
pub fn overlap(own: &ScopeRecord, recorded: Option<&KeyValue>, others: &[OtherLink]) -> Option<Overlap> {
    let since = recorded
        .filter(|kv| ScopeRecord::decode(&kv.value).is_ok_and(|recorded| recorded == *own))
        .map_or(Revision::MAX, |kv| kv.mod_revision);
    others.iter().filter(|other| other.scope.mod_revision < since).find_map(|OtherLink { link, scope }| {
        let prefix = own.overlapping_prefix(&ScopeRecord::decode(&scope.value).ok()?)?.to_owned();
        Some(Overlap { link: link.clone(), prefix })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;

    fn record(prefixes: &[&str]) -> ScopeRecord {
        let prefixes = prefixes.iter().map(|&prefix| prefix.to_owned()).collect();
        ScopeRecord { format: ScopeRecord::FORMAT, prefixes }
    }

    fn kv(record: &ScopeRecord, mod_revision: Revision) -> KeyValue {
        KeyValue { key: "scope".into(), value: record.encode(), create_revision: 1, mod_revision, lease: 0 }
    }

    fn other(record: &ScopeRecord, revision: Revision) -> Vec<OtherLink> {
        vec![OtherLink { link: "other".into(), scope: kv(record, revision) }]
    }

    #[test]
    fn prefixes_overlap_in_either_direction() {
        let registry = record(&["/registry/"]);
        assert_eq!(registry.overlapping_prefix(&record(&["/a/", "/registry/pods/"])), Some("/registry/"));
        assert_eq!(record(&["/registry/pods/"]).overlapping_prefix(&registry), Some("/registry/pods/"));
        assert_eq!(registry.overlapping_prefix(&registry), Some("/registry/"));
        assert_eq!(registry.overlapping_prefix(&record(&["/registry2/", "/a/"])), None);
    }

    #[test]
    fn a_scope_survives_the_round_trip() {
        let config = ScopeConfig { plain_prefixes: vec!["/a/\u{e9}/".into()], ..ScopeConfig::default() };
        let scope_record = ScopeRecord::of(&Scope::new(&config).unwrap());
        assert_eq!(scope_record.prefixes, ["/a/\\xc3\\xa9/", "/registry/"]);
        assert_eq!(ScopeRecord::decode(&scope_record.encode()), Ok(scope_record));
        assert!(ScopeRecord::decode(b"{\"format\":9}").is_err());
    }

    #[test]
    fn overlap_blocks_the_link_that_stored_its_scope_later() {
        let own = record(&["/registry/"]);
        let pods = record(&["/registry/pods/"]);
        let find_overlap = |recorded: Option<Revision>, others: &[OtherLink]| {
            overlap(&own, recorded.map(|revision| kv(&own, revision)).as_ref(), others)
        };
        let found = Overlap { link: "other".into(), prefix: "/registry/".into() };
        let others = other(&pods, 5);
        assert_eq!(find_overlap(None, &others), Some(found.clone()));
        assert_eq!(find_overlap(Some(6), &others), Some(found.clone()));
        assert_eq!(find_overlap(Some(4), &others), None);
        // A link that has widened its scope loses its priority.
        assert_eq!(overlap(&own, Some(&kv(&pods, 4)), &others), Some(found));
        assert_eq!(find_overlap(None, &other(&record(&["/b/"]), 5)), None);
    }
}
