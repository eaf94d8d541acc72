//! Checks that an API server of the promoted cluster answers, before a switch reports a recovery.

use anyhow::{Context as _, Result};
use common_runtime::countdown::Countdown;
use etcd_sync_model::journal::{Details, StepOutcome};
use etcd_sync_model::promotion::Alive;
use etcd_sync_pair::cluster::api_servers::{RENEWAL_TIMEOUT, await_renewal, is_running};

use crate::checks::liveness::{PRIMARY_TIMEOUT, probe_api_server};
use crate::switch::Context;

/// The outcome that stops the run, unless an API server answers or the pair needs none.
pub(super) async fn missing_api_server(context: &Context<'_>) -> Result<Option<StepOutcome>> {
    let has_api_server = has_api_server(context).await.context("it is not known whether an API server runs")?;
    let message = format!("no API server of {} answers", context.config.labels().standby);
    Ok((!has_api_server).then(|| StepOutcome::failed(Details::NoApiServer, message)))
}

/// Asks the configured server. Without its answer, a lease that was renewed after the promotion is proof too.
async fn has_api_server(context: &Context<'_>) -> Result<bool> {
    let Context { pair, scope, encryption, .. } = context;
    let record = context.record().await?;
    if !record.needs_api_server() {
        return Ok(true);
    }
    match probe_api_server(context.standby.clone().ok(), PRIMARY_TIMEOUT).await {
        Some(Alive::Unknown(_)) | None => {}
        Some(alive) => return Ok(alive.serves()),
    }
    if !is_running(&pair.standby, scope, encryption, 0).await? {
        return Ok(false);
    }
    let _countdown = Countdown::start("waiting for a sign of an API server, at most", RENEWAL_TIMEOUT);
    let promoted_at = record.promoted_at().unwrap_or(record.revision);
    Ok(await_renewal(&pair.standby, scope, promoted_at.get()).await?)
}
