//! The facts about a whole database, from one pass that also checks its structure.

use std::collections::BTreeMap;

use common_etcd_core::kv::Revision;

use super::bolt::ReadAt;
use super::database::{Database, Entry, Location};
use super::error::Error;

/// The key of a Namespace that every kube-apiserver creates below its prefix.
const SYSTEM_NAMESPACE: &str = "namespaces/kube-system";
/// The prefixes that count without that Namespace. OpenShift's own API servers store no Namespaces.
const KNOWN_PREFIXES: [&str; 3] = ["/kubernetes.io/", "/openshift.io/", "/registry/"];
/// The number of recently created values that are remembered. Some may be encrypted, or no objects.
const NEWEST_MAX: usize = 64;

#[derive(Debug, Default)]
pub struct Survey {
    /// The revision that an etcd would have after restoring the file.
    pub revision: Revision,
    /// The oldest revision whose state the file has.
    pub first_revision: Revision,
    /// The prefixes of Kubernetes objects, each with its Namespace `kube-system` if it has one.
    pub prefixes: BTreeMap<String, Option<Location>>,
    /// The values that look like objects and were created last, by the revision of their creation.
    pub newest: BTreeMap<Revision, Location>,
}

impl Survey {
    pub fn of<R: ReadAt>(database: &Database<R>) -> Result<Survey, Error> {
        let first_revision = database.compact_revision()?.max(1);
        let mut survey = Survey { revision: first_revision, first_revision, ..Survey::default() };
        database.for_each_entry(&mut |entry| survey.add(&entry))?;
        // A cluster's prefix can lie below a known one, as `/registry/production/` does.
        let clusters = survey.prefixes.iter().filter(|(_, system)| system.is_some());
        let clusters: Vec<String> = clusters.map(|(prefix, _)| prefix.clone()).collect();
        survey.prefixes.retain(|prefix, system| system.is_some() || !clusters.iter().any(|it| it.starts_with(prefix)));
        // An object named `kube-system` in a namespace named `namespaces` looks like another prefix.
        let mut outer: Option<String> = None;
        survey.prefixes.retain(|prefix, _| {
            let is_nested = outer.as_ref().is_some_and(|outer| prefix.starts_with(outer));
            if !is_nested {
                outer = Some(prefix.clone());
            }
            !is_nested
        });
        Ok(survey)
    }

    fn add(&mut self, Entry { revision, is_deletion, record, location }: &Entry<'_>) {
        self.revision = self.revision.max(*revision);
        let key = record.key;
        let prefix = key.strip_suffix(SYSTEM_NAMESPACE.as_bytes()).and_then(|prefix| str::from_utf8(prefix).ok());
        // No API server deletes this Namespace, so the whole cluster was removed from the etcd.
        if let Some(prefix) = prefix.filter(|_| *is_deletion) {
            self.prefixes.remove(prefix);
        }
        if !looks_like_object(record.value) {
            return;
        }
        self.newest.insert(record.create_revision, *location);
        if self.newest.len() > NEWEST_MAX {
            self.newest.pop_first();
        }
        if let Some(prefix) = prefix.filter(|prefix| prefix.ends_with('/') && !prefix.starts_with("/etcd-sync/")) {
            self.prefixes.insert(prefix.to_owned(), Some(*location));
        } else if let Some(known) = KNOWN_PREFIXES.iter().find(|known| key.starts_with(known.as_bytes()))
            && !self.prefixes.contains_key(*known)
        {
            self.prefixes.insert((*known).to_owned(), None);
        }
    }
}

fn looks_like_object(value: &[u8]) -> bool {
    value.starts_with(b"k8s:enc:") || common_object::Encoding::of(value).is_some()
}
