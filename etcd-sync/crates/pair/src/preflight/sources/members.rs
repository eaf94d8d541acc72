//! Reads the status of each etcd member.

use std::time::Duration;

use common_etcd::{Etcd, MemberStatus, Quota, version_warning};
use etcd_sync_core::link::side::{Side, Sides};

/// The timeout of a member's Status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a second attempt, if no member answered the first.
const STATUS_RETRY_TIMEOUT: Duration = Duration::from_secs(4);

/// The members that answered.
#[derive(Clone, Debug, Default)]
pub struct Members {
    pub primary: Vec<Member>,
    pub standby: Vec<Member>,
    /// The standby's smallest quota, because one full member stops writes in the whole cluster.
    pub standby_quota: Option<Quota>,
    /// The clusters that deny Status requests to this user.
    pub status_denied: Vec<Side>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub endpoint: String,
    /// Known problems of the member's etcd version.
    pub version_warning: Option<String>,
    pub in_use_bytes: i64,
    pub alarms: Vec<String>,
}

pub async fn read(primary: Option<&Etcd>, standby: &Etcd) -> Members {
    let (of_primary, of_standby) = tokio::join!(async { Some(statuses(primary?).await) }, statuses(standby));
    let denied = Sides { primary: primary.is_some_and(Etcd::denies_status), standby: standby.denies_status() };
    let quotas = standby.quotas(of_standby.clone()).await;
    Members {
        primary: of_primary.into_iter().flatten().map(member).collect(),
        standby: of_standby.into_iter().map(member).collect(),
        standby_quota: quotas.iter().map(|member| member.quota).min_by_key(|quota| quota.bytes),
        status_denied: Side::BOTH.into_iter().filter(|side| *denied.get(*side)).collect(),
    }
}

async fn statuses(etcd: &Etcd) -> Vec<(String, MemberStatus)> {
    let answers = etcd.answering_members(STATUS_TIMEOUT).await;
    if answers.is_empty() && !etcd.denies_status() {
        return etcd.answering_members(STATUS_RETRY_TIMEOUT).await;
    }
    answers
}

fn member((endpoint, status): (String, MemberStatus)) -> Member {
    Member {
        endpoint,
        version_warning: version_warning(&status.version),
        in_use_bytes: status.db_size_in_use_bytes,
        // Keep only alarms, which stay until they are disarmed. Other errors, such as "no leader", are transient.
        alarms: status.errors.into_iter().filter(|error| error.contains("alarm:")).collect(),
    }
}
