//! The operator's choice of objects.

use std::collections::BTreeSet;

use bytes::Bytes;
use common_text::quoted;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::object::plural::{Spelling, plural};
use etcd_sync_core::scope::content::crd_name;
use etcd_sync_core::scope::directory::directory_of;
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_model::recovery::object;

use super::kinds;

/// A key must match one entry of every list that is not empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// These include the Namespace objects.
    pub namespaces: Vec<String>,
    /// Kinds, resources or short names, with or without their group: `Deployment`, `cm`, `secrets`, `widgets.example.com`.
    pub kinds: Vec<String>,
    pub names: Vec<String>,
    /// Key prefixes.
    pub below: Vec<Bytes>,
}

impl Selection {
    pub fn is_empty(&self) -> bool {
        *self == Selection::default()
    }

    /// Whether a CRD may define one of the kinds.
    pub fn may_name_custom_kind(&self) -> bool {
        self.possible_custom_kinds().next().is_some()
    }

    /// Those of the `crds` whose values may have another name for one of the kinds. As in kubectl, the name of a resource
    /// takes precedence over the short names of others.
    pub fn crds_to_read(&self, scope: &Scope, crds: &[Bytes]) -> Vec<Bytes> {
        let mut needed = BTreeSet::new();
        for wanted in self.possible_custom_kinds() {
            let (kind, group) = kinds::split(&wanted);
            let named = crds.iter().filter_map(|key| Some((key, kinds::split(crd_name(scope, key)?))));
            let in_group = Vec::from_iter(named.filter(|(_, (_, defined))| group.is_none() || *defined == group));
            if !in_group.iter().any(|(_, (resource, _))| kinds::names_resource(kind, resource)) {
                needed.extend(in_group.into_iter().map(|(key, _)| key.clone()));
            }
        }
        Vec::from_iter(needed)
    }

    fn possible_custom_kinds(&self) -> impl Iterator<Item = String> {
        self.kinds.iter().map(|kind| kinds::normalize(kind)).filter(|kind| !kinds::is_built_in(kind))
    }

    /// Adds the resource of a CRD, if one of the kinds is another name for it.
    pub fn learn_kind(&mut self, keyring: &Keyring, crd: &KeyValue) {
        let resource = self.kinds.iter().find_map(|kind| kinds::custom_resource(keyring, crd, &kinds::normalize(kind)));
        self.kinds.extend(resource.filter(|resource| !self.kinds.contains(resource)));
    }

    /// The flags for this selection, each with a leading space.
    pub fn flags(&self) -> String {
        let lists = [("namespace", &self.namespaces), ("kind", &self.kinds), ("name", &self.names)];
        let lists = lists.into_iter().filter(|(_, list)| !list.is_empty()).map(|(flag, list)| (flag, list.join(",")));
        let prefixes = self.below.iter().map(|prefix| ("below", printable(prefix)));
        let flag = |(flag, value): (&str, String)| {
            format!(" --{flag}{}{}", if value.starts_with('-') { '=' } else { ' ' }, quoted(&value))
        };
        lists.chain(prefixes).map(flag).collect()
    }

    /// Sentences about the selected keys that this link does not replicate.
    pub fn outside_scope(&self, scope: &Scope) -> Vec<String> {
        let mut samples: Vec<(String, Vec<u8>)> = Vec::new();
        if let Some(prefix) = scope.kubernetes_prefixes().next() {
            for name in &self.namespaces {
                samples.push((format!("the namespace {name}"), format!("{prefix}namespaces/{name}").into()));
            }
            for kind in &self.kinds {
                let name = kinds::normalize(kind);
                let directories = [plural(&name, Spelling::ApiMachinery), name].map(|name| directory_of(&name));
                let keys = directories.into_iter().flatten().map(|directory| format!("{prefix}{directory}any/any"));
                samples.extend(keys.map(|key| (format!("the kind {kind}"), key.into())));
            }
        }
        let has_keys_in_scope = |prefix: &Bytes| scope.ranges().iter().any(|range| range.start.starts_with(prefix));
        for prefix in self.below.iter().filter(|prefix| !has_keys_in_scope(prefix)) {
            samples.push((format!("the prefix {}", printable(prefix)), [prefix, &b"any"[..]].concat()));
        }
        let sentence = |(subject, key): (String, Vec<u8>)| match scope.decide(&key) {
            Decision::InScope => None,
            Decision::Out(reason) => {
                Some(format!("Changes in {subject} are not recorded, because it is not replicated ({reason})."))
            }
        };
        let mut sentences: Vec<String> = samples.into_iter().filter_map(sentence).collect();
        sentences.dedup();
        if scope.kubernetes_prefixes().next().is_none() && self.below.is_empty() && !self.is_empty() {
            sentences.push("This pair has only plain keys. Select them with --below.".to_owned());
        }
        sentences
    }

    /// Those of the keys that can match after [`Selection::learn_kind`], and the CRDs that it needs.
    pub fn possible_keys(&self, scope: &Scope, keys: &BTreeSet<Bytes>) -> BTreeSet<Bytes> {
        let any_kind = self.may_name_custom_kind().then(|| Selection { kinds: Vec::new(), ..self.clone() });
        let may_match = |any_kind: &Selection, key: &[u8]| {
            let is_custom = object::name(scope, key).is_some_and(|name| name.group.is_some());
            object::is_crd(scope, key) || (is_custom && any_kind.matches(scope, key))
        };
        let is_possible =
            |key: &&Bytes| self.matches(scope, key) || any_kind.iter().any(|any_kind| may_match(any_kind, key));
        keys.iter().filter(is_possible).cloned().collect()
    }

    pub fn matches(&self, scope: &Scope, key: &[u8]) -> bool {
        let namespace = scope.split(key).and_then(|(_, relative)| namespace_of(relative));
        let name = object::name(scope, key).map(|object| object.name);
        any_or_empty(&self.below, |prefix| key.starts_with(prefix))
            && any_or_empty(&self.namespaces, |wanted| namespace == Some(wanted.as_bytes()))
            && any_or_empty(&self.names, |wanted| name == Some(wanted))
            && any_or_empty(&self.kinds, |wanted| is_of_kind(scope, key, wanted))
    }
}

fn any_or_empty<T>(list: &[T], matches: impl Fn(&T) -> bool) -> bool {
    list.is_empty() || list.iter().any(matches)
}

fn is_of_kind(scope: &Scope, key: &[u8], wanted: &str) -> bool {
    let Some(object) = object::name(scope, key) else { return false };
    let wanted = kinds::normalize(wanted);
    let (kind, group) = kinds::split(&wanted);
    // The key of a built-in resource has no group, so compare the directories.
    let is_in_group = |group: &str| {
        let directory = directory_of(&format!("{}.{group}", object.resource));
        directory.is_some_and(|directory| directory.trim_end_matches('/').as_bytes() == object::directory(scope, key))
    };
    kinds::names_resource(kind, object.resource) && group.is_none_or(is_in_group)
}
