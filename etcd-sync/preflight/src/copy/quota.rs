//! Checks that the standby's etcd has enough space for the copy and the promotion.

use etcd_sync_pair::link::waiting::waiting_bytes;
use etcd_sync_state::findings::{Check, Finding, WarningId};

use super::context::CopyContext;
use crate::options::Clients;
use crate::sources::members::Member;

/// The default of etcd's `--quota-backend-bytes`.
const DEFAULT_QUOTA_BYTES: i64 = 2 << 30;

#[derive(Clone, Debug, Default)]
pub struct Input {
    pub is_first_sync: bool,
    pub primary_members: Vec<Member>,
    pub standby_members: Vec<Member>,
    /// The size of the waiting objects, which the promotion writes again. Read only if the primary is down, because the
    /// primary's size is otherwise an upper bound.
    pub waiting_bytes: i64,
}

pub async fn gather(context: &CopyContext<'_>) -> Input {
    let Clients { standby, keys, is_first_sync, .. } = context.clients;
    let waiting = async {
        if context.has_primary {
            0
        } else {
            context.reads.run(&[Check::Quota], Box::pin(waiting_bytes(standby, keys))).await
        }
    };
    let (members, waiting_bytes) = tokio::join!(context.members(), waiting);
    Input { is_first_sync, primary_members: members.primary, standby_members: members.standby, waiting_bytes }
}

pub fn decide(input: &Input) -> Vec<Finding> {
    let in_use = |members: &[Member]| members.iter().map(|member| member.in_use_bytes).max();
    // Use the smallest quota, because one full member stops writes in the whole cluster.
    let reported = input.standby_members.iter().filter_map(|member| member.quota_bytes).min();
    let quota = reported.unwrap_or(DEFAULT_QUOTA_BYTES);
    let fix = "raise --quota-backend-bytes of the standby's etcd, or free space there (etcdctl compact, then etcdctl \
               defrag)";
    let (primary, standby) = match (in_use(&input.primary_members), in_use(&input.standby_members)) {
        (Some(primary), Some(standby)) => (primary, standby),
        (None, Some(standby)) if input.waiting_bytes > 0 && standby + input.waiting_bytes > quota => {
            let used = size(standby);
            let waiting = size(input.waiting_bytes);
            let quota = size(quota);
            let usage = format!(
                "the promotion would exceed the standby's quota, and its etcd would refuse all writes. It uses \
                 {used} of {quota}, and the waiting objects need {waiting} more"
            );
            return vec![match reported {
                Some(_) => Finding::fail(Check::Quota, usage, fix),
                None => Finding::warn(
                    Check::Quota,
                    WarningId::NoSpaceForPromotion.about(&[&used, &quota, &waiting]),
                    format!("{usage}. The quota is not known, so etcd's default is assumed"),
                    fix,
                ),
            }];
        }
        _ => return vec![Finding::pass(Check::Quota, "not checked: the database size of one cluster is not known")],
    };
    let need = primary + standby;
    let usage = format!(
        "the primary uses {}, and the standby uses {} of its {}{} quota",
        size(primary),
        size(standby),
        if reported.is_some() { "" } else { "(assumed) " },
        size(quota)
    );
    let id = if reported.is_some() { WarningId::SmallQuota } else { WarningId::SmallDefaultQuota };
    if need <= quota {
        return vec![Finding::pass(Check::Quota, usage)];
    }
    // A standby that cannot hold the primary's data cannot be filled or promoted. This is a failure only for a
    // first sync, because later the standby already has most of that data.
    if reported.is_some() && input.is_first_sync && primary > quota {
        return vec![Finding::fail(Check::Quota, format!("the standby's quota is too small: {usage}"), fix)];
    }
    vec![Finding::warn(
        Check::Quota,
        id.about(&[&size(primary), &size(standby), &size(quota)]),
        format!("the standby's quota may be too small: {usage}"),
        fix,
    )]
}

fn size(bytes: i64) -> String {
    format!("{} MiB", (bytes.max(0) + (1 << 20) - 1) >> 20)
}
