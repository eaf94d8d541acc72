//! Keeps the child's [`Ledger`] in a ConfigMap, and refuses a state that is older than the accepted one.

use etcd_sync_fleet_core::distribution::deploy::ledger::{self, Entry, Ledger, Verdict};
use etcd_sync_fleet_core::distribution::names::CONFIRM_OLDER_ANNOTATION;
use etcd_sync_fleet_core::distribution::planner::Origin;
use etcd_sync_fleet_core::names::{CLUSTER_ID_LABEL, CLUSTER_LOCAL_LABEL};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{Map, Value, json};

use crate::child::Child;
use crate::error::{Error, Result};
use crate::parent::{Kind, Parent};

const NAME: &str = "etcd-sync-deployed";
const PATH: &str = "/api/v1/namespaces/kube-public/configmaps/etcd-sync-deployed";

/// A state that may be applied once it is recorded.
pub(crate) struct Acceptance {
    /// Whether the child has accepted the state before, although the parent's status does not show that.
    pub is_forgotten: bool,
    /// The time that the parent has.
    stored_at: i64,
    entry: Entry,
    key: String,
    ledger: Ledger,
}

/// Reads the ledger. An entry that cannot be parsed stops the deployment, because it may be newer.
pub(crate) async fn read(child: &Child) -> Result<Ledger> {
    let config_map = child.get("read the ledger of deployments", PATH).await?.unwrap_or_default();
    let entries = config_map["data"].as_object().into_iter().flatten().map(|(key, text)| {
        let malformed =
            || Error::Failed(format!("the ConfigMap kube-public/{NAME} is malformed; delete it in the child"));
        let entry = text.as_str().and_then(|text| serde_json::from_str(text).ok()).ok_or_else(malformed)?;
        Ok((key.clone(), entry))
    });
    entries.collect::<Result<_>>().map(Ledger)
}

/// Fails if the state with this digest and `status.acceptedAt` is older than the one that the child has accepted.
pub(crate) async fn accept<K: Kind>(
    parent: &Parent,
    child: &Child,
    object: &K,
    digest: String,
    accepted_at: Option<i64>,
) -> Result<Acceptance> {
    let ledger = read(child).await?;
    let key = ledger::key(&parent.namespace, &K::kind(&()), &object.name_any());
    let origin = Origin::of(object.annotations());
    let stored_at = accepted_at.unwrap_or_default();
    let wanted = Entry {
        uid: object.uid().unwrap_or_default(),
        subscription: origin.as_ref().map(|origin| origin.uid.clone()),
        subscription_name: origin.as_ref().map(|origin| origin.subscription.clone()),
        edited_at: origin.as_ref().and_then(Origin::edited_ms),
        cluster_id: object.labels().get(CLUSTER_ID_LABEL).cloned(),
        digest,
        accepted_at: stored_at,
    };
    let confirmed = object.annotations().get(CONFIRM_OLDER_ANNOTATION).and_then(|value| value.parse().ok());
    let (accepted_at, is_forgotten) =
        match ledger::decide(&wanted, ledger.0.get(&key), confirmed, Timestamp::now().as_millisecond()) {
            Verdict::Known { accepted_at, is_forgotten } => (accepted_at, is_forgotten),
            Verdict::New { accepted_at } => (accepted_at, false),
            Verdict::Older => return Err(older_state_error(parent, object, origin)),
        };
    Ok(Acceptance { is_forgotten, stored_at, entry: Entry { accepted_at, ..wanted }, key, ledger })
}

impl Acceptance {
    /// Writes the time to the parent and then to the child, so that the ledger is never ahead of an intact parent.
    pub async fn record<K: Kind>(self, parent: &Parent, child: &Child, object: &mut K) -> Result<()> {
        if self.stored_at != self.entry.accepted_at {
            *object = parent.write_status(object, json!({"acceptedAt": self.entry.accepted_at})).await?;
        }
        if self.ledger.0.get(&self.key) == Some(&self.entry) {
            return Ok(());
        }
        let what = "write the ledger of deployments";
        if self.ledger.0.is_empty() {
            // Unlike a creation, an apply can be permitted for one name.
            let metadata = json!({"name": NAME, "labels": {CLUSTER_LOCAL_LABEL: "true"}});
            child.apply(what, PATH, &json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})).await?;
        }
        let expired = self.ledger.expired(Timestamp::now().as_millisecond());
        let mut data = Map::from_iter(expired.map(|key| (key.clone(), Value::Null)));
        data.insert(self.key, json!(self.entry).to_string().into());
        child.merge(what, PATH, &json!({"data": data})).await
    }
}

fn older_state_error<K: Kind>(parent: &Parent, object: &K, origin: Option<Origin>) -> Error {
    let target = match origin {
        Some(Origin { subscription, .. }) => {
            format!("subscriptions.apps.clusternet.io -n {} {}", subscription.namespace, subscription.name)
        }
        None => format!("{}.apps.clusternet.io -n {} {}", K::plural(&()), parent.namespace, object.name_any()),
    };
    Error::Waiting(format!(
        "the parent's state is older than the child's, as after a failover or a restore that lost an edit, so the child keeps \
         what runs. Repeat the lost edit, or apply the older state with `kubectl annotate --overwrite {target} \
         {CONFIRM_OLDER_ANNOTATION}=$(date +%s)`"
    ))
}
