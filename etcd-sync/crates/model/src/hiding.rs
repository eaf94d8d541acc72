//! Decides how live objects begin to wait without misleading a program that keeps running.
//!
//! A program takes an empty list for a deletion, but retries after an error. So the definition of a custom resource waits
//! before its objects do. Where that is impossible, the operator must allow each program that may read the resource.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use etcd_sync_core::link::guards::Hiding;
use etcd_sync_core::link::waiting::is_entry_point;
use etcd_sync_core::scope::Scope;

use crate::access::Access;

/// The facts about a cluster in which objects begin to wait.
#[derive(Debug, Default)]
pub struct Facts {
    /// The keys of the objects that begin to wait.
    pub hidden: Vec<Bytes>,
    /// The resources that have objects which stay live, among those whose copies wait.
    pub in_use: BTreeSet<String>,
    /// The live definitions of the hidden objects' resources. Those that may wait have their keys.
    pub definitions: BTreeMap<String, Option<Bytes>>,
    pub access: Access,
    /// The service accounts that exist, as `NAMESPACE/NAME`.
    pub accounts: BTreeSet<String>,
}

/// Chooses the definitions that wait, and finds the programs that would miss objects nevertheless.
pub fn decide(scope: &Scope, facts: Facts) -> Hiding {
    let Facts { hidden, in_use, definitions, access, accounts } = facts;
    let mut namespaces: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for key in &hidden {
        let Some(object) = scope.object_key(key) else { continue };
        let resource = object.resource_name();
        if definitions.contains_key(&resource) || object.group.is_none() && is_entry_point(scope, key) {
            namespaces.entry(resource).or_default().extend(object.namespace);
        }
    }
    let mut hiding = Hiding::default();
    for (resource, namespaces) in namespaces {
        let readers = access.readers(&resource, &namespaces);
        let readers = Vec::from_iter(readers.filter(|account| account.contains('*') || accounts.contains(*account)));
        // A program often stops altogether if one of its resources is not served.
        let needs_definition = |account: &&str| {
            let is_in_use = in_use.iter().any(|used| access.names(account, used));
            access.names(account, &resource) && (is_in_use || scope.allows_reader(account))
        };
        let is_needed = in_use.contains(&resource) || readers.iter().any(needs_definition);
        match definitions.get(&resource) {
            Some(Some(key)) if !is_needed => hiding.definitions.push(key.clone()),
            _ => {
                for account in readers.into_iter().filter(|account| !scope.allows_reader(account)) {
                    hiding.readers.0.entry(account.to_owned()).or_default().insert(resource.clone());
                }
            }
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
        let allowed_readers = allowed.iter().map(ToString::to_string).collect();
        let scope = Scope::new(&ScopeConfig { allowed_readers, ..ScopeConfig::default() }).unwrap();
        let facts = Facts {
            hidden: vec![key.into()],
            in_use: in_use.iter().map(ToString::to_string).collect(),
            definitions: [(RECORDS.to_owned(), Some("definition".into()))].into(),
            access: grant(&scope, "default", rights),
            accounts: ["default/operator".to_owned()].into(),
        };
        let Hiding { definitions, readers, .. } = decide(&scope, facts);
        (!definitions.is_empty(), readers.0.into_keys().collect())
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
