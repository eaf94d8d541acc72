//! Checks that the standby's etcd has enough space for a copy.

use common_etcd::Quota;
use etcd_sync_model::findings::{Check, Finding, WarningId};

use super::context::CopyContext;
use crate::cluster::space::{ASSUMED_QUOTA_HINT, mebibytes};
use crate::preflight::sources::members::{Member, Members};

#[derive(Clone, Debug, Default)]
pub struct Input {
    pub is_first_sync: bool,
    pub members: Members,
}

pub async fn gather(context: &CopyContext<'_>) -> Input {
    Input { is_first_sync: context.clients.is_first_sync, members: context.members().await }
}

pub fn decide(Input { is_first_sync, members }: &Input) -> Vec<Finding> {
    let in_use = |members: &[Member]| members.iter().map(|member| member.in_use_bytes).max();
    let Some((primary, standby)) = in_use(&members.primary).zip(in_use(&members.standby)) else {
        return vec![Finding::pass(Check::Quota, "not checked: the database size of one cluster is not known")];
    };
    let Some(Quota { bytes: quota, is_assumed }) = members.standby_quota else {
        let evidence = "not checked: the standby's quota is turned off, or is too large to be the default";
        return vec![Finding::pass(Check::Quota, evidence)];
    };
    let (mark, hint) = if is_assumed { ("(assumed) ", ASSUMED_QUOTA_HINT) } else { ("", "") };
    let usage = format!(
        "the primary uses {}, and the standby uses {} of its {mark}{} quota",
        size(primary),
        size(standby),
        size(quota)
    );
    if primary + standby <= quota {
        return vec![Finding::pass(Check::Quota, usage)];
    }
    let fix = format!(
        "raise --quota-backend-bytes of the standby's etcd, or free space there (etcdctl compact, then etcdctl \
         defrag){hint}"
    );
    // A standby that cannot hold the primary's data cannot be filled or promoted. This is a failure only for a
    // first sync, because later the standby already has most of that data.
    if *is_first_sync && primary > quota {
        return vec![Finding::fail(Check::Quota, format!("the standby's quota is too small: {usage}"), fix)];
    }
    vec![Finding::warn(
        Check::Quota,
        WarningId::SmallQuota.about(&[&size(primary), &size(standby), &size(quota)]),
        format!("the standby's quota may be too small: {usage}"),
        fix,
    )]
}

fn size(bytes: i64) -> String {
    mebibytes(bytes.unsigned_abs())
}
