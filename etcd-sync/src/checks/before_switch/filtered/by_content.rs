//! Counts the objects that a `label=` or `owner=` rule excludes.

use std::collections::BTreeMap;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, successor};
use etcd_sync_core::object::Header;
use etcd_sync_core::object::object_key::{ObjectKey, resource_of};
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::rules::Rule;
use etcd_sync_core::scope::{Decision, Reason, Scope, ScopeConfig};
use etcd_sync_model::findings::filtered::Cause;
use etcd_sync_pair::cluster::read::Scan;

/// Values in the first page of each resource. Most have few objects.
const FIRST_PAGE: i64 = 10;

/// The key ranges whose values must be read.
pub(super) struct Candidates<'a> {
    scope: &'a Scope,
    /// The rules that need an object's content, each with the ranges it can match.
    rules: Vec<(&'a Rule, Vec<KeyRange>)>,
    /// One range for each resource, from its first candidate to its last, in key order.
    ranges: Vec<KeyRange>,
    /// The prefix and the resource of the last range.
    directory: Vec<u8>,
}

impl<'a> Candidates<'a> {
    pub(super) fn new(scope: &'a Scope) -> Self {
        let rules = scope.rules().iter().filter(|rule| rule.needs_content());
        let rules = rules.map(|rule| (rule, scope.ranges_of(rule))).collect();
        Candidates { scope, rules, ranges: Vec::new(), directory: Vec::new() }
    }

    /// Notes a key if a rule can match its object. Keys must come in order.
    pub(super) fn add(&mut self, kv: &KeyValue) {
        let Some(directory) = self.candidate_directory(kv) else { return };
        let end = successor(&kv.key);
        match self.ranges.last_mut() {
            Some(last) if self.directory == directory => last.end = end,
            _ => {
                // Copy the key, because a slice would keep the whole page in memory.
                self.ranges.push(KeyRange { start: Bytes::copy_from_slice(&kv.key), end });
                self.directory = directory.to_vec();
            }
        }
    }

    /// The start of a key up to its resource, if the key is in scope and a rule can match it.
    fn candidate_directory<'k>(&self, kv: &'k KeyValue) -> Option<&'k [u8]> {
        let (prefix, relative) = self.scope.split(&kv.key)?;
        let can_match = |(rule, ranges): &(&Rule, Vec<KeyRange>)| {
            ranges.iter().any(|range| range.contains(&kv.key)) && group_matches(rule, relative)
        };
        let is_candidate = self.rules.iter().any(can_match) && self.scope.decide_kv(kv) == Decision::InScope;
        is_candidate.then(|| Some(&kv.key[..prefix.len() + resource_of(relative)?.len()]))?
    }

    /// Reads the candidates and counts the excluded ones by rule. Like the synchronizer, it takes a value that cannot
    /// be decrypted as in scope.
    pub(super) async fn count(self, primary: &Etcd, encryption: &Encryption) -> Result<BTreeMap<Cause, u64>, Error> {
        let mut counts = BTreeMap::new();
        if self.ranges.is_empty() {
            return Ok(counts);
        }
        let without_rules = Scope::new(&ScopeConfig::default()).expect("the default scope is valid");
        let scope = self.scope;
        let count = |kv: KeyValue| {
            if scope.decide_kv(&kv) == Decision::InScope
                && let Some(header) = content::header(&encryption.keyring, &kv)
                && let Decision::Out(Reason::Rule(rule)) = content::decide(scope, &Kinds::default(), &kv.key, &header)
                && !is_cluster_local(&without_rules, &kv.key, &header)
            {
                *counts.entry(Cause::Content { rule: rule.to_owned() }).or_default() += 1;
            }
        };
        Scan::objects(primary, encryption, self.ranges, FIRST_PAGE).for_each(count).await?;
        Ok(counts)
    }
}

/// Whether a key is in the API group of a rule for `*.GROUP`, which no key range can express. True for other rules.
fn group_matches(rule: &Rule, relative: &[u8]) -> bool {
    let Some(group) = rule.text().split(' ').nth(1).and_then(|resource| resource.strip_prefix("*.")) else {
        return true;
    };
    let before = ObjectKey::parse(relative).and_then(|key| key.group?.strip_suffix(group));
    before.is_some_and(|before| before.is_empty() || before.ends_with('.'))
}

/// Whether a built-in content filter excludes an object even without the user's rule. Such an object is not user data.
fn is_cluster_local(without_rules: &Scope, key: &[u8], header: &Header) -> bool {
    matches!(
        content::decide(without_rules, &Kinds::default(), key, header),
        Decision::Out(
            Reason::RewrittenLocally
                | Reason::ElectionLock
                | Reason::ManagedEndpoints
                | Reason::PodAddresses
                | Reason::OwnInstallation
                | Reason::GlobalCluster
                | Reason::CopiedOperator
        )
    )
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::etcd::kv::printable;

    use super::*;

    /// The first key of each range that is read for these rules.
    fn ranges_read(rules: &[&str]) -> Vec<String> {
        let rules = rules.iter().map(|&rule| rule.to_owned()).collect();
        let scope = Scope::new(&ScopeConfig { rules, ..ScopeConfig::default() }).unwrap();
        let mut candidates = Candidates::new(&scope);
        for key in [
            "acme.io/widgets/apps/a",
            "configmaps/apps/a",
            "configmaps/shop/a",
            "notacme.io/widgets/apps/a",
            "secrets/apps/a",
            "serviceaccounts/kube-system/a",
        ] {
            let key = Bytes::from(format!("/registry/{key}"));
            candidates.add(&KeyValue { key, value: Bytes::new(), create_revision: 1, mod_revision: 1, lease: 0 });
        }
        candidates.ranges.iter().map(|range| printable(&range.start).replace("/registry/", "")).collect()
    }

    #[test]
    fn reads_only_resources_that_a_content_rule_can_match() {
        assert_eq!(ranges_read(&["exclude secrets name=b"]), [""; 0]);
        assert_eq!(ranges_read(&["exclude secrets label=a=b", "exclude secrets owner=A/b"]), ["secrets/apps/a"]);
        assert_eq!(ranges_read(&["exclude configmaps namespace=shop label=a=b"]), ["configmaps/shop/a"]);
        assert_eq!(ranges_read(&["exclude *.acme.io label=a=b"]), ["acme.io/widgets/apps/a"]);
        assert_eq!(ranges_read(&["exclude * label=a=b"]).len(), 4);
    }
}
