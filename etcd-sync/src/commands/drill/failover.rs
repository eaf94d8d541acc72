//! Rehearses the reads that a failover makes while the primary is down.

use std::time::Instant;

use anyhow::Result;
use common_text::count;
use etcd_sync_model::findings::Level;
use etcd_sync_pair::damage::DamageScan;
use etcd_sync_pair::situation::Observer;

use super::report::{Part, PartName, Trial};
use super::trial::{part, trial};
use crate::checks::fetch_last_comparison;
use crate::switch::Context;

/// Asks whether the pair is protected and whether the monitor answers, and reads the standby's own history.
pub async fn failover(context: &Context<'_>) -> Result<Part> {
    let began = Instant::now();
    let mut trials = vec![protection(context).await?];
    if let Some(monitor) = &context.procedure.readiness.monitor {
        trials.push(match fetch_last_comparison(monitor).await {
            Ok(compared) => {
                trial("monitor", Level::Pass, format!("the monitor compared {}", count(compared.keys, "key")))
            }
            Err(why) => trial("monitor", Level::Fail, why.to_string()),
        });
    }
    trials.push(history(context).await);
    Ok(part(PartName::Failover, began, trials))
}

/// The verdict of `status`, which includes the monitor's last result.
async fn protection(context: &Context<'_>) -> Result<Trial> {
    let advice = Box::pin(Observer::for_command(context.config)?.report()).await;
    Ok(if advice.protected {
        trial("verdict", Level::Pass, "the pair is protected, and a recent comparison is recorded on the standby")
    } else {
        let details = format!("the pair is not protected: {}. `etcd-sync status` shows the steps", advice.title());
        trial("verdict", Level::Fail, details)
    })
}

async fn history(context: &Context<'_>) -> Trial {
    match context.scanner().scan().await {
        Ok(DamageScan { is_complete: true, damaged }) => {
            let changed = count(damaged.len() as u64, "key");
            trial("history", Level::Pass, format!("the standby's history is complete; other clients changed {changed}"))
        }
        Ok(_) => trial(
            "history",
            Level::Warn,
            "some changes by other clients cannot be detected, because the standby's history was compacted",
        ),
        Err(error) => trial("history", Level::Fail, format!("{error:#}")),
    }
}
