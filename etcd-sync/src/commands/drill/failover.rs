//! Rehearses the reads that a failover makes while the primary is down.

use std::time::Instant;

use common_text::count;
use etcd_sync_model::findings::Level;
use etcd_sync_pair::damage::{DamageScan, damaged};

use super::report::{Part, PartName, Trial};
use super::trial::{part, trial};
use crate::checks::{Readiness, fetch_last_comparison};
use crate::switch::Context;

/// Looks for the last comparison, in the standby and at the monitor, and reads the standby's own history.
pub async fn failover(context: &Context<'_>, preflight: &Readiness) -> Part {
    let began = Instant::now();
    let mut trials = vec![recorded_comparison(preflight)];
    if let Some(monitor) = &context.procedure.readiness.monitor {
        trials.push(match fetch_last_comparison(monitor).await {
            Ok(compared) => {
                trial("monitor", Level::Pass, format!("the monitor compared {}", count(compared.keys, "key")))
            }
            Err(why) => trial("monitor", Level::Fail, why.to_string()),
        });
    }
    trials.push(history(context).await);
    part(PartName::Failover, began, trials)
}

fn recorded_comparison(preflight: &Readiness) -> Trial {
    let compared = preflight.facts.standby.as_ref().ok().and_then(|standby| standby.compared.as_ref());
    match compared {
        Some(compared) => trial(
            "verdict",
            Level::Pass,
            format!("the last comparison is recorded on the standby: {} compared", count(compared.keys, "key")),
        ),
        None => {
            let details = "no comparison is recorded on the standby, so a failover could not tell whether keys are \
                missing. Check that the monitor is running and can write to the standby";
            trial("verdict", Level::Warn, details)
        }
    }
}

async fn history(context: &Context<'_>) -> Trial {
    let Context { pair, scope, encryption, .. } = context;
    match damaged(&pair.standby, &pair.keys, scope, encryption).await {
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
