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
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::pods::{PODS, PodRules};
use futures_util::TryStreamExt;

use super::Pods;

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
        let copied = copied_owners(primary, scope, &batch).await?;
        for pod in &batch {
            let owners = content::header(&Keyring::none(), pod).map(|header| header.owners).unwrap_or_default();
            if !owners.iter().any(|owner| copied.contains(&owner.uid)) {
                own.extend(scope.prefix_and_namespace(&pod.key).map(|(_, namespace)| namespace.to_owned()));
            }
        }
    }
    Ok(Guards { pods: PodRules::running(own.into_iter().collect()), ..wanted })
}

/// The UIDs that the primary has under the names of these pods' owners.
async fn copied_owners(primary: &Etcd, scope: &Scope, pods: &[KeyValue]) -> Result<BTreeSet<String>, Error> {
    let keyring = Keyring::none();
    let mut keys: BTreeSet<Bytes> = BTreeSet::new();
    for pod in pods {
        for owner in content::header(&keyring, pod).map(|header| header.owners).unwrap_or_default() {
            keys.extend(Kinds::default().keys_of(scope, &owner, &pod.key));
        }
    }
    let found: Vec<Option<KeyValue>> = primary.get_many(keys, 0).try_collect().await?;
    Ok(found.iter().flatten().filter_map(|owner| content::header(&keyring, owner)).map(|owner| owner.uid).collect())
}
