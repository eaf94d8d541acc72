//! Keeps the record of the [applications in the primary's namespace `default`](etcd_sync_core::link::default_namespace).
//! The pair is not protected while it exists, and a failover names them without the primary.

use std::sync::Arc;
use std::time::Duration;

use common_etcd::{Error, Etcd, WatchMessage};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue};
use etcd_sync_core::link::default_namespace::{
    DEFAULT_NAMESPACE, DefaultObjects, built_in_directories, is_undecided, may_be_application,
};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::CRDS;
use etcd_sync_pair::cluster::read::Scan;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::context::TaskContext;
use crate::record::store;

const KEYS_PAGE: i64 = 5_000;
/// The first pages of all resources are read together, so they are small.
const VALUES_PAGE: i64 = 10;
/// The pause after an update is this multiple of its time, within the limits.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Reads the namespace whenever the primary's watch shows that the list may have changed. Clones share their state.
#[derive(Clone)]
pub(super) struct DefaultObjectTracker {
    scope: Arc<Scope>,
    outdated: Arc<Notify>,
}

impl DefaultObjectTracker {
    pub(super) fn new(scope: Arc<Scope>) -> Self {
        DefaultObjectTracker { scope, outdated: Arc::default() }
    }

    /// Notes a new watch of the primary, which may have skipped changes.
    pub(super) fn on_watch(&self) {
        self.outdated.notify_one();
    }

    pub(super) fn on_message(&self, message: &WatchMessage) {
        let WatchMessage::Events { events, .. } = message else { return };
        let is_edit = |event: &Event| matches!(event, Event::Put(kv) if kv.create_revision != kv.mod_revision);
        if events.iter().any(|event| !is_edit(event) && may_be_application(&self.scope, event.key())) {
            self.outdated.notify_one();
        }
    }

    /// Keeps the record up to date until it is dropped.
    pub(super) async fn record(self, TaskContext { pair, encryption, fence, .. }: TaskContext) {
        while self.scope.has_kubernetes() {
            let began = Instant::now();
            let update = async {
                let found = self.read(&pair.primary, &encryption).await?;
                store(&pair.standby, &fence, &pair.keys.default_objects, (found.count > 0).then(|| found.encode()))
                    .await
            };
            if let Err(error) = Box::pin(update).await {
                debug!(%error, "cannot record the applications in the namespace default");
                self.outdated.notify_one();
            }
            sleep((PAUSE_FACTOR * began.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX)).await;
            self.outdated.notified().await;
        }
    }

    async fn read(&self, primary: &Etcd, encryption: &Encryption) -> Result<DefaultObjects, Error> {
        let scope = &*self.scope;
        let mut found = DefaultObjects::default();
        if is_undecided(scope) {
            let objects = Scan::objects(primary, encryption, namespace_ranges(primary, scope).await?, VALUES_PAGE);
            objects.for_each(|kv| found.add(scope, &encryption.keyring, &kv)).await?;
        }
        Ok(found)
    }
}

/// The namespace's range of each resource that counts.
async fn namespace_ranges(primary: &Etcd, scope: &Scope) -> Result<Vec<KeyRange>, Error> {
    let directory_of = |crd: KeyValue| {
        let (plural, group) = scope.object_key(&crd.key)?.name.split_once('.')?;
        Some(format!("{group}/{plural}/"))
    };
    let custom: Vec<String> = Scan::keys(primary, scope.ranges_below(CRDS), KEYS_PAGE).filter_map(directory_of).await?;
    let directories = built_in_directories().map(String::from).chain(custom);
    Ok(directories.flat_map(|directory| scope.ranges_below(&format!("{directory}{DEFAULT_NAMESPACE}/"))).collect())
}
