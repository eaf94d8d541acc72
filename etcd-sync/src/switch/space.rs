//! The part of a plan that says how much space a command needs.

use anyhow::Result;
use etcd_sync_model::findings::Check;
pub use etcd_sync_pair::cluster::space::SpaceEstimate;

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
