//! Names the GitOps objects that install etcd-sync on the primary, because they are not copied.

use common_etcd::Error;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_model::findings::{Checked, Report};
use etcd_sync_model::recovery::installers::{DIRECTORIES, Installer};
use futures_util::TryStreamExt;

use super::CopyObservation;
use crate::cluster::read::Scan;
use crate::preflight::options::Clients;
use crate::record::snapshot::read_snapshot;

const KEYS_PAGE: i64 = 5_000;

/// These objects are large and numerous. One that waits on the standby is no installer, so its value is not read.
pub async fn read(
    Clients { primary, standby, scope, encryption, keys, .. }: Clients<'_>,
) -> Result<Vec<Installer>, Error> {
    let ranges = Vec::from_iter(DIRECTORIES.iter().flat_map(|directory| scope.ranges_below(directory)));
    let listed: Vec<KeyValue> = Scan::keys(primary, ranges, KEYS_PAGE).map(|kv| kv).await?;
    let mut installers = Vec::new();
    if listed.is_empty() {
        return Ok(installers);
    }
    let (identity, record) = tokio::try_join!(primary.identity(), read_snapshot(standby, keys))?;
    let is_following = record.condition.is_none() && record.paused_kinds.0.is_empty();
    let checkpoint =
        record.streaming().filter(|at| is_following && at.primary == identity.cluster_id && scope.matches(&at.scope));
    let applied = checkpoint.map_or(0, |at| at.applied().get());
    let waits = standby.exist(listed.iter().map(|kv| keys.waiting_entry(&kv.key)).collect()).await?;
    let unknown = listed.into_iter().zip(waits).filter(|(kv, waits)| !waits || kv.mod_revision > applied);
    let mut values = primary.get_many(Vec::from_iter(unknown.map(|(kv, _)| kv.key)), 0);
    while let Some(found) = values.try_next().await? {
        encryption.unwrap_keys(found.as_slice()).await;
        installers.extend(found.and_then(|stored| Installer::recognize(scope, &encryption.keyring, &stored)));
    }
    Ok(installers)
}

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    report.require(&seen.installers).map(|installers| report.add(installers.iter().map(Installer::not_copied)))
}
