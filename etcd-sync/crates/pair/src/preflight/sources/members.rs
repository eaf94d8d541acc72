//! Reads the status of each etcd member.

use std::time::Duration;

use common_etcd::{Etcd, MemberStatus, Quota};
use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::Unreadable;
use etcd_sync_model::read_error::ReadError;

use crate::cluster::space::statuses_and_quotas;

/// The timeouts of a member's Status request, and of a second attempt if no member answered the first.
const STATUS_TIMEOUTS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];

/// The members of one cluster that answered. There is at least one.
#[derive(Clone, Debug, Default)]
pub struct Members {
    pub list: Vec<Member>,
    /// The smallest quota, because one full member stops writes in the whole cluster. Only the standby's is read.
    pub quota: Option<Quota>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub endpoint: String,
    pub version: String,
    pub in_use_bytes: i64,
    pub alarms: Vec<String>,
}

pub async fn read(etcd: &Etcd, side: Side) -> Result<Members, Unreadable> {
    for timeout in STATUS_TIMEOUTS {
        let (statuses, quotas) = match side {
            Side::Primary => (etcd.answering_members(timeout).await, Vec::new()),
            Side::Standby => statuses_and_quotas(etcd, timeout).await,
        };
        if !statuses.is_empty() {
            let quota = quotas.iter().map(|member| member.quota).min_by_key(|quota| quota.bytes);
            return Ok(Members { list: statuses.into_iter().map(member).collect(), quota });
        }
        if etcd.denies_status() {
            // The check `etcd-versions` reports this.
            let denial = format!("the {side}'s etcd denies its status to this user");
            return Err(Unreadable::reported(ReadError::Denied(denial)));
        }
    }
    Err(ReadError::Failed(format!("no member of the {side} has answered the request for its status")).into())
}

fn member((endpoint, status): (String, MemberStatus)) -> Member {
    Member {
        endpoint,
        version: status.version,
        in_use_bytes: status.db_size_in_use_bytes,
        // Keep only alarms, which stay until they are disarmed. Other errors, such as "no leader", are transient.
        alarms: status.errors.into_iter().filter(|error| error.contains("alarm:")).collect(),
    }
}
