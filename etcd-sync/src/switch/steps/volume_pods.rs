//! The part of `stop-writers` that finds the primary's pods with volumes.

use anyhow::{Context as _, Result};
use etcd_sync_model::journal::VolumePods;

use crate::kubernetes::volumes::follower::PodFollower;
use crate::switch::Context;
use crate::switch::running_writers::unreviewed;

const UNREADABLE: &str = "the primary's volumes and pods cannot be read";

/// The volumes that the standby will activate. They are read from the primary, because the standby may lack the newest
/// ones.
#[derive(Default)]
pub struct SharedVolumes(Option<PodFollower>);

impl SharedVolumes {
    /// Reads the volumes and their pods, unless they are followed already. Call it before the writers stop, so that the
    /// write pause does not grow with their number. With `takes_census`, it also fills [`Context::pod_census`].
    pub async fn follow(&mut self, context: &Context<'_>, takes_census: bool) -> Result<()> {
        let Context { config, pair, scope, encryption, pod_census, .. } = context;
        let activates_volumes = scope.has_kubernetes() && !scope.has_live_volumes();
        if activates_volumes && self.0.as_mut().is_none_or(PodFollower::has_failed) {
            let started = PodFollower::start(pair, &config.scope, encryption, takes_census.then_some(pod_census));
            self.0 = Some(Box::pin(started).await.context(UNREADABLE)?);
        }
        Ok(())
    }

    /// The pods that use the volumes now, unless they are reviewed.
    pub async fn pods(&mut self, context: &Context<'_>) -> Result<VolumePods> {
        if let Some(follower) = &mut self.0
            && !follower.reaches(context.pair.primary.identity().await.context(UNREADABLE)?.revision).await
        {
            self.0 = None;
        }
        self.follow(context, false).await?;
        let pods = self.0.as_ref().map(PodFollower::pods).unwrap_or_default();
        Ok(unreviewed(pods, &context.config.reviewed))
    }
}
