//! Checks the health of a cluster.

use std::time::Duration;

use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

use super::shared::now_ms;
use super::state::{Health, State};
use crate::remote::{Error, Remote};

const INTERVAL: Duration = Duration::from_secs(5);
/// The version and the credentials of a healthy cluster are checked again after this many checks.
const FULL_CHECK_PERIOD: u32 = 12;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Version {
    git_version: String,
}

/// Keeps the health, the version and the time of the last contact up to date.
pub async fn monitor(remote: &Remote, name: &str, state: &watch::Sender<State>) -> ! {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut healthy_checks = 0_u32;
    loop {
        ticks.tick().await;
        let result = check(remote, healthy_checks.is_multiple_of(FULL_CHECK_PERIOD)).await;
        healthy_checks = if result.is_ok() { healthy_checks.wrapping_add(1) } else { 0 };
        let health = result.as_ref().map_or_else(classify, |_| Health::Healthy);
        if std::mem::discriminant(&health) != std::mem::discriminant(&state.borrow().health) {
            match &result {
                Ok(_) => info!(cluster = name, "the cluster is healthy"),
                Err(error) => warn!(cluster = name, "the cluster's health check failed: {error}"),
            }
        }
        state.send_modify(|state| {
            state.health = health;
            if let Ok(version) = result {
                state.version = version.or(state.version.take());
                state.last_contact_ms = now_ms();
            }
        });
    }
}

/// Probes `/readyz`. If `is_full`, also verifies the credentials and returns the Kubernetes version.
async fn check(remote: &Remote, is_full: bool) -> Result<Option<String>, Error> {
    remote.probe("/readyz").await?;
    if !is_full {
        return Ok(None);
    }
    // `/api` verifies the credentials, because it refuses anonymous users, unlike `/readyz` and `/version`.
    remote.probe("/api").await?;
    let version = serde_json::from_slice::<Version>(&remote.probe("/version").await?).ok().map(|info| info.git_version);
    let is_valid = |text: &String| text.len() <= 64 && text.bytes().all(|byte| byte.is_ascii_graphic());
    version.filter(is_valid).map(Some).ok_or_else(Error::malformed)
}

fn classify(error: &Error) -> Health {
    match error {
        Error::Status(403) => Health::Rejected(
            "the API server answered with status 403 (Forbidden). Use credentials that may read /readyz, /version and /api"
                .to_owned(),
        ),
        Error::Status(401) | Error::Certificate(_) => Health::Rejected(error.to_string()),
        Error::Unreachable(_) => Health::NotReachable(error.to_string()),
        Error::Status(_) | Error::Response(_) => Health::Unhealthy(error.to_string()),
    }
}
