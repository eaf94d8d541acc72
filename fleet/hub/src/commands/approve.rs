//! `etcd-sync-hub approve`.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use common_kube::Cluster;
use common_runtime::flags::duration;
use common_text::escape;
use etcd_sync_fleet_api::{ClusterRegistrationRequest, flags};
use etcd_sync_fleet_core::names::APPROVE_ANNOTATION;
use etcd_sync_fleet_core::registration::Phase;
use etcd_sync_fleet_core::registration::agent::request_names;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde::Serialize;
use serde_json::json;
use tokio::time::sleep;

use super::Output;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The flags of `approve`.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Cluster ID, from `kubectl get clsrr`
    #[arg(value_name = "ID", value_parser = flags::cluster_id)]
    id: String,
    /// Fingerprint of the agent's key, from its log
    #[arg(long, value_name = "FINGERPRINT", value_parser = fingerprint)]
    key: String,
    /// How long to wait for the hub
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration("1s", "1h"))]
    timeout: Duration,
    /// Output format
    #[arg(long, short, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

/// Approves the request with this ID and key, and waits until the hub has registered the cluster.
pub async fn run(args: &Args, parent: &Cluster) -> Result<()> {
    let started = Instant::now();
    let request = loop {
        let request = find(args, parent).await?;
        let summary = request.summary();
        let name = summary.name;
        let message = escape(&summary.message);
        let state = match summary.phase {
            Phase::Approved => break request,
            Phase::Denied => bail!(
                "the request was denied: {message}. To let the agent try again, run `kubectl delete clsrr {name}`"
            ),
            // Do not annotate yet. The hub distrusts an approval on a new request, because the requester could have set
            // it.
            Phase::New => "the hub has not seen the request, so it is not approved".to_owned(),
            Phase::Pending if summary.approval == summary.key => {
                format!("the approval is stored, but the request still says: {message}")
            }
            Phase::Pending => {
                annotate(parent, &request, &args.key).await?;
                "the hub has not applied the approval yet".to_owned()
            }
        };
        ensure!(
            started.elapsed() < args.timeout,
            "timed out after {:?}: {state}. Run `etcd-sync-hub check`",
            args.timeout
        );
        sleep(POLL_INTERVAL).await;
    };
    let status = request.status.unwrap_or_default();
    let namespace = status.dedicated_namespace.unwrap_or_default();
    let name = status.managed_cluster_name.unwrap_or_default();
    common_runtime::stdout::print(&match args.output {
        Output::Text => format!("Approved cluster {} as {}/{}.\n", args.id, escape(&namespace), escape(&name)),
        Output::Json => {
            let document = ApproveJson { cluster_id: args.id.clone(), key: args.key.clone(), name, namespace };
            serde_json::to_string_pretty(&document)? + "\n"
        }
    });
    Ok(())
}

async fn find(Args { id, key, .. }: &Args, parent: &Cluster) -> Result<ClusterRegistrationRequest> {
    let api = Api::<ClusterRegistrationRequest>::all(parent.client());
    let mut found = Vec::new();
    for name in request_names(id, key) {
        found.extend(parent.request("read the request", api.get_opt(&name)).await?);
    }
    found.retain(|request| request.spec.cluster_id == *id && request.summary().key.as_ref() == Some(key));
    match found.into_iter().min_by_key(|request| (request.phase() != Phase::Approved, request.phase() == Phase::Denied))
    {
        Some(request) => Ok(request),
        None => bail!("no request has the cluster ID {id} and the key {key}; compare both with the agent's log"),
    }
}

async fn annotate(parent: &Cluster, request: &ClusterRegistrationRequest, key: &str) -> Result<()> {
    let api = Api::<ClusterRegistrationRequest>::all(parent.client());
    let patch = Patch::Merge(json!({"metadata": {"uid": request.uid(), "annotations": {APPROVE_ANNOTATION: key}}}));
    parent.request("annotate the request", api.patch(&request.name_any(), &PatchParams::default(), &patch)).await?;
    Ok(())
}

fn fingerprint(text: &str) -> Result<String, &'static str> {
    Some(text.trim().to_ascii_lowercase())
        .filter(|key| key.len() == 32 && key.bytes().all(|byte| byte.is_ascii_hexdigit()))
        .ok_or("expected 32 hexadecimal digits, as in the agent's log")
}

/// The document of `approve`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ApproveJson {
    cluster_id: String,
    key: String,
    name: String,
    namespace: String,
}
