//! Checks that the GitOps objects that install etcd-sync are not synchronized.

use std::collections::BTreeSet;

use etcd_sync_inspect::installers;
use etcd_sync_planner::installers::Installer;
use etcd_sync_planner::preflight::{Check, Finding};
use futures_util::future::try_join;

use super::context::CopyContext;

pub struct Input {
    /// The installers of both clusters, because the primary usually gets its own after the first sync.
    installers: BTreeSet<Installer>,
    is_first_sync: bool,
}

pub async fn gather(context: &CopyContext<'_>) -> Input {
    let clients = context.clients;
    let read = |etcd| installers::read(etcd, clients.scope, clients.encryption);
    let both = try_join(read(clients.primary), read(clients.standby));
    let (primary, standby) = context.read(Check::Rules, Box::pin(both)).await;
    Input { installers: primary.into_iter().chain(standby).collect(), is_first_sync: clients.is_first_sync }
}

/// Fails only before a first sync. A rejoin could not follow the advice, because it must keep the scope.
pub fn decide(input: &Input) -> Vec<Finding> {
    input.installers.iter().map(|installer| installer.finding(input.is_first_sync)).collect()
}
