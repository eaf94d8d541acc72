//! Periodically checks that the members of each etcd have the same data.

use std::sync::Arc;
use std::time::Duration;

use common_etcd::Etcd;
use etcd_sync_core::etcd::members::Agreement;
use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::members::{REMEDY, describe_agreement};
use etcd_sync_pair::pair::Pair;
use tokio::time::sleep;
use tracing::{error, info};

use crate::board::StatusBoard;

/// Delays the first check, so that a crash-looping monitor does not make the members hash their databases repeatedly.
const INITIAL_DELAY: Duration = Duration::from_secs(60);

/// The interval after an inconclusive check or a mismatch.
const RETRY_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Starts one task per cluster, so that an unreachable cluster does not delay the other.
pub fn start(pair: &Pair, every: Duration, board: &Arc<StatusBoard>) {
    for (side, etcd) in [(Side::Primary, &pair.primary), (Side::Standby, &pair.standby)] {
        tokio::spawn(check_periodically(side, etcd.clone(), every, Arc::clone(board)));
    }
}

async fn check_periodically(side: Side, etcd: Etcd, every: Duration, board: Arc<StatusBoard>) {
    let mut previous: Option<Agreement> = None;
    sleep(every.min(INITIAL_DELAY)).await;
    loop {
        let agreement = etcd.members_agree().await.unwrap_or_else(|error| Agreement::NotCompared(error.to_string()));
        // An inconclusive check does not clear a known mismatch.
        let keeps_mismatch =
            matches!((&previous, &agreement), (Some(Agreement::Disagree { .. }), Agreement::NotCompared(_)));
        if !keeps_mismatch && previous.as_ref() != Some(&agreement) {
            log(side, &agreement);
            board.record_members(side, agreement.clone());
            previous = Some(agreement);
        }
        let is_consistent = matches!(previous, Some(Agreement::SingleMember | Agreement::Agree { .. }));
        sleep(if is_consistent { every } else { every.min(RETRY_INTERVAL) }).await;
    }
}

fn log(side: Side, agreement: &Agreement) {
    let text = describe_agreement(side, agreement);
    match agreement {
        Agreement::Disagree { .. } => error!(%side, "members: {text}: {REMEDY}"),
        _ => info!(%side, "members: {text}"),
    }
}
