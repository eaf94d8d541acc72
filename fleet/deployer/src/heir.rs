//! Takes over what the other cluster of a pair has deployed. The synchronizer copies the objects with their ownership marks,
//! which name that cluster's dedicated namespace.

use std::collections::BTreeMap;

use etcd_sync_fleet_core::distribution::deploy::deletion::LiveObject;
use etcd_sync_fleet_core::distribution::deploy::ledger::Ledger;
use etcd_sync_fleet_core::distribution::names::label_value;
use etcd_sync_fleet_core::distribution::planner::Origin;
use etcd_sync_fleet_core::names::CLUSTER_ID_LABEL;
use kube::ResourceExt;
use tokio::sync::OnceCell;

use crate::child::Child;
use crate::error::Result;
use crate::ledger;
use crate::parent::{Kind, Parent};

/// Decides which ownership marks one Description or HelmRelease inherits.
pub(crate) struct Heir<'a> {
    child: &'a Child,
    namespace: &'a str,
    cluster_id: Option<String>,
    /// The UID of its Subscription.
    pub subscription: Option<String>,
    ledger: OnceCell<Ledger>,
}

impl<'a> Heir<'a> {
    pub fn new<K: Kind>(parent: &'a Parent, child: &'a Child, object: &K) -> Heir<'a> {
        Heir {
            child,
            namespace: &parent.namespace,
            cluster_id: object.labels().get(CLUSTER_ID_LABEL).cloned(),
            subscription: subscription_uid(object.annotations()),
            ledger: OnceCell::new(),
        }
    }

    /// Whether a mark names the same Subscription, and the dedicated namespace of the other cluster.
    pub async fn inherits(&self, namespace: &str, subscription: Option<&str>) -> Result<bool> {
        if namespace == self.namespace || subscription.is_none() || subscription != self.subscription.as_deref() {
            return Ok(false);
        }
        let ledger = self.ledger.get_or_try_init(|| ledger::read(self.child)).await?;
        Ok(!ledger.is_of_other_child(namespace, self.cluster_id.as_deref()))
    }

    /// Replaces the other cluster's dedicated namespace in `live.description` by its own. Returns whether it did.
    pub async fn adopt(&self, live: &mut LiveObject) -> Result<bool> {
        let Some((namespace, name)) = live.description.as_ref().and_then(|owner| owner.split_once('.')) else {
            return Ok(false);
        };
        let is_inherited = self.inherits(namespace, live.subscription.as_deref()).await?;
        if is_inherited {
            live.description = Some(format!("{}.{name}", self.namespace));
        }
        Ok(is_inherited)
    }
}

/// The UID of the Subscription that has produced a Description or a HelmRelease.
pub(crate) fn subscription_uid(annotations: &BTreeMap<String, String>) -> Option<String> {
    Origin::of(annotations).map(|origin| label_value(&origin.uid))
}
