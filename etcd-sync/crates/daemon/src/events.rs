//! Publishes pauses, promotions and expiring certificates as Kubernetes Events on the leader's Lease.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common_kube::lease::LeaderLease;
use common_runtime::clock::now_ms;
use etcd_sync_config::certificates::{CertificateFiles, ExpiryTimes};
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::health::{Health, Role, State};

const INTERVAL: Duration = Duration::from_secs(2);

/// An API server keeps an Event for an hour, so lasting conditions are published again before that.
const REPUBLISH_INTERVAL: Duration = Duration::from_secs(50 * 60);

const EXPIRES_SOON_S: i64 = 14 * 24 * 3_600;

/// Publishes new conditions while this replica leads, and retries failures. Never returns.
pub(super) async fn publish(lease: LeaderLease, holder: String, health: Arc<Health>, certificates: CertificateFiles) {
    let mut published = BTreeMap::new();
    let mut was_paused = false;
    loop {
        sleep(INTERVAL).await;
        if health.read(|state| state.role != Role::Leader) {
            continue;
        }
        let expiry_times = certificates.expiry_times().await;
        let mut states = health.read(|state| {
            let mut states = current_conditions(state, expiry_times);
            if state.paused.is_some() || !state.paused_kinds.is_empty() {
                was_paused = true;
            } else if was_paused && state.phase.is_some() {
                states.insert("Resumed", "replication is no longer paused".to_owned());
            }
            states
        });
        published.retain(|reason, at: &mut Instant| states.contains_key(reason) && at.elapsed() < REPUBLISH_INTERVAL);
        states.retain(|reason, _| !published.contains_key(reason));
        for (reason, message) in states {
            match lease.publish_event(&holder, !matches!(reason, "Resumed" | "Promoted"), reason, &message).await {
                Ok(()) if reason == "Resumed" => was_paused = false,
                Ok(()) => drop(published.insert(reason, Instant::now())),
                Err(error) => debug!(%error, reason, "an Event was not published"),
            }
        }
    }
}

/// The message of each current condition, by Event reason.
fn current_conditions(state: &State, expiry_times: ExpiryTimes) -> BTreeMap<&'static str, String> {
    let paused =
        state.paused.clone().map(|(label, why)| (if label == "promoted" { "Promoted" } else { "Paused" }, why));
    let kind = state.paused_kinds.lines().next().map(|line| ("KindPaused", line));
    let sides: Vec<_> = expiry_times
        .expiring_before((now_ms().seconds()).cast_signed() + EXPIRES_SOON_S)
        .map(|side| side.name())
        .collect();
    let expiring = (!sides.is_empty()).then(|| {
        let sides = sides.join(" and the ");
        let message =
            format!("a certificate for the etcd of the {sides} expires within 14 days or has expired. Renew it");
        ("CertificateExpiring", message)
    });
    paused.into_iter().chain(kind).chain(expiring).collect()
}
