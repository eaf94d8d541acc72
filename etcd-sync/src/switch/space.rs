//! The part of a plan that says how much space a command needs.

use anyhow::{Context, Result};
use etcd_sync_model::findings::Check;
use etcd_sync_pair::cluster::space::SpaceBudget;
pub use etcd_sync_pair::cluster::space::SpaceEstimate;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::waiting::activation_growth;

use crate::output::refuse;
use crate::output::site::Site;
use crate::output::text::paragraph;

/// The plan's paragraph. Empty if the growth is negligible.
pub fn text(estimate: Option<&SpaceEstimate>) -> String {
    estimate.map(|estimate| paragraph(&estimate.text())).unwrap_or_default()
}

/// Refuses a plan that does not fit into the etcd of `site`.
pub fn check(estimate: Option<&SpaceEstimate>, site: &Site) -> Result<()> {
    let fits = estimate.map_or(Ok(()), SpaceEstimate::check);
    fits.or_else(|no_space| refuse(site.locate(no_space)))
}

/// Like [`check`], unless the value of `--accept` names the check of the quota.
pub fn check_unless_accepted(estimate: Option<&SpaceEstimate>, site: &Site, accepted: &[String]) -> Result<()> {
    if accepted.iter().any(|name| name == Check::Quota.name()) { Ok(()) } else { check(estimate, site) }
}

/// Estimates a promotion of the standby, after writes that need `earlier_growth`. Returns `None` if that is negligible.
pub async fn estimate_promotion(pair: &Pair, earlier_growth: u64) -> Result<Option<SpaceEstimate>> {
    let growth = activation_growth(&pair.standby, &pair.keys).await.context("the waiting objects cannot be read")?;
    Ok(SpaceBudget::for_promotion(&pair.standby).estimate_unless_negligible(earlier_growth + growth).await)
}
