//! Startup warnings about unusable etcd members and versions with known bugs.

use common_etcd::{Error, Etcd, version_warning};
use etcd_sync_model::findings::WITHOUT_STATUS;
use tracing::warn;

/// Logs what is wrong with the members of both sides.
pub(super) async fn log_member_warnings(primary: Etcd, standby: Etcd) {
    let (primary, standby) = tokio::join!(primary.member_statuses(), standby.member_statuses());
    for (side, members) in [("primary", primary), ("standby", standby)] {
        for (endpoint, status) in members {
            match status {
                Ok(status) if status.is_learner => {
                    warn!(
                        side,
                        endpoint, "this member is a learner and is not used; promote it, or remove its endpoint"
                    );
                }
                Ok(status) => {
                    if let Some(warning) = version_warning(&status.version) {
                        warn!(side, endpoint, "{warning}");
                    }
                }
                Err(Error::PermissionDenied { .. }) => {
                    warn!(side, endpoint, "this user has no permission to read this member's status. {WITHOUT_STATUS}")
                }
                Err(error) => warn!(side, endpoint, %error, "this member does not answer"),
            }
        }
    }
}
