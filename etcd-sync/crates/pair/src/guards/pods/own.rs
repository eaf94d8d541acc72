//! Finds the namespaces of the standby's own installation before the first sync.

use std::collections::BTreeSet;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::passive::Guards;
use etcd_sync_core::link::pods::is_blocked;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::object::Owner;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::pods::{PODS, PodRules};

use super::Pods;
use crate::cluster::read::get_existing;

/// Like [`Guards::wanted`]. Without `--run-namespace`, a new link also runs the namespaces in which the standby has
/// pods of its own. The pods of copied workloads, which an earlier link can leave behind, do not count.
pub async fn wanted_guards(
    Sides { primary, standby }: Sides<&Etcd>,
    scope: &Scope,
    recorded: Option<&Checkpoint>,
) -> Result<Guards, Error> {
    let wanted = Guards::wanted(scope, recorded);
    if recorded.is_some() || scope.run_setting().is_some() || !wanted.mode.is_passive() {
        return Ok(wanted);
    }
    let scope = &wanted.apply(scope);
    let pods = Pods { etcd: standby, scope, encryption: &Encryption::none() };
    let mut batches = pods.batches(PODS, is_blocked);
    let mut own = BTreeSet::new();
    while let Some(batch) = batches.next().await? {
        let owners_of =
            |pod: &KeyValue| content::header(&Keyring::none(), pod).map(|header| header.owners).unwrap_or_default();
        let batch: Vec<_> = batch.into_iter().map(|pod| (owners_of(&pod), pod)).collect();
        let copied = copied_owners(primary, scope, &batch).await?;
        for (owners, pod) in &batch {
            if !owners.iter().any(|owner| copied.contains(&owner.uid)) {
                own.extend(scope.prefix_and_namespace(&pod.key).map(|(_, namespace)| namespace.to_owned()));
            }
        }
    }
    Ok(Guards { pods: PodRules::running(own.into_iter().collect()), ..wanted })
}

/// The UIDs that the primary has under the names of these pods' owners.
async fn copied_owners(
    primary: &Etcd,
    scope: &Scope,
    pods: &[(Vec<Owner>, KeyValue)],
) -> Result<BTreeSet<String>, Error> {
    let mut keys: BTreeSet<Bytes> = BTreeSet::new();
    for (owners, pod) in pods {
        keys.extend(owners.iter().flat_map(|owner| Kinds::default().keys_of(scope, owner, &pod.key)));
    }
    let found = get_existing(primary, Vec::from_iter(keys), 0).await?;
    Ok(found.iter().filter_map(|owner| content::header(&Keyring::none(), owner)).map(|owner| owner.uid).collect())
}
