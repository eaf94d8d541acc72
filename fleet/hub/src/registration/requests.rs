//! Reads and writes ClusterRegistrationRequests. Every write fails if the request has changed since it was read.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use common_kube::Cluster;
use etcd_sync_fleet_api::request::{RequestResult, RequestStatus};
use etcd_sync_fleet_api::{ClusterRegistrationRequest as Request, publish_event, warning};
use etcd_sync_fleet_core::names::CLUSTER_LOCAL_LABEL;
use etcd_sync_fleet_core::registration::Denial;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, Resource, ResourceExt};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tracing::warn;

const CACHE_POLL: Duration = Duration::from_millis(5);
const CACHE_TIMEOUT: Duration = Duration::from_secs(10);

/// The requests, and the controller's cache of them.
pub struct Requests {
    pub store: Store<Request>,
    pub parent: Cluster,
}

impl Requests {
    /// The newest known version of a request.
    pub fn get(&self, name: &str) -> Option<Arc<Request>> {
        self.store.get(&ObjectRef::new(name))
    }

    /// Records an approval or a new token.
    pub async fn approve(&self, request: &Request, status: RequestStatus) -> Result<()> {
        let mut status = json!(RequestStatus { result: Some(RequestResult::Approved), ..status });
        status["errorMessage"] = Value::Null;
        self.patch_status(request, status).await
    }

    /// Records a denial.
    pub async fn deny(&self, request: &Request, denial: &Denial) -> Result<()> {
        self.set_unapproved_status(request, Some(RequestResult::Denied), &denial.to_string()).await?;
        warn!(request = request.name_any(), "denied a request: {denial}");
        Ok(())
    }

    /// Records why a request is not approved, and removes its token.
    pub async fn set_unapproved_status(
        &self,
        request: &Request,
        result: Option<RequestResult>,
        message: &str,
    ) -> Result<()> {
        self.patch_status(request, json!({"result": result, "errorMessage": message, "token": null})).await
    }

    /// Adds or removes the cluster-local label.
    pub async fn set_cluster_local(&self, request: &Request, is_local: bool) -> Result<()> {
        let labels = json!({CLUSTER_LOCAL_LABEL: is_local.then_some("true")});
        let patch =
            Patch::Merge(json!({"metadata": {"resourceVersion": request.resource_version(), "labels": labels}}));
        self.parent
            .request("label a request", self.api().patch(&request.name_any(), &PatchParams::default(), &patch))
            .await?;
        Ok(())
    }

    /// Deletes a request.
    pub async fn delete(&self, request: &Request) -> Result<()> {
        let same_version = Preconditions { resource_version: request.resource_version(), uid: request.uid() };
        let params = DeleteParams::default().preconditions(same_version);
        self.parent.request("delete a denied request", self.api().delete(&request.name_any(), &params)).await?;
        Ok(())
    }

    /// Publishes the Event that shows both fingerprints of a key change.
    pub async fn publish_key_change(&self, request: &Request, note: &str) -> Result<()> {
        let event = warning("KeyChanged", "Register", note);
        Ok(publish_event("parent", self.parent.client(), "etcd-sync-hub", &request.object_ref(&()), event).await?)
    }

    async fn patch_status(&self, request: &Request, status: Value) -> Result<()> {
        let name = request.name_any();
        let version = request.resource_version();
        let params = PatchParams::default();
        let patch = Patch::Merge(json!({"metadata": {"resourceVersion": version}, "status": status}));
        let written = self.parent.request("update a request", self.api().patch_status(&name, &params, &patch)).await?;
        if written.resource_version() != version {
            await_cache(|| self.get(&name).is_none_or(|cached| cached.resource_version() != version)).await?;
        }
        Ok(())
    }

    fn api(&self) -> Api<Request> {
        Api::all(self.parent.client())
    }
}

/// Waits until a cache shows the hub's own write, so that the next decision counts it.
pub async fn await_cache(is_visible: impl Fn() -> bool) -> Result<()> {
    let poll = async {
        while !is_visible() {
            sleep(CACHE_POLL).await;
        }
    };
    timeout(CACHE_TIMEOUT, poll).await.context("the API server's watch lags behind its writes")
}
