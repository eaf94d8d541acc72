//! Lists all copied objects through the standby's API server, after each copy and each key rotation. One unreadable
//! value makes a whole resource fail, which could otherwise stay unnoticed until a switch.

mod listing;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use etcd_sync_config::ApiServers;
use etcd_sync_core::link::read_back::{ReadBack, Unreadable};
use etcd_sync_model::findings::read_back::{REMEDY, unasked};
use tokio::time::{Instant, sleep};
use tracing::{debug, error, info, warn};

use self::listing::Lister;
use super::context::TaskContext;
use super::record;

/// Polling interval for the end of the copy and for new encryption keys.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Delay before a failed check is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The time that the first value with a new key gets to reach the standby.
const NEW_KEY_DELAY: Duration = Duration::from_secs(5);

impl TaskContext {
    /// Waits until the session streams, then checks until everything is readable. Repeats for each new encryption key.
    pub async fn read_back(self, api_servers: ApiServers, begins_with_copy: bool) {
        if begins_with_copy {
            // The copy invalidates the stored result.
            self.write_read_back(None).await;
            self.health.set(|state| state.unreadable = None);
        }
        while !self.health.read(|state| state.is_streaming()) {
            sleep(POLL_INTERVAL).await;
        }
        let mut previous = self.stored_read_back().await;
        // Plain etcd data has no API server to check.
        if previous.is_none() && self.lister().directories().await.is_ok_and(|written| written.is_empty()) {
            return;
        }
        let mut servers_read_at = Instant::now();
        loop {
            let keys = self.used_keys();
            if let Some(passed) = previous.as_ref().filter(|previous| previous.has_passed(&keys)) {
                self.health.set(|state| state.unreadable = Some(0));
                sleep(POLL_INTERVAL).await;
                if servers_read_at.elapsed() < RETRY_INTERVAL {
                    continue;
                }
                servers_read_at = Instant::now();
                // A node that was down may return with an earlier configuration.
                let pending = self.lister().pending_servers(&passed.passed_servers).await;
                if pending.is_ok_and(|pending| pending.is_empty()) && passed.unasked_servers.is_empty() {
                    continue;
                }
            } else if previous.as_ref().is_some_and(|previous| previous.has_passed(&previous.keys)) {
                sleep(NEW_KEY_DELAY).await;
            }
            let found = self.check_read_back(&api_servers, previous.as_ref(), keys).await;
            if api_servers.standby.is_none() && api_servers.standby_kubeconfig.is_none() {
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
    async fn stored_read_back(&self) -> Option<ReadBack> {
        loop {
            match self.pair.standby.get(&self.fence.keys.read_back).await {
                Ok((stored, _)) => return serde_json::from_slice(&stored?.value).ok(),
                Err(error) => tracing::debug!(%error, "cannot read the result of the last read-back check"),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks once, and logs and stores a changed result. `keys` are the encryption keys of the values copied so far.
    async fn check_read_back(
        &self,
        api_servers: &ApiServers,
        previous: Option<&ReadBack>,
        keys: BTreeSet<String>,
    ) -> ReadBack {
        let listed = match api_servers.standby_cluster().await {
            Ok(Some(cluster)) => {
                self.lister().list(&cluster, previous.filter(|previous| keys.is_subset(&previous.keys))).await
            }
            Ok(None) => Err(listing::NotListed::NoApiServer),
            Err(error) => Err(error.into()),
        };
        let mut found = listed.unwrap_or_else(|why| ReadBack {
            not_asked: Some(why.to_string()),
            ..previous.cloned().unwrap_or_default()
        });
        if found.not_asked.is_none() {
            found.keys = previous.map(|previous| previous.keys.clone()).unwrap_or_default();
            found.keys.extend(keys);
        }
        log_changes(&found, previous);
        let is_known = found.not_asked.is_none() || !found.unreadable.is_empty();
        self.health.set(|state| state.unreadable = is_known.then_some(found.unreadable.len() as u64));
        let is_new = |previous: &ReadBack| {
            ReadBack { at_ms: previous.at_ms, objects: previous.objects, ..found.clone() } != *previous
        };
        if previous.is_none_or(is_new) {
            self.write_read_back(Some(serde_json::to_vec(&found).unwrap_or_default().into())).await;
        }
        found
    }

    fn lister(&self) -> Lister<'_> {
        Lister { standby: &self.pair.standby, scope: &self.scope, keyring: &self.encryption.keyring }
    }

    fn used_keys(&self) -> BTreeSet<String> {
        self.encryption.keyring.used().iter().map(ToString::to_string).collect()
    }

    /// Writes only if this replica is still the leader and the cluster is still a standby.
    async fn write_read_back(&self, value: Option<Bytes>) {
        if let Err(error) = record::write(&self.pair.standby, &self.fence, &self.fence.keys.read_back, value).await {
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
            servers = (!kind.servers.is_empty()).then(|| kind.servers.join(",")),
            "the standby's API server cannot read this resource: {REMEDY}"
        );
    }
    match &found.not_asked {
        Some(why) if previous.is_none_or(|previous| previous.not_asked.as_ref() != Some(why)) => {
            info!(why, "could not check whether the standby's API server can read the copied objects");
        }
        None if !found.unasked_servers.is_empty()
            && previous.is_none_or(|previous| previous.unasked_servers != found.unasked_servers) =>
        {
            warn!("{}", unasked(found).unwrap_or_default());
        }
        None if found.unreadable.is_empty() && found.unasked_servers.is_empty() => {
            info!(objects = found.objects, "the standby's API server can read everything that was copied");
        }
        _ => {}
    }
}
