//! Summarizes the Subscriptions for the web page. They are listed on demand, without a watch.

use std::time::{Duration, Instant};

use anyhow::Result;
use etcd_sync_fleet_api::Collection;
use etcd_sync_fleet_api::apps::{Base, Subscription};
use etcd_sync_fleet_core::distribution::overview::Overview;
use etcd_sync_fleet_core::distribution::planner::Stored;
use kube::Resource;
use kube::api::ListParams;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::sync::Mutex;

use crate::context::Hub;

/// All viewers share one result for this time.
const MAX_AGE: Duration = Duration::from_secs(2);
const PAGE_SIZE: u32 = 200;

/// The last result, as JSON.
#[derive(Default)]
pub struct Cache(Mutex<Option<(Instant, Vec<u8>)>>);

impl Cache {
    pub async fn document(&self, hub: &Hub) -> Result<Vec<u8>> {
        let mut last = self.0.lock().await;
        if let Some((_, document)) = last.as_ref().filter(|(expiry, _)| *expiry > Instant::now()) {
            return Ok(document.clone());
        }
        let started = Instant::now();
        let mut overview = Overview::default();
        if hub.gates.deployer {
            for cluster in hub.clusters() {
                let name = cluster.metadata.name.clone().unwrap_or_default();
                overview.add_cluster(cluster.metadata.namespace.clone().unwrap_or_default(), name, cluster.is_silent());
            }
            list::<Base, _>(hub, |base| overview.add_base(base)).await?;
            list::<Subscription, _>(hub, |subscription| overview.add_subscription(subscription)).await?;
        }
        let document = serde_json::to_vec(&overview.table())?;
        // Cache slow results for longer, to limit the load on the API server of a large fleet.
        *last = Some((Instant::now() + MAX_AGE.max(started.elapsed() * 10), document.clone()));
        Ok(document)
    }
}

async fn list<K: Resource<DynamicType = ()>, T: DeserializeOwned + Default>(
    hub: &Hub,
    on_item: impl FnMut(Stored<IgnoredAny, T>),
) -> Result<()> {
    let params = ListParams::default().limit(PAGE_SIZE);
    Ok(Collection::of::<K>("parent", hub.client.clone()).for_each(None, params, on_item).await?)
}
