//! Sends heartbeats and the status to the parent, and publishes a `Session` after a successful heartbeat.

use std::sync::Arc;
use std::time::{Duration, Instant};

use etcd_sync_fleet_api::ManagedCluster;
use etcd_sync_fleet_api::cluster::{Lease, ManagedClusterStatus, READY};
use etcd_sync_fleet_core::names;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use tracing::info;

use super::client::{Failure, call};
use crate::context::Session;
use crate::status::StatusArgs;

/// The minimum delay before a 401 or 403 from the tunnel or a Link update triggers an early heartbeat.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);

/// Writes the Lease and the status in the dedicated namespace.
pub struct Reporter {
    args: StatusArgs,
    latest: watch::Receiver<Option<ManagedClusterStatus>>,
    written_at: Option<Instant>,
    api_server: String,
    sessions: watch::Sender<Option<Session>>,
    current: Option<(ParentSiteIdentity, watch::Sender<Client>)>,
    refusals: Arc<Notify>,
}

/// Identifies the parent site that receives the heartbeats. A change starts a new session.
#[derive(PartialEq)]
struct ParentSiteIdentity {
    /// The heartbeat Lease's UID. It differs between sites, because Leases are not synchronized.
    lease_uid: Option<String>,
    cluster_local: bool,
}

impl Reporter {
    /// `latest` has the collected status, and `api_server` is the `host:port` of the child's API server.
    pub fn new(
        args: &StatusArgs,
        latest: watch::Receiver<Option<ManagedClusterStatus>>,
        api_server: String,
    ) -> Reporter {
        let args = args.clone();
        let sessions = watch::Sender::new(None);
        Reporter { args, latest, written_at: None, api_server, sessions, current: None, refusals: Arc::default() }
    }

    /// Subscribes to the current session. A failed heartbeat does not end the session, so that a working tunnel stays
    /// open.
    pub fn sessions(&self) -> watch::Receiver<Option<Session>> {
        self.sessions.subscribe()
    }

    /// Ends the session with a former parent.
    pub(super) fn end_session(&mut self) {
        self.current = None;
        self.sessions.send_replace(None);
    }

    /// Waits until the next heartbeat is due, the status has changed, or a request was refused.
    pub(super) async fn wait_for_next_heartbeat(&mut self, last_round: Instant) {
        let wait_for_refusal = async {
            sleep(REFUSAL_PAUSE).await;
            self.refusals.notified().await;
        };
        tokio::select! {
            () = sleep(self.interval().saturating_sub(last_round.elapsed())) => {}
            Ok(()) = self.latest.changed() => {}
            () = wait_for_refusal => {}
        }
    }

    /// Renews the Lease, and writes the status if it has changed or its periodic update is due.
    pub(super) async fn report(&mut self, client: &Client, id: &str, namespace: &str) -> Result<(), Failure> {
        let clusters = Api::<ManagedCluster>::namespaced(client.clone(), namespace);
        let found = call("read the ManagedCluster", clusters.list(&ListParams::default())).await?;
        let missing_cluster_error = || Failure::Waiting("the ManagedCluster is missing; registering again".to_owned());
        let cluster =
            found.into_iter().find(|cluster| cluster.spec.cluster_id == id).ok_or_else(missing_cluster_error)?;

        let mut lease = Lease::default();
        lease.metadata.name = Some(names::AGENT_LEASE.to_owned());
        lease.metadata.labels = Some(names::labels(id, cluster.is_cluster_local()));
        lease.spec.holder_identity = Some(id.to_owned());
        lease.spec.lease_duration_seconds =
            Some((3 * self.args.cluster_heartbeat_frequency).as_secs_f64().ceil() as i32);
        lease.spec.renew_time = Some(MicroTime(Timestamp::now()));
        let leases = Api::<Lease>::namespaced(client.clone(), namespace);
        let params = PatchParams::apply(names::FIELD_MANAGER).force();
        let lease = call("renew the Lease", leases.patch(names::AGENT_LEASE, &params, &Patch::Apply(lease))).await?;

        self.publish_session(
            client,
            &cluster,
            ParentSiteIdentity { lease_uid: lease.uid(), cluster_local: cluster.is_cluster_local() },
        );
        self.write_status(&clusters, cluster).await
    }

    fn interval(&self) -> Duration {
        self.args.cluster_heartbeat_frequency.min(self.args.cluster_status_update_frequency)
    }

    fn publish_session(&mut self, client: &Client, cluster: &ManagedCluster, site: ParentSiteIdentity) {
        if let Some((_, clients)) = self.current.as_ref().filter(|(current, _)| *current == site) {
            clients.send_replace(client.clone());
            return;
        }
        info!(namespace = cluster.namespace(), name = cluster.name_any(), "registered with the parent");
        let (sender, clients) = watch::channel(client.clone());
        self.sessions.send_replace(Some(Session {
            api_server: self.api_server.clone(),
            cluster_id: cluster.spec.cluster_id.clone(),
            namespace: cluster.namespace().unwrap_or_default(),
            cluster_local: site.cluster_local,
            clients,
            refusals: self.refusals.clone(),
        }));
        self.current = Some((site, sender));
        self.written_at = None;
    }

    async fn write_status(&mut self, api: &Api<ManagedCluster>, mut cluster: ManagedCluster) -> Result<(), Failure> {
        let Some(mut status) = self.latest.borrow_and_update().clone() else { return Ok(()) };
        let now = Time(Timestamp::now());
        let stored = cluster.status.clone().unwrap_or_default();
        for ready in &mut status.conditions {
            let unchanged_condition = cluster.ready().filter(|stored| stored.status == ready.status);
            ready.last_transition_time =
                unchanged_condition.map_or(&now, |stored| &stored.last_transition_time).clone();
        }
        status.conditions.extend(stored.conditions.iter().filter(|other| other.type_ != READY).cloned());
        status.last_observed_time = stored.last_observed_time.clone();
        let can_wait = |at: Instant| at.elapsed() + self.interval() < self.args.cluster_status_update_frequency;
        if status == stored && self.written_at.is_some_and(can_wait) {
            return Ok(());
        }
        cluster.status = Some(ManagedClusterStatus { last_observed_time: Some(now), ..status });
        call("update the status", api.replace_status(&cluster.name_any(), &PostParams::default(), &cluster)).await?;
        self.written_at = Some(Instant::now());
        Ok(())
    }
}
