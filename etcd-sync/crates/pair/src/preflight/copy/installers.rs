//! Names the GitOps objects that install etcd-sync on the primary, because they are not copied.

use etcd_sync_model::findings::{Check, Finding};
use etcd_sync_model::recovery::installers::Installer;

use super::context::CopyContext;
use crate::copy::installers;
use crate::preflight::options::Clients;

#[derive(Default)]
pub struct Input(Vec<Installer>);

pub async fn gather(context: &CopyContext<'_>) -> Input {
    let Clients { primary, scope, encryption, .. } = context.clients;
    Input(context.read(Check::Rules, Box::pin(installers::read(primary, scope, encryption))).await)
}

pub fn decide(Input(installers): &Input) -> Vec<Finding> {
    installers.iter().map(Installer::not_copied).collect()
}
