//! Lists all copied objects through the standby's API server, after each copy and each key rotation. One unreadable
//! value makes a whole resource fail, which could otherwise stay unnoticed until a switch.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common_etcd::{Error, Etcd};
use common_kube::Cluster;
use common_kube::discovery::discover;
use common_runtime::clock::now_ms;
use common_runtime::retry;
use etcd_sync_config::ApiServers;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::{Fence, is_standby};
use etcd_sync_core::link::read_back::{ReadBack, Unreadable};
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::directory::{directory, resource_name};
use etcd_sync_inspect::kinds::read_kind;
use etcd_sync_pair::link::sample;
use etcd_sync_pair::{SampleTarget, resource};
use etcd_sync_state::findings::read_back::REMEDY;
use tokio::time::sleep;
use tracing::{debug, error, info};

use super::health::Health;

/// Polling interval for the end of the copy and for new encryption keys.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Delay before a failed check is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Attempts at listing a resource. Lists can fail briefly after an API server has received thousands of objects.
const TRIES: usize = 3;
const TRIES_PAUSE: Duration = Duration::from_secs(5);

/// Runs the check during one session.
pub(super) struct Reader {
    pub standby: Etcd,
    pub fence: Fence,
    pub scope: Arc<Scope>,
    pub api_servers: ApiServers,
    pub keyring: Arc<Keyring>,
    pub health: Arc<Health>,
}

impl Reader {
    /// Waits until the session streams, then checks until everything is readable. Repeats for each new encryption key.
    pub async fn run(self, begins_with_copy: bool) {
        if begins_with_copy {
            // The copy invalidates the stored result.
            self.write(Op::Delete { key: self.fence.keys.read_back.clone() }).await;
            self.health.set_unreadable(None);
        }
        while self.health.snapshot().phase != Some(Phase::Streaming) || self.health.snapshot().paused.is_some() {
            sleep(POLL_INTERVAL).await;
        }
        let mut previous = self.stored_result().await;
        // Plain etcd data has no API server to check.
        if previous.is_none() && self.synchronized_resources().await.is_ok_and(|written| written.is_empty()) {
            return;
        }
        loop {
            let keys = self.keys();
            if previous.as_ref().is_some_and(|previous| previous.has_passed(&keys)) {
                self.health.set_unreadable(Some(0));
                sleep(POLL_INTERVAL).await;
                continue;
            }
            if previous.as_ref().is_some_and(|previous| previous.has_passed(&previous.keys)) {
                // The first value with a new key was just decrypted. Give it time to reach the standby.
                sleep(TRIES_PAUSE).await;
            }
            let found = self.check(previous.as_ref(), keys).await;
            if self.api_servers.standby.is_none() && self.api_servers.standby_kubeconfig.is_none() {
                return;
            }
            if !found.has_passed(&found.keys) {
                sleep(RETRY_INTERVAL).await;
            }
            previous = Some(found);
        }
    }

    /// Reads the stored result, and retries until the standby answers. Without it, an inconclusive check would erase
    /// the resources that an earlier one found unreadable.
    async fn stored_result(&self) -> Option<ReadBack> {
        loop {
            match self.standby.get(&self.fence.keys.read_back).await {
                Ok((stored, _)) => return serde_json::from_slice(&stored?.value).ok(),
                Err(error) => tracing::debug!(%error, "cannot read the result of the last read-back check"),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks once, and logs and stores a changed result. `keys` are the encryption keys of the values copied so far.
    async fn check(&self, previous: Option<&ReadBack>, keys: BTreeSet<String>) -> ReadBack {
        let listed = match self.api_servers.standby_cluster().await {
            Ok(Some(cluster)) => {
                self.list_objects(&cluster, previous.filter(|previous| keys.is_subset(&previous.keys))).await
            }
            Ok(None) => Err("no API server of the standby is known: set --standby-api-server".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        let mut found =
            listed.unwrap_or_else(|why| ReadBack { not_asked: Some(why), ..previous.cloned().unwrap_or_default() });
        if found.not_asked.is_none() {
            found.keys = previous.map(|previous| previous.keys.clone()).unwrap_or_default();
            found.keys.extend(keys);
        }
        log_changes(&found, previous);
        let is_known = found.not_asked.is_none() || !found.unreadable.is_empty();
        self.health.set_unreadable(is_known.then_some(found.unreadable.len() as u64));
        let is_new = |previous: &ReadBack| {
            ReadBack { at_ms: previous.at_ms, objects: previous.objects, ..found.clone() } != *previous
        };
        if previous.is_none_or(is_new) {
            let value = serde_json::to_vec(&found).unwrap_or_default().into();
            self.write(Op::Put { key: self.fence.keys.read_back.clone(), value, lease: 0 }).await;
        }
        found
    }

    fn keys(&self) -> BTreeSet<String> {
        self.keyring.used().iter().map(ToString::to_string).collect()
    }

    /// Lists the synchronized resources, or only those that were unreadable in the previous result. Fails if the check
    /// cannot run.
    async fn list_objects(&self, cluster: &Cluster, previous: Option<&ReadBack>) -> Result<ReadBack, String> {
        let before = previous.filter(|previous| !previous.unreadable.is_empty());
        let written = self.synchronized_resources().await.map_err(|error| error.to_string())?;
        let mut found = ReadBack { objects: before.map_or(0, |previous| previous.objects), ..ReadBack::default() };
        for kind in discover(cluster).await.map_err(|error| error.to_string())?.resources {
            let resource = resource_name(&kind.group, &kind.resource);
            let is_selected =
                before.is_none_or(|previous| previous.unreadable.iter().any(|other| other.resource == resource));
            if !is_selected || !written.contains(&directory(&kind.group, &kind.resource)) {
                continue;
            }
            for left in (0..TRIES).rev() {
                // Sleep as long as each page took, to limit the load on the API server.
                let read = read_kind(cluster, &kind, 1).await;
                debug!(
                    resource,
                    objects = read.count,
                    error = read.error,
                    "listed all objects through the standby's API server"
                );
                match read.error {
                    None => found.objects += read.count,
                    Some(why) if read.is_access_error => return Err(why),
                    Some(_) if left > 0 => {
                        sleep(retry::jitter(TRIES_PAUSE)).await;
                        continue;
                    }
                    Some(why) => found.unreadable.push(Unreadable { resource: resource.clone(), why }),
                }
                break;
            }
        }
        found.at_ms = now_ms();
        Ok(found)
    }

    /// The resource directories that have keys in scope on the standby.
    async fn synchronized_resources(&self) -> Result<BTreeSet<String>, Error> {
        let mut all = BTreeSet::new();
        for prefix in self.scope.kubernetes_prefixes() {
            let sample = sample(&self.standby, prefix, &self.scope, SampleTarget::InScope).await?;
            let copied = sample.iter().filter(|kv| self.scope.in_scope(&kv.key));
            all.extend(copied.filter_map(|kv| resource(prefix, &kv.key)).map(printable));
        }
        Ok(all)
    }

    /// Writes only if this replica is still the leader and the cluster is still a standby.
    async fn write(&self, change: Op) {
        let compares = vec![is_standby(&self.fence.keys), self.fence.is_leader()];
        if let Err(error) = self.standby.txn(Txn { compares, success: vec![change], failure: vec![] }).await {
            debug!(%error, "cannot record the result of the read check on the standby's API server");
        }
    }
}

/// Logs the differences from the previous result.
fn log_changes(found: &ReadBack, previous: Option<&ReadBack>) {
    let was_logged = |kind: &Unreadable| previous.is_some_and(|previous| previous.unreadable.contains(kind));
    for kind in found.unreadable.iter().filter(|kind| !was_logged(kind)) {
        error!(
            resource = kind.resource,
            why = kind.why,
            "the standby's API server cannot read this resource: {REMEDY}"
        );
    }
    match &found.not_asked {
        Some(why) if previous.is_none_or(|previous| previous.not_asked.as_ref() != Some(why)) => {
            info!(why, "could not check whether the standby's API server can read the copied objects");
        }
        None if found.unreadable.is_empty() => {
            info!(objects = found.objects, "the standby's API server can read everything that was copied");
        }
        _ => {}
    }
}
