//! Decides how live objects begin to wait without misleading a program that keeps running.
//!
//! A program takes an empty list for a deletion, but retries after an error. So the definition of a custom resource waits
//! before its objects do. Where that is impossible, the operator must allow each program that may read the resource.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use etcd_sync_core::link::guards::Hiding;
use etcd_sync_core::link::waiting::is_entry_point;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::definitions::Definitions;

use crate::access::Access;

/// The resources of [entry points](is_entry_point).
const ENTRY_POINTS: [&str; 3] = ["services", "ingresses", "gateways.gateway.networking.k8s.io"];

/// The programs that run in a cluster.
#[derive(Debug, Default)]
pub struct Programs {
    pub access: Access,
    /// The service accounts that exist, as `NAMESPACE/NAME`.
    pub accounts: BTreeSet<String>,
}

impl Programs {
    fn exists(&self, account: &str) -> bool {
        account.contains('*') || self.accounts.contains(account)
    }

    /// Adds the resources that the programs work with to the names of the cluster's CRDs.
    pub fn definitions(&self, scope: &Scope, served: BTreeSet<String>, waiting: BTreeSet<String>) -> Definitions {
        let named = |is_allowed: bool| {
            self.access.named_by(|account| self.exists(account) && scope.allows_reader(account) == is_allowed)
        };
        let is_incomplete = self.access.is_incomplete() && !scope.allows_reader("*/*");
        Definitions { served, waiting, watched: named(false), needed: named(true), is_incomplete }
    }
}

/// The facts about a cluster in which objects begin to wait.
#[derive(Debug, Default)]
pub struct HidingFacts {
    /// The keys of the objects that begin to wait.
    pub hidden: Vec<Bytes>,
    /// The resources that have objects which stay live, among those whose copies wait.
    pub in_use: BTreeSet<String>,
    /// The live definitions to decide on, which include those of the hidden objects. Those that may wait have their keys.
    pub definitions: BTreeMap<String, Option<Bytes>>,
    pub programs: Programs,
    /// Whether to name the readers of resources without hidden objects too, because the primary may create some later.
    pub names_all_readers: bool,
}

/// Chooses the definitions that wait, and finds the programs that would miss objects nevertheless.
pub fn decide(scope: &Scope, facts: HidingFacts) -> Hiding {
    let HidingFacts { hidden, in_use, definitions, programs, names_all_readers } = facts;
    let access = &programs.access;
    let mut with_objects: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for key in &hidden {
        let Some(object) = scope.object_key(key) else { continue };
        let resource = object.resource_name();
        if definitions.contains_key(&resource) || object.group.is_none() && is_entry_point(scope, key) {
            with_objects.entry(resource).or_default().extend(object.namespace);
        }
    }
    let mut resources = BTreeSet::from_iter(with_objects.keys().chain(definitions.keys()).map(String::as_str));
    if !scope.pod_rules().runs_all() {
        resources.extend(ENTRY_POINTS);
    }
    let mut hiding = Hiding::default();
    for resource in resources {
        let has_objects = with_objects.contains_key(resource);
        let namespaces = with_objects.get(resource).cloned().unwrap_or_default();
        let readers = Vec::from_iter(access.readers(resource, &namespaces).filter(|account| programs.exists(account)));
        let misled = Vec::from_iter(readers.iter().filter(|account| !scope.allows_reader(account)));
        // A program often stops altogether if one of its resources is not served.
        let needs_definition = |account: &&str| {
            let is_in_use = in_use.iter().any(|used| access.names(account, used));
            access.names(account, resource) && (is_in_use || scope.allows_reader(account))
        };
        let is_needed = in_use.contains(resource) || readers.iter().any(needs_definition);
        match definitions.get(resource) {
            Some(Some(key)) if !is_needed && (has_objects || !misled.is_empty()) => {
                hiding.definitions.push(key.clone());
            }
            _ if has_objects || names_all_readers => {
                for account in misled {
                    hiding.readers.0.entry((*account).to_owned()).or_default().insert(resource.to_owned());
                }
            }
            _ => {}
        }
    }
    Hiding { keys: hidden, ..hiding }
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::scope::ScopeConfig;

    use super::*;
    use crate::access::tests::grant;

    const RECORDS: &str = "dnsendpoints.externaldns.k8s.io";
    const RECORD: &str = "/registry/externaldns.k8s.io/dnsendpoints/shop/web";

    /// Whether the definition waits, and the programs that are asked about.
    fn decided(key: &'static str, rights: &[(&str, &str)], in_use: &[&str], allowed: &[&str]) -> (bool, Vec<String>) {
        decided_with(HidingFacts { hidden: vec![key.into()], ..HidingFacts::default() }, rights, in_use, allowed)
    }

    fn decided_with(
        facts: HidingFacts,
        rights: &[(&str, &str)],
        in_use: &[&str],
        allowed: &[&str],
    ) -> (bool, Vec<String>) {
        let allowed_readers = allowed.iter().map(ToString::to_string).collect();
        let scope = Scope::new(&ScopeConfig { allowed_readers, ..ScopeConfig::default() }).unwrap();
        let accounts = ["default/operator".to_owned()].into();
        let facts = HidingFacts {
            in_use: in_use.iter().map(ToString::to_string).collect(),
            definitions: [(RECORDS.to_owned(), Some("definition".into()))].into(),
            programs: Programs { access: grant(&scope, "default", rights), accounts },
            ..facts
        };
        let Hiding { definitions, readers, .. } = decide(&scope, facts);
        (!definitions.is_empty(), readers.0.into_keys().collect())
    }

    #[test]
    fn resource_without_objects_matters_only_if_a_program_would_miss_later_ones() {
        let decided = |names_all_readers, rights: &[_], in_use: &[_]| {
            let facts = HidingFacts { names_all_readers, ..HidingFacts::default() };
            let (waits, asked) = decided_with(facts, rights, in_use, &[]);
            (waits, !asked.is_empty())
        };
        let records = [("externaldns.k8s.io", "dnsendpoints")];
        let ingresses = [("networking.k8s.io", "ingresses")];
        assert_eq!(decided(true, &[], &[]), (false, false));
        assert_eq!(decided(true, &records, &[]), (true, false));
        assert_eq!(decided(true, &records, &[RECORDS]), (false, true));
        assert_eq!(decided(true, &ingresses, &[]), (false, true));
        assert_eq!(decided(false, &records, &[RECORDS]), (false, false));
        assert_eq!(decided(false, &ingresses, &[]), (false, false));
    }

    #[test]
    fn definition_waits_unless_it_is_needed_and_then_its_readers_are_named() {
        let asked = (false, vec!["default/operator".to_owned()]);
        let records = ("externaldns.k8s.io", "dnsendpoints");
        let widgets = ("example.com", "widgets");
        assert_eq!(decided(RECORD, &[records], &[], &[]), (true, vec![]));
        assert_eq!(decided(RECORD, &[records], &[RECORDS], &[]), asked);
        assert_eq!(decided(RECORD, &[("*", "*")], &[RECORDS], &[]), asked);
        assert_eq!(decided(RECORD, &[("*", "*")], &["widgets.example.com"], &[]), (true, vec![]));
        assert_eq!(decided(RECORD, &[records, widgets], &["widgets.example.com"], &[]), asked);
        assert_eq!(decided(RECORD, &[widgets], &[RECORDS], &[]), (false, vec![]));
        assert_eq!(decided(RECORD, &[records], &[], &["default/*"]), (false, vec![]));
    }

    #[test]
    fn readers_of_services_and_ingresses_are_named_but_not_those_of_other_built_in_resources() {
        let rights = [("", "services"), ("networking.k8s.io", "ingresses"), ("batch", "jobs")];
        let count = |key| decided(key, &rights, &[], &[]).1.len();
        let keys = ["/registry/services/specs/shop/web", "/registry/ingress/shop/web", "/registry/jobs/shop/web"];
        assert_eq!(keys.map(count), [1, 1, 0]);
    }
}
