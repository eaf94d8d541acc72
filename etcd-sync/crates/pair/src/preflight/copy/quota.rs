//! Checks that the standby's etcd has enough space for a copy.

use etcd_sync_model::findings::{Check, Finding, WarningId};

use super::context::CopyContext;
use crate::cluster::space::{DEFAULT_QUOTA_BYTES, mebibytes};
use crate::preflight::sources::members::Member;

#[derive(Clone, Debug, Default)]
pub struct Input {
    pub is_first_sync: bool,
    pub primary_members: Vec<Member>,
    pub standby_members: Vec<Member>,
}

pub async fn gather(context: &CopyContext<'_>) -> Input {
    let members = context.members().await;
    let is_first_sync = context.clients.is_first_sync;
    Input { is_first_sync, primary_members: members.primary, standby_members: members.standby }
}

pub fn decide(input: &Input) -> Vec<Finding> {
    let in_use = |members: &[Member]| members.iter().map(|member| member.in_use_bytes).max();
    // Use the smallest quota, because one full member stops writes in the whole cluster.
    let reported = input.standby_members.iter().filter_map(|member| member.quota_bytes).min();
    let quota = reported.unwrap_or(DEFAULT_QUOTA_BYTES.cast_signed());
    let fix = "raise --quota-backend-bytes of the standby's etcd, or free space there (etcdctl compact, then etcdctl \
               defrag)";
    let Some((primary, standby)) = in_use(&input.primary_members).zip(in_use(&input.standby_members)) else {
        return vec![Finding::pass(Check::Quota, "not checked: the database size of one cluster is not known")];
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
    mebibytes(bytes.unsigned_abs())
}
