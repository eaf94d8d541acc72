//! Checks that no copy can replace the GitOps object that installs etcd-sync on the standby.

use common_etcd::Error;
use etcd_sync_core::link::passive::wants_passive;
use etcd_sync_model::findings::{Check, Finding};
use etcd_sync_model::recovery::installers::Installer;
use futures_util::future::try_join;

use super::context::CopyContext;
use crate::copy::installers;
use crate::preflight::options::Clients;
use crate::record::snapshot::read_checkpoint;

#[derive(Default)]
pub struct Input {
    /// The primary's installers.
    not_copied: Vec<Installer>,
    /// The standby's installers that a copy could replace.
    at_risk: Vec<Installer>,
    is_first_sync: bool,
}

pub async fn gather(context: &CopyContext<'_>) -> Input {
    context.read(Check::Rules, Box::pin(read(context.clients))).await
}

/// Fails only before a first sync. A rejoin could not follow the advice, because it must keep the scope.
pub fn decide(input: &Input) -> Vec<Finding> {
    let at_risk = input.at_risk.iter().map(|installer| installer.finding(input.is_first_sync));
    at_risk.chain(input.not_copied.iter().map(Installer::not_copied)).collect()
}

/// An installer is safe on a passive standby, where the primary's object waits, or if the primary's is an installer too.
async fn read(
    Clients { primary, standby, scope, encryption, keys, is_first_sync, .. }: Clients<'_>,
) -> Result<Input, Error> {
    let read = |etcd| installers::read(etcd, scope, encryption);
    let (not_copied, mut at_risk) = try_join(read(primary), read(standby)).await?;
    at_risk.retain(|installer| !not_copied.contains(installer));
    if !at_risk.is_empty() {
        let checkpoint = read_checkpoint(standby, keys).await?.get();
        if checkpoint.is_ok_and(|checkpoint| wants_passive(scope, checkpoint.as_ref())) {
            at_risk.clear();
        }
    }
    Ok(Input { not_copied, at_risk, is_first_sync })
}
