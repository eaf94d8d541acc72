//! The space that the standby can spare for the undo log.

use common_etcd::{DEFAULT_QUOTA_BYTES, MemberQuota};

/// The log's largest share of the quota, in percent.
const QUOTA_PERCENT_MAX: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Space {
    pub(super) limit_bytes: u64,
    /// A member is so near `--standby-quota-reserve` that the log must give way.
    pub(super) is_low: bool,
}

impl Space {
    /// Returns `None` if there are no members.
    pub(super) fn of(members: &[MemberQuota], max_bytes: u64, reserve_percent: u64) -> Option<Space> {
        let quota = |member: &MemberQuota| member.quota.bytes.unsigned_abs();
        let smallest = members.iter().map(quota).min()?;
        // The margin is twice the log's share, because the database grows by up to twice the bytes written.
        let used_percent_max = 100_u64.saturating_sub(reserve_percent + 2 * QUOTA_PERCENT_MAX);
        let is_low = members
            .iter()
            .any(|member| member.status.db_size_bytes.unsigned_abs() > quota(member) / 100 * used_percent_max);
        Some(Space { limit_bytes: max_bytes.min(smallest / 100 * QUOTA_PERCENT_MAX), is_low })
    }

    /// The space until a member reports its own.
    pub(super) fn assumed(max_bytes: u64) -> Space {
        Space {
            limit_bytes: max_bytes.min(DEFAULT_QUOTA_BYTES.unsigned_abs() / 100 * QUOTA_PERCENT_MAX),
            is_low: false,
        }
    }
}
