//! Checks that the old primary can serve again.

use anyhow::{Context, Result};
use common_etcd::Error;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::role::Role;
use etcd_sync_model::observation::ObservedCluster;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::observe::read_cluster;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::record::role::role;

use super::plan::UndoRefusal;
use crate::checks::liveness::PRIMARY_TIMEOUT;
use crate::output::refuse;
use crate::switch::rejoin::Rejoin;
use crate::switch::rejoin::flags::RejoinOptions;
use crate::switch::rejoin::plan::{StartingPoint, Terms, check_kept, start_of_discard};

/// Reads the old primary's ID and role. The error is the reason why it is not available.
pub async fn read_old_primary(pair: &Pair) -> Result<(ClusterId, Role), String> {
    let read = async { Ok::<_, Error>((pair.primary.identity().await?.cluster_id, role(&pair.primary).await?)) };
    read_within(PRIMARY_TIMEOUT, read).await.map_err(|error| error.to_string())
}

/// Whether the other cluster was promoted after this one, whose record is `own`.
pub async fn is_superseded(Pair { primary, standby, keys }: &Pair, own: &ClusterSnapshot) -> Result<bool> {
    let (other, identity) = tokio::try_join!(read_cluster(primary, keys), standby.identity())
        .context("the order of the promotions cannot be read")?;
    Ok(other.is_promoted_later(&ObservedCluster { id: identity.cluster_id, record: own.clone(), open_run: None })?)
}

/// Refuses an old primary that was emptied, rebuilt or restored, as `discard` does. Compares both clusters only if the
/// record of its history does not prove that it has its data.
pub async fn check_data(config: &Config) -> Result<()> {
    let options = RejoinOptions::default();
    let discard = Rejoin::new(Terms::DISCARD, config, &options)?;
    let (state, _) = discard.read_promoted().await?;
    let start = start_of_discard(&state.clusters, &state.runs).or_else(refuse)?;
    let StartingPoint::Diverged(divergence) = start else { return refuse(UndoRefusal::Changed) };
    let history = &state.clusters.history;
    if history.difference.is_none() && history.has_recorded_keys && discard.has_data(&discard.pair.primary).await? {
        return Ok(());
    }
    let differences = Box::pin(discard.compare(&state.clusters, divergence, |_| Ok(()))).await;
    let differences = differences.context("the clusters cannot be compared")?;
    check_kept(&state.clusters, &differences, false).or_else(|refusal| refuse(UndoRefusal::OldPrimaryChanged(refusal)))
}
