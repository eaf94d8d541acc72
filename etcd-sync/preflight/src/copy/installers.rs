//! Checks that no copy can replace the GitOps object that installs etcd-sync on the standby.

use common_etcd::Error;
use etcd_sync_core::link::passive::wants_passive;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_inspect::installers;
use etcd_sync_planner::installers::Installer;
use etcd_sync_planner::preflight::{Check, Finding};

use super::context::CopyContext;
use crate::options::Clients;

pub struct Input {
    /// The standby's installers that are at risk.
    installers: Vec<Installer>,
    is_first_sync: bool,
}

pub async fn gather(context: &CopyContext<'_>) -> Input {
    let clients = context.clients;
    let installers = context.read(Check::Rules, Box::pin(at_risk(clients))).await;
    Input { installers, is_first_sync: clients.is_first_sync }
}

/// Fails only before a first sync. A rejoin could not follow the advice, because it must keep the scope.
pub fn decide(input: &Input) -> Vec<Finding> {
    input.installers.iter().map(|installer| installer.finding(input.is_first_sync)).collect()
}

/// An installer is safe on a passive standby, where the primary's object waits, or if the primary's is an installer too.
async fn at_risk(
    Clients { primary, standby, scope, encryption, keys, .. }: Clients<'_>,
) -> Result<Vec<Installer>, Error> {
    let mut found = installers::read(standby, scope, encryption).await?;
    if found.is_empty() {
        return Ok(found);
    }
    let (checkpoint, _) = standby.get(&keys.checkpoint).await?;
    if wants_passive(scope, checkpoint.and_then(|stored| Checkpoint::decode(&stored.value).ok()).as_ref()) {
        return Ok(Vec::new());
    }
    let on_primary = installers::read(primary, scope, encryption).await?;
    found.retain(|installer| !on_primary.contains(installer));
    Ok(found)
}
