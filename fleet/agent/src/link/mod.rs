//! Maintains this cluster's Link in the parent.

mod args;
mod monitor;

use anyhow::Result;
pub use args::Args;
use common_text::causes;
use etcd_sync_fleet_api::StateLog;
use etcd_sync_fleet_api::link::{LINK_NAME, LinkSpec, LinkStatus, UntrustedLink};
use etcd_sync_fleet_core::names::FIELD_MANAGER;
use k8s_openapi::Resource;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};

use crate::context::Session;

/// Copies the monitor's state to the Link until it is cancelled. A failure is retried at the next interval.
pub async fn run(args: Args, session: Session) -> Result<()> {
    let Some(monitor) = args.monitor() else { return std::future::pending().await };
    let mut spec =
        LinkSpec { link: None, primary: Some(args.primary_name.clone()), standby: Some(args.standby_name.clone()) };
    let mut read_log = StateLog::default();
    let mut write_log = StateLog::default();
    // Write the labels once per session, because they may have changed.
    let mut is_labelled = false;
    let mut ticks = interval(args.monitor_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let read = monitor.read().await.map_err(|error| causes(error.as_ref()));
        read_log.record(read.as_ref().map_err(|reason| format!("cannot read the monitor: {reason}")));
        let status = match read {
            Ok((link, status)) => {
                spec.link = Some(link);
                status
            }
            Err(reason) => LinkStatus::cannot_tell(&reason),
        };
        let written =
            common_kube::request("parent", "write the Link", write(&session, &spec, &status, is_labelled)).await;
        if written.as_ref().is_err_and(|error| matches!(error.status(), Some(401 | 403))) {
            session.report_refusal();
        }
        is_labelled |= write_log.record(written).is_some();
    }
}

/// Writes the Link's status, and its spec and labels if they are outdated. Server-side apply removes omitted fields.
async fn write(session: &Session, spec: &LinkSpec, status: &LinkStatus, is_labelled: bool) -> kube::Result<()> {
    let api = Api::<UntrustedLink>::namespaced(session.parent(), &session.namespace);
    let params = PatchParams::apply(FIELD_MANAGER).force();
    let mut fields = json!({"status": status});
    fields["status"]["rank"] = status.rank().into();
    let status = apply(fields);
    match api.patch_status(LINK_NAME, &params, &status).await {
        Ok(link) if is_labelled && link.report().spec == *spec => return Ok(()),
        Ok(_) => {}
        Err(kube::Error::Api(error)) if error.code == 404 => {}
        Err(error) => return Err(error),
    }
    api.patch(LINK_NAME, &params, &apply(json!({"metadata": {"labels": session.labels()}, "spec": spec}))).await?;
    api.patch_status(LINK_NAME, &params, &status).await.map(drop)
}

fn apply(mut fields: Value) -> Patch<Value> {
    fields["apiVersion"] = UntrustedLink::API_VERSION.into();
    fields["kind"] = UntrustedLink::KIND.into();
    fields["metadata"]["name"] = LINK_NAME.into();
    Patch::Apply(fields)
}
