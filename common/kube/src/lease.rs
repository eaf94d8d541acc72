//! An informational Lease that shows the leader to operators and scripts. It plays no part in the election or in
//! guarding writes.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, Time};
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::Resource;
use kube::api::{ObjectMeta, PostParams};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::cluster::Cluster;
use crate::error::Error;

/// The renewal interval and the duration fit the Kubernetes defaults (renewDeadline 10 s, leaseDuration 15 s).
const RENEW_INTERVAL: Duration = Duration::from_secs(5);
const DURATION_S: i32 = 15;

/// Limits how long releasing the Lease can delay the exit.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct LeaderLease {
    cluster: Cluster,
    api: Api<Lease>,
    name: String,
    component: &'static str,
}

/// Holds a Lease until it is dropped or released.
pub struct LeaseGuard {
    lease: LeaderLease,
    holder: String,
    task: JoinHandle<()>,
}

impl LeaderLease {
    /// The Lease `name` of a namespace. `component` is the program's name in Events. Nothing is sent yet.
    pub fn new(cluster: Cluster, namespace: &str, name: &str, component: &'static str) -> LeaderLease {
        let api = Api::namespaced(cluster.client(), namespace);
        LeaderLease { cluster, api, name: name.to_owned(), component }
    }

    /// Takes the Lease unconditionally, and keeps renewing it. Failures are logged once and retried.
    pub fn hold(&self, holder: &str) -> LeaseGuard {
        let lease = self.clone();
        let by = holder.to_owned();
        let task = tokio::spawn(async move {
            let mut warned = None;
            loop {
                match lease.write(Some(&by), &by).await {
                    Ok(()) => warned = None,
                    Err(error) => {
                        let text = error.to_string();
                        if warned.as_ref() != Some(&text) {
                            warn!(
                                lease = lease.name,
                                error = text,
                                "cannot write the Lease of the leader; trying again"
                            );
                            warned = Some(text);
                        }
                    }
                }
                sleep(RENEW_INTERVAL).await;
            }
        });
        LeaseGuard { lease: self.clone(), holder: holder.to_owned(), task }
    }

    /// Publishes an Event about the Lease, for `kubectl describe` and `kubectl events`. `reason` is one word in CamelCase.
    ///
    /// # Errors
    /// The Lease is not there yet, or the API server refuses.
    pub async fn publish_event(
        &self,
        holder: &str,
        is_warning: bool,
        reason: &str,
        message: &str,
    ) -> Result<(), Error> {
        let lease = self.cluster.request("read the Lease of the leader", self.api.get(&self.name)).await?;
        let now = Some(Time(Timestamp::now()));
        let event = Event {
            metadata: ObjectMeta { generate_name: Some(format!("{}-", self.name)), ..ObjectMeta::default() },
            involved_object: lease.object_ref(&()),
            type_: Some(if is_warning { "Warning" } else { "Normal" }.to_owned()),
            reason: Some(reason.to_owned()),
            message: Some(message.to_owned()),
            reporting_component: Some(self.component.to_owned()),
            reporting_instance: Some(holder.to_owned()),
            first_timestamp: now.clone(),
            last_timestamp: now,
            count: Some(1),
            ..Event::default()
        };
        let events = Api::namespaced(self.cluster.client(), lease.metadata.namespace.as_deref().unwrap_or_default());
        self.cluster.request("publish an Event", events.create(&PostParams::default(), &event)).await.map(drop)
    }

    /// Sets the holder. `None` clears it, but only if the current holder is `by`.
    async fn write(&self, holder: Option<&str>, by: &str) -> Result<(), Error> {
        let found = self.cluster.request("read the Lease of the leader", self.api.get_opt(&self.name)).await?;
        let old = found.as_ref().and_then(|lease| lease.spec.clone()).unwrap_or_default();
        let held_by = old.holder_identity.clone().filter(|holder| !holder.is_empty());
        if holder.is_none() && held_by.as_deref() != Some(by) {
            return Ok(());
        }
        let now = MicroTime(Timestamp::now());
        let changes = holder.is_some() && held_by.as_deref() != holder;
        let spec = LeaseSpec {
            holder_identity: Some(holder.unwrap_or_default().to_owned()),
            lease_duration_seconds: Some(if holder.is_some() { DURATION_S } else { 1 }),
            renew_time: Some(now.clone()),
            acquire_time: if changes { Some(now) } else { old.acquire_time.clone() },
            lease_transitions: Some(old.lease_transitions.unwrap_or(0) + i32::from(changes && found.is_some())),
            ..old
        };
        let exists = found.is_some();
        let metadata = ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() };
        let lease = Lease { metadata: found.map_or(metadata, |found| found.metadata), spec: Some(spec) };
        let params = PostParams::default();
        let write = async {
            if exists {
                self.api.replace(&self.name, &params, &lease).await
            } else {
                self.api.create(&params, &lease).await
            }
        };
        self.cluster.request("write the Lease of the leader", write).await.map(drop)
    }
}

impl LeaseGuard {
    /// Stops renewing the Lease, and clears its holder.
    pub async fn release(self) {
        self.task.abort();
        if !matches!(timeout(RELEASE_TIMEOUT, self.lease.write(None, &self.holder)).await, Ok(Ok(()))) {
            warn!(
                lease = self.lease.name,
                "cannot release the Lease; it names this replica as the holder for another {DURATION_S} s"
            );
        }
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        self.task.abort();
    }
}
