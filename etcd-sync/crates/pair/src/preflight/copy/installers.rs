//! Names the GitOps objects that install etcd-sync on the primary, because they are not copied.

use common_etcd::Error;
use etcd_sync_model::findings::{Checked, Report};
use etcd_sync_model::recovery::installers::Installer;

use super::CopyObservation;
use crate::copy::installers;
use crate::preflight::options::Clients;

pub async fn read(Clients { primary, scope, encryption, .. }: Clients<'_>) -> Result<Vec<Installer>, Error> {
    installers::read(primary, scope, encryption).await
}

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    report.require(&seen.installers).map(|installers| report.add(installers.iter().map(Installer::not_copied)))
}
