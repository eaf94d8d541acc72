//! Warns about keys of etcd's v2 API, which are in a store of their own and are not synchronized.

use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Checked, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::preflight::sources::members::Member;
use etcd_sync_pair::read::read_within;

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::checks::options::CHECK_TIMEOUT;

/// The releases that can serve the v2 API.
const RELEASES_WITH_V2: [&str; 2] = ["3.4.", "3.5."];

/// Reads whether the primary has such keys.
pub async fn read(context: &SwitchContext<'_>) -> Result<bool, ReadError> {
    if context.options.config.scope.plain_prefixes().next().is_none() {
        return Err(ReadError::Skipped("Kubernetes does not use the v2 API"));
    }
    let members = context.copy().await.members(Side::Primary).await.map_err(|cause| cause.why)?;
    let may_serve_v2 = |member: &&Member| RELEASES_WITH_V2.iter().any(|release| member.version.starts_with(release));
    match members.list.iter().find(may_serve_v2) {
        Some(member) => read_within(CHECK_TIMEOUT, context.pair.primary.has_v2_keys(&member.endpoint)).await,
        None => Ok(false),
    }
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let what = "whether the primary has keys of the v2 API";
    let fix = "on a member, run ETCDCTL_API=2 etcdctl ls --recursive. Without --enable-v2, no application uses them";
    if *report.require_known(&seen.has_v2_keys, WarningId::V2KeysUnknown, what, fix)? {
        report.warn(
            WarningId::V2Keys.about(&[]),
            "not synchronized: the primary's keys of the v2 API",
            "move their applications to the v3 API. To list the keys, run ETCDCTL_API=2 etcdctl ls --recursive",
        );
    }
    Ok(())
}
