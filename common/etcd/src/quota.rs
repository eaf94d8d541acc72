//! Finds the quota of each member's database.

use futures_util::future::join_all;

use crate::cluster::Etcd;
use crate::status::MemberStatus;
use crate::version::DEFAULT_QUOTA_BYTES;

/// The size of a member's database at which etcd refuses all writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    pub bytes: i64,
    /// This is etcd's default, because neither the member nor [`Options::quota_bytes`](crate::Options::quota_bytes)
    /// gives a quota.
    pub is_assumed: bool,
}

/// A member that has a quota.
#[derive(Clone, Debug)]
pub struct MemberQuota {
    pub endpoint: String,
    pub status: MemberStatus,
    pub quota: Quota,
}

impl Etcd {
    /// Finds the quotas of the members that [`Etcd::answering_members`] has returned. It omits a member whose quota is
    /// turned off, or is unknown and proved by the database's size to exceed the default.
    pub async fn quotas(&self, members: Vec<(String, MemberStatus)>) -> Vec<MemberQuota> {
        let inner = &*self.inner;
        let quotas = members.into_iter().map(async |(endpoint, status)| {
            let member = inner.pool.given().iter().find(|member| member.url() == endpoint)?;
            let reported = match status.reported_quota_bytes {
                None => inner.metric_readings.quota_bytes(member).await,
                reported => reported,
            };
            let quota = Quota::choose(reported, inner.options.quota_bytes, status.db_size_bytes)?;
            Some(MemberQuota { endpoint, status, quota })
        });
        join_all(quotas).await.into_iter().flatten().collect()
    }
}

impl Quota {
    /// A `reported` quota is negative if it is turned off.
    fn choose(reported: Option<i64>, given: Option<i64>, size_bytes: i64) -> Option<Quota> {
        if let Some(bytes) = reported.filter(|bytes| *bytes > 0).or(given) {
            return Some(Quota { bytes, is_assumed: false });
        }
        let may_be_default = reported.is_none() && size_bytes <= DEFAULT_QUOTA_BYTES;
        may_be_default.then_some(Quota { bytes: DEFAULT_QUOTA_BYTES, is_assumed: true })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_is_assumed_only_if_nothing_contradicts_it() {
        let known = |bytes| Some(Quota { bytes, is_assumed: false });
        assert_eq!(Quota::choose(Some(100), Some(200), 1), known(100));
        assert_eq!(Quota::choose(None, Some(200), 1), known(200));
        assert_eq!(Quota::choose(None, None, 1), Some(Quota { bytes: 2 << 30, is_assumed: true }));
        assert_eq!(Quota::choose(None, None, 3 << 30), None);
        assert_eq!(Quota::choose(Some(-1), None, 1), None);
    }
}
