//! Keeps the hub's copies of the ManagedClusters and their heartbeats current.

use std::fmt::Debug;
use std::future::ready;

use common_runtime::clock;

use etcd_sync_fleet_api::cluster::Lease;
use etcd_sync_fleet_api::{ManagedCluster, StateLog, WatchBackoff};
use etcd_sync_fleet_core::names;
use futures_util::{Stream, StreamExt};
use k8s_openapi::jiff::Timestamp;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::reflector::store::Writer;
use kube::runtime::watcher::{Config, Event};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;

use crate::context::Hub;

/// Fills the store behind [`Hub::clusters`]. Never returns.
pub async fn follow_clusters(hub: &Hub, mut writer: Writer<ManagedCluster>) {
    let store = writer.as_reader();
    let identity = |cluster: &ManagedCluster| (cluster.spec.cluster_id.clone(), cluster.user_name());
    let on_event = |event: Event<ManagedCluster>| {
        let may_revoke = match &event {
            Event::Apply(new) => {
                store.get(&ObjectRef::from_obj(new)).is_some_and(|old| identity(&old) != identity(new))
            }
            Event::Delete(cluster) => {
                hub.heartbeats().forget(&cluster.namespace().unwrap_or_default());
                true
            }
            Event::InitDone => true,
            Event::Init | Event::InitApply(_) => false,
        };
        writer.apply_watcher_event(&event);
        if may_revoke {
            hub.revocations.send_replace(());
        }
    };
    watch_events(Api::all(hub.client.clone()), Config::default()).map(on_event).collect().await
}

/// Records the renewals of the agents' Leases. Never returns.
pub async fn follow_heartbeats(hub: &Hub) {
    let on_event = |event| {
        if let Event::Apply(lease) | Event::InitApply(lease) = event {
            record_heartbeat(hub, &lease);
        }
    };
    let config = Config::default().fields(&format!("metadata.name={}", names::AGENT_LEASE));
    watch_events(Api::all(hub.client.clone()), config).map(on_event).collect().await
}

/// Records the state of one Lease.
pub fn record_heartbeat(hub: &Hub, lease: &Lease) {
    if let (Some(namespace), Some(renewed)) = (&lease.metadata.namespace, &lease.spec.renew_time) {
        hub.heartbeats().observe(namespace, renewed.0, Timestamp::now(), clock::elapsed_ms());
    }
}

/// Logs the failure of a watch. An expired resource version is routine, and only causes a new list.
pub fn log_watch_error(log: &mut StateLog, resource: &str, error: &watcher::Error) {
    if !matches!(error, watcher::Error::WatchError(status) if status.code == 410) {
        log.log_failure(format!("cannot watch {resource}: {error}; run `etcd-sync-hub check`"));
    }
}

/// The events of a watch that never ends. Its failures are logged.
pub fn watch_events<K>(api: Api<K>, config: Config) -> impl Stream<Item = Event<K>> + Send
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let mut log = StateLog::default();
    watcher(api, config).backoff(WatchBackoff::default()).filter_map(move |event| {
        match &event {
            // `Init` precedes every list attempt, so it does not show that the watch has recovered.
            Ok(Event::Init) => {}
            Ok(_) => _ = log.record_success(),
            Err(error) => log_watch_error(&mut log, &K::plural(&()), error),
        }
        ready(event.ok())
    })
}
