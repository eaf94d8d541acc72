//! Finds the objects in the platform's namespace that a switch would leave behind without a known reason.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use common_etcd::Error;
use common_kms::Encryption;
use common_text::{count, first};
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::Header;
use etcd_sync_core::scope::platform::{Membership, NAMESPACE, is_marked_as_global};
use etcd_sync_core::scope::{Decision, Reason, Scope, content};
use etcd_sync_model::findings::{Check, Finding, WarningId};
use etcd_sync_pair::cluster::{platform, workload_clusters};
use etcd_sync_pair::pair::Pair;
use futures_util::TryStreamExt;

/// The most objects that a finding names.
const NAMED_MAX: usize = 5;

/// Collects the primary's keys that neither the scope nor a profile explains.
pub(super) struct Unexplained<'a> {
    scope: &'a Scope,
    keys: Vec<Bytes>,
}

impl<'a> Unexplained<'a> {
    pub fn new(scope: &'a Scope) -> Self {
        Unexplained { scope, keys: Vec::new() }
    }

    pub fn add(&mut self, kv: &KeyValue) {
        let scope = self.scope;
        let Some(object) = scope.object_key(&kv.key).filter(|object| object.namespace == Some(NAMESPACE)) else {
            return;
        };
        let may_be_skipped = match scope.decide(&kv.key) {
            Decision::Out(reason) => matches!(reason, Reason::ExcludedNamespace(_)),
            // The check `rules` names the objects of Cluster API.
            Decision::InScope => object.group.is_none() && scope.depends_on_membership(&kv.key),
        };
        let is_explained = kv.lease != 0
            || scope.is_cluster_local(&kv.key)
            || scope.expects_surplus(&kv.key)
            || scope.is_own_platform_object(&kv.key);
        if may_be_skipped && !is_explained {
            self.keys.push(Bytes::copy_from_slice(&kv.key));
        }
    }

    /// The names of the objects that the standby lacks, by resource. Empty where the platform is not installed.
    pub async fn left_behind(
        self,
        pair: &Pair,
        encryption: &Encryption,
    ) -> Result<BTreeMap<String, Vec<String>>, Error> {
        let Unexplained { scope, mut keys } = self;
        let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let prefixes = Vec::from_iter(scope.kubernetes_prefixes());
        if keys.is_empty() || !platform::is_installed(&pair.primary, &prefixes).await? {
            return Ok(found);
        }
        let objects = workload_clusters::read_pair(pair, scope, encryption).await?;
        keys.retain(|key| !scope.in_scope(key) || objects.membership_of_key(key) == Membership::Unknown);
        let mut exists = pair.standby.exist(keys.clone()).await?.into_iter();
        keys.retain(|_| exists.next() != Some(true));
        let copied = objects
            .iter()
            .filter(|(object, membership)| *membership == Membership::Workload && scope.in_scope(&object.key));
        let copied_uids = copied.filter_map(|(object, _)| Some(object.header.as_ref()?.uid.as_str())).collect();
        let mut values = pair.primary.get_many(keys, 0);
        while let Some(value) = values.try_next().await? {
            let Some(kv) = value else { continue };
            encryption.unwrap_keys(std::slice::from_ref(&kv)).await;
            let is_own = content::header(&encryption.keyring, &kv)
                .is_some_and(|header| is_made_on_site(scope, &header, &copied_uids));
            if let Some(object) = scope.object_key(&kv.key).filter(|_| !is_own) {
                let names = found.entry(printable(object.resource_name().as_bytes())).or_default();
                names.push(printable(object.name.as_bytes()));
            }
        }
        Ok(found)
    }
}

/// Whether each site makes such an object for itself. A dependent follows an owner that is not copied, which is reported
/// if it is missing.
fn is_made_on_site(scope: &Scope, header: &Header, copied_uids: &HashSet<&str>) -> bool {
    content::owners(header).iter().any(|owner| !copied_uids.contains(owner.uid.as_str()))
        || is_marked_as_global(header)
        || content::cluster_specific_reason(scope.profiles(), header).is_some()
}

/// One warning for each resource.
pub(super) fn findings(left_behind: &BTreeMap<String, Vec<String>>) -> impl Iterator<Item = Finding> {
    left_behind.iter().map(|(resource, names)| {
        let objects = count(names.len() as u64, "object");
        let named = first(names, names.len() as u64, NAMED_MAX);
        Finding::warn(
            Check::Filtered,
            WarningId::LeftBehind.about(&[resource, &objects, &named]),
            format!("not synchronized, and only on the primary: {objects} of {resource} in {NAMESPACE} ({named})"),
            format!(
                "if the new primary needs one, create it on the standby, or add the rule `include {resource} \
                 namespace={NAMESPACE} name=NAME`. Otherwise add that rule with `exclude`"
            ),
        )
    })
}
