//! The part of `stop-writers` that stops the primary's pods with volumes.

use anyhow::{Context as _, Result};
use etcd_sync_core::link::waiting::VOLUMES;
use etcd_sync_model::findings::{Check, WarningId};
use etcd_sync_model::journal::{Step, VolumePods};
use etcd_sync_pair::preflight::is_reviewed;

use crate::kubernetes::volumes::plan::{Claims, still_listed_text, stop_instructions};
use crate::kubernetes::volumes::reader::VolumeReader;
use crate::output::site::Site;
use crate::output::{Confirmation, instruct};
use crate::switch::Context;
use crate::switch::journal::Journal;

const UNREADABLE: &str = "the primary's volumes cannot be read";

/// The volumes that the standby will activate. They are read from the primary, because the standby may lack the newest
/// ones, and before its writers stop, so that the write pause does not grow with their number.
pub struct SharedVolumes<'a> {
    context: &'a Context<'a>,
    claims: Claims,
    count: i64,
}

impl<'a> SharedVolumes<'a> {
    pub async fn read(context: &'a Context<'a>) -> Result<Self> {
        let count = count_volumes(context).await?;
        let claims = match count {
            0 => Claims::default(),
            _ => reader(context).primary_claims(&context.pair).await.context(UNREADABLE)?,
        };
        Ok(SharedVolumes { context, claims, count })
    }

    /// Shows how to stop their pods. With `has_command`, it also waits for the operator, because that command stops the
    /// API servers without a prompt.
    pub async fn ask_to_stop_pods(&self, has_command: bool) -> Result<Confirmation> {
        let confirm = self.context.procedure.confirm;
        if has_command && confirm.yes {
            return Ok(Confirmation::Yes);
        }
        let pods = self.pods().await?;
        if pods.is_empty() {
            return Ok(Confirmation::Yes);
        }
        instruct(&stop_instructions(&pods, &Site::primary(self.context.config)));
        if has_command {
            confirm.ask("Type stopped when you have done that, or if your command does it: ", "stopped")
        } else {
            Ok(Confirmation::Yes)
        }
    }

    /// Reads the pods of the idle primary. The operator must confirm that any which remain are stopped. With `--yes`,
    /// they are recorded for the final report instead.
    pub async fn confirm_pods_stopped(mut self, journal: &mut Journal) -> Result<Confirmation> {
        let context = self.context;
        if count_volumes(context).await? != self.count {
            self = SharedVolumes::read(context).await?;
        }
        let confirm = context.procedure.confirm;
        let pods = self.pods().await?;
        let mut unstopped = VolumePods::default();
        if confirm.yes {
            unstopped = without_reviewed(pods, &context.config.reviewed).truncated();
        } else if !pods.is_empty() {
            instruct(&still_listed_text(&pods, &Site::primary(context.config)));
            let answer = confirm.ask("Type confirmed if they are stopped, or press Enter to cancel: ", "confirmed")?;
            if answer != Confirmation::Yes {
                return Ok(answer);
            }
        }
        // An earlier attempt at the promotion may have deleted the Pods, but not stopped their containers.
        let is_outdated = unstopped.is_empty() && confirm.yes && journal.run().last(Step::Promote).is_some();
        if journal.run().unstopped_pods != unstopped && !is_outdated {
            journal.update(|run| run.unstopped_pods = unstopped).await?;
        }
        Ok(Confirmation::Yes)
    }

    async fn pods(&self) -> Result<VolumePods> {
        let primary = &self.context.pair.primary;
        reader(self.context).pods(primary, &self.claims).await.context("the primary's pods cannot be read")
    }
}

fn reader<'a>(context: &'a Context<'_>) -> VolumeReader<'a> {
    VolumeReader { scope: context.scope, encryption: &context.encryption }
}

/// Counts the primary's volumes. Returns 0 with `--live-volumes`, because the standby then activates none.
async fn count_volumes(context: &Context<'_>) -> Result<i64> {
    if context.scope.has_live_volumes() {
        return Ok(0);
    }
    let mut count = 0;
    for range in context.scope.ranges_below(VOLUMES) {
        count += context.pair.primary.count(&range).await.context(UNREADABLE)?.0;
    }
    Ok(count)
}

fn without_reviewed(mut pods: VolumePods, reviewed: &[String]) -> VolumePods {
    let is_open = |warning| !is_reviewed(reviewed, Check::Volumes, &warning);
    pods.pods.retain(|pod| is_open(WarningId::PrimaryPods.about(&[pod])));
    pods.incomplete &=
        is_open(WarningId::PrimaryPods.about(&[])) && is_open(WarningId::PodsUnknown.about(&[&"primary"]));
    pods
}
