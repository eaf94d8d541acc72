//! The steps of a rejoin up to its role change.

use anyhow::{Context, Result, bail};
use etcd_sync_core::link::role::{Promotion, PromotionKind, Role};
use etcd_sync_core::link::state::{Checkpoint, StateKeys};
use etcd_sync_model::journal::{Details, Step, StepOutcome};
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::record::links::others;

use super::flags::RejoinArgs;
use super::plan::{check_guards, check_order, check_still_switched, divergence_outcome};
use crate::output::refuse;
use crate::switch::journal::Journal;
use crate::switch::rejoin::{Attempt, OwnSteps, Rejoin, read_clusters};
use crate::switch::role::{BecomePrimary, PromotionRequest};
use crate::switch::start::{self, StartRequest};

pub struct RejoinSteps<'a> {
    pub args: &'a RejoinArgs,
}

impl OwnSteps for RejoinSteps<'_> {
    async fn execute(&mut self, step: Step, attempt: &mut Attempt<'_>, journal: &mut Journal) -> Result<StepOutcome> {
        match step {
            Step::Promote => Box::pin(promote(attempt)).await,
            Step::Activate => Box::pin(activate(attempt)).await,
            Step::FindDivergence => Ok(divergence_outcome(attempt.planned()?)),
            Step::Save => {
                attempt.save(|_| ()).await?;
                Ok(attempt.done.save_outcome())
            }
            Step::TakeRole => Box::pin(self.take_role(attempt, &journal.run().id)).await,
            _ => bail!("{} is not a step of this command", step.name()),
        }
    }
}

impl RejoinSteps<'_> {
    async fn take_role(&self, attempt: &mut Attempt<'_>, run: &str) -> Result<StepOutcome> {
        let Rejoin { config, pair, .. } = attempt.rejoin;
        attempt.decided = attempt.become_standby().prepare(&attempt.decided).await?;
        attempt.record_local_keys().await?;
        let (rejoining, resync) = attempt.role_records(attempt.planned()?.deletions())?;
        let mut change = RoleChange::rejoin(&pair.keys, run, &rejoining, &resync);
        // Reset the other links' state, unless one of them has already rejoined and made this cluster a standby.
        if attempt.decided.role() != Role::Standby {
            for other in others(&pair.standby, &pair.keys).await.context("the pairs of this cluster cannot be read")? {
                change = change.with_reset_of(&StateKeys::new(&other.name));
            }
        }
        // The transaction cannot compare the new primary's keys, so read them as late as possible.
        let [old, new] = read_clusters(config, pair).await?;
        if let Err(refusal) = check_order(&old, &new, self.args.loser.is_some()) {
            return Ok(StepOutcome::failed(Details::Refused, refusal.to_string()));
        }
        attempt.commit_role(&change, &format!("cluster {}", old.id)).await
    }
}

/// Promotes the cluster to which users were switched by hand. The run is in the other cluster's journal, so the promotion
/// does not name it.
async fn promote(attempt: &Attempt<'_>) -> Result<StepOutcome> {
    let Rejoin { config, pair, encryption, .. } = attempt.rejoin;
    let planned = &attempt.state.clusters.new;
    let validate = async |record: &ClusterSnapshot, checkpoint: &Checkpoint| {
        check_still_switched(planned, record, checkpoint).or_else(refuse)
    };
    let request = PromotionRequest::new(PromotionKind::Failover, Promotion::BY_HAND);
    BecomePrimary::new(config, &pair.reversed(), encryption).promote(request, validate).await
}

async fn activate(attempt: &Attempt<'_>) -> Result<StepOutcome> {
    let Rejoin { config, pair, encryption, .. } = attempt.rejoin;
    let api_server = start::usable(config.api_servers.primary_cluster().await);
    let request = StartRequest::brief(api_server.as_ref());
    let (activated, started) =
        BecomePrimary::new(config, &pair.reversed(), encryption).activate_and_start(request).await?;
    if let Some(started) = started.filter(|started| started.pods_blocked) {
        let message = format!("{activated}; {}. Run `etcd-sync activate` there", started.message());
        return Ok(StepOutcome::failed(activated.details(Vec::new()), message));
    }
    let guards = Guards::new(&pair.primary, &pair.keys, encryption, &config.scope).read().await;
    check_guards(&attempt.state.clusters.new, &guards.context("the guards cannot be read")?).or_else(refuse)?;
    Ok(StepOutcome::done(activated.details(Vec::new()), activated.to_string()))
}
