//! Turns changes in the parent into requests to plan again.

use std::collections::HashMap;
use std::fmt::Debug;
use std::future::ready;

use etcd_sync_fleet_api::apps::{
    Base, Description, Globalization, HelmChart, HelmRelease, Localization, Manifest, Reference, Subscription,
};
use etcd_sync_fleet_api::services::{EndpointSlice, watch_changes};
use etcd_sync_fleet_api::{ManagedCluster, MetadataOf};
use etcd_sync_fleet_core::distribution::names::{CONFIG_NAME_LABEL, label_value};
use etcd_sync_fleet_core::distribution::planner::Origin;
use futures_util::stream::{BoxStream, select_all};
use futures_util::{Stream, StreamExt};
use k8s_openapi::api::core::v1::Service;
use kube::api::ObjectMeta;
use kube::runtime::watcher::{Config, Event};
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;

use super::read::{Reader, summary};
use crate::cache::watch_events;

/// The Subscriptions that a change can affect.
pub enum Trigger {
    /// One Subscription, which may be missing.
    Subscription(Reference),
    /// Subscriptions with a feed whose name has this label value.
    Feed(String),
    /// Subscriptions that list a ServiceImport.
    Services,
    /// Subscriptions whose last plan depended on other Subscriptions.
    Peers,
    /// Every Subscription.
    All,
}

type Triggers = BoxStream<'static, Trigger>;

/// Watches all inputs except pull Secrets. The stream never ends.
pub fn watch_all(reader: &Reader) -> impl Stream<Item = Trigger> + Unpin + use<> {
    let client = &reader.parent.client();
    let subscription_trigger =
        |meta: ObjectMeta| Some(Trigger::Subscription(Reference { namespace: meta.namespace?, name: meta.name? }));
    let owner_trigger = |meta: ObjectMeta| Some(Trigger::Subscription(Origin::of(&meta.annotations?)?.subscription));
    let manifests = Api::<MetadataOf<Manifest>>::namespaced(client.clone(), reader.reserved_namespace);
    let mut streams = vec![
        metadata::<Subscription>(client, "", subscription_trigger),
        metadata::<Subscription>(client, "", |_| Some(Trigger::Peers)),
        metadata::<Base>(client, "", owner_trigger),
        metadata::<Description>(client, "", owner_trigger),
        metadata::<HelmRelease>(client, "", owner_trigger),
        metadata::<HelmChart>(client, "", |meta| Some(Trigger::Feed(label_value(&meta.name?)))),
        metadata::<Globalization>(client, "", |_| Some(Trigger::All)),
        metadata::<Localization>(client, "", |_| Some(Trigger::All)),
        watch(manifests, "", |manifest, _| manifest.labels().get(CONFIG_NAME_LABEL).cloned().map(Trigger::Feed)),
        clusters(client),
    ];
    if reader.services {
        let selector = etcd_sync_fleet_core::services::IMPORT_LABEL;
        streams.push(metadata::<Service>(client, selector, |_| Some(Trigger::Services)));
        streams.push(watch_changes::<EndpointSlice>(client.clone(), selector).map(|_| Trigger::Services).boxed());
    }
    select_all(streams)
}

/// Watches ManagedClusters, ignoring the frequent status updates that cannot affect a plan.
fn clusters(client: &Client) -> Triggers {
    let mut known_clusters = HashMap::new();
    watch(Api::<ManagedCluster>::all(client.clone()), "", move |cluster, is_deleted| {
        let key = (cluster.namespace(), cluster.name_any());
        let new = summary(&cluster);
        let old = if is_deleted { known_clusters.remove(&key) } else { known_clusters.insert(key, new.clone()) };
        (is_deleted || old != Some(new)).then_some(Trigger::All)
    })
}

fn metadata<K>(client: &Client, labels: &str, trigger: fn(ObjectMeta) -> Option<Trigger>) -> Triggers
where
    K: Resource<DynamicType = ()> + Clone + Debug + Send + 'static,
{
    watch(Api::<MetadataOf<K>>::all(client.clone()), labels, move |object, _| trigger(object.metadata))
}

/// Calls `trigger` with each changed object and whether it was deleted.
fn watch<K>(api: Api<K>, labels: &str, mut trigger: impl FnMut(K, bool) -> Option<Trigger> + Send + 'static) -> Triggers
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let on_event = move |event| {
        ready(match event {
            Event::Init => None,
            Event::InitApply(object) | Event::Apply(object) => trigger(object, false),
            Event::Delete(object) => trigger(object, true),
            // Plan all Subscriptions after a relist, because a list does not show the objects that were deleted meanwhile.
            Event::InitDone => Some(Trigger::All),
        })
    };
    watch_events(api, Config::default().labels(labels)).filter_map(on_event).boxed()
}
