//! Watches the Links of all namespaces. Unlike a reflector, it keeps a bounded amount of data for each cluster.

use std::pin::pin;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use common_runtime::clock::now_ms;
use common_runtime::lock;
use common_runtime::retry::Backoff;
use common_text::causes;
use etcd_sync_fleet_api::link::UntrustedLink;
use etcd_sync_fleet_core::link::{Index, LINKS_PER_CLUSTER_MAX, Overview};
use futures_util::StreamExt;
use kube::api::ListParams;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, ResourceExt};
use tokio::time::{Instant as Deadline, sleep, sleep_until};
use tracing::warn;

use super::source::{self, PAGE_SIZE};
use crate::context::Hub;

/// The index is still served for this time after the watch fails, so that a routine relist does not reset alerts.
const OUTAGE_GRACE: Duration = Duration::from_secs(10);

/// The interval for relisting namespaces that had more than `LINKS_PER_CLUSTER_MAX` Links.
const RELIST_INTERVAL: Duration = Duration::from_secs(1);

const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(5);

/// The current Links.
#[derive(Default)]
pub struct Cache(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    index: Index,
    is_listed: bool,
    failed_at: Option<Instant>,
}

impl Cache {
    /// The ranked links, or `None` if they are not known.
    pub fn overview(&self, hub: &Hub) -> Option<Overview> {
        let clusters = hub.is_synced().then(|| hub.clusters())?;
        let clusters = clusters.iter().map(|cluster| source::cluster(cluster, hub.last_heartbeat(cluster))).collect();
        let contents = lock(&self.0);
        let is_current = contents.is_listed && contents.failed_at.is_none_or(|at| at.elapsed() < OUTAGE_GRACE);
        is_current.then(|| Overview::new(&contents.index, clusters, now_ms().get()))
    }

    /// Keeps the cache current. It relists after every failure, because a resumed watch sends no event that shows its
    /// recovery.
    pub async fn run(&self, client: &Client) -> ! {
        let mut backoff = Backoff::exponential(RETRY_FIRST, RETRY_MAX);
        let mut failures = 0_u64;
        loop {
            let Err(error) = self.watch(client).await;
            lock(&self.0).failed_at.get_or_insert_with(|| {
                failures = 0;
                backoff.reset();
                Instant::now()
            });
            failures += 1;
            // Warn only on the second failure. A single failure is routine, for example when a resource version
            // expires.
            if failures == 2 {
                warn!(error = causes(error.as_ref()), "cannot watch Links; retrying");
            }
            sleep(backoff.next_pause()).await;
        }
    }

    async fn watch(&self, client: &Client) -> Result<!> {
        let config = watcher::Config::default().page_size(PAGE_SIZE);
        let mut events = pin!(watcher::watcher(Api::<UntrustedLink>::all(client.clone()), config));
        let mut listed = Index::default();
        let mut refill_at = Deadline::now();
        loop {
            let event = tokio::select! {
                event = events.next() => event.context("the watch ended")??,
                () = sleep_until(refill_at) => {
                    self.relist_incomplete_namespace(client).await?;
                    refill_at = Deadline::now() + RELIST_INTERVAL;
                    continue;
                }
            };
            match event {
                Event::Init => listed = Index::default(),
                Event::InitApply(link) => {
                    source::insert(&mut listed, &link);
                    // A child with many Links makes the list slow. Extend the grace period while the list progresses,
                    // so that the old index is still served.
                    if let Some(at) = lock(&self.0).failed_at.as_mut().filter(|at| at.elapsed() < OUTAGE_GRACE) {
                        *at = Instant::now();
                    }
                }
                Event::InitDone => {
                    *lock(&self.0) = Contents { index: std::mem::take(&mut listed), is_listed: true, failed_at: None }
                }
                Event::Apply(link) => source::insert(&mut lock(&self.0).index, &link),
                Event::Delete(link) => {
                    lock(&self.0).index.remove(&link.namespace().unwrap_or_default(), &link.name_any())
                }
            }
        }
    }

    /// Relists one namespace whose Links were dropped at the per-cluster limit, if there is room for them now.
    async fn relist_incomplete_namespace(&self, client: &Client) -> Result<()> {
        let Some(namespace) = lock(&self.0).index.next_incomplete() else { return Ok(()) };
        let api = Api::<UntrustedLink>::namespaced(client.clone(), &namespace);
        let params = ListParams::default().limit(LINKS_PER_CLUSTER_MAX as u32 + 1);
        let links = common_kube::request("parent", "list Links", api.list(&params)).await?;
        let index = &mut lock(&self.0).index;
        index.clear(&namespace);
        links.iter().for_each(|link| source::insert(index, link));
        Ok(())
    }
}
