//! The part of `stop-writers` that finds the primary's pods with volumes.

use anyhow::{Context as _, Result};
use etcd_sync_core::link::waiting::VOLUMES;
use etcd_sync_model::journal::VolumePods;

use crate::kubernetes::volumes::plan::Claims;
use crate::kubernetes::volumes::reader::VolumeReader;
use crate::switch::Context;
use crate::switch::running_writers::unreviewed;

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

    /// The pods that use the volumes now, unless they are reviewed.
    pub async fn pods(&mut self) -> Result<VolumePods> {
        let context = self.context;
        if count_volumes(context).await? != self.count {
            *self = SharedVolumes::read(context).await?;
        }
        let pods = reader(context).pods(&context.pair.primary, &self.claims).await;
        let pods = pods.context("the primary's pods cannot be read")?;
        Ok(unreviewed(pods, &context.config.reviewed))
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
