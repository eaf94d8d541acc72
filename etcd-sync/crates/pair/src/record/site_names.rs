//! Completes the configured names of the clusters with those that a leader has stored.

use std::time::Duration;

use common_etcd::{Error, Etcd};
use etcd_sync_config::Config;
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::site_names::{SiteNames, resolve};
use etcd_sync_core::link::state::StateKeys;
use futures_util::FutureExt;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// The time limit. Names are only for display, so a cluster that is down must not delay a command for long.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The time that the standby gets to answer before the primary is asked too.
const HEAD_START: Duration = Duration::from_millis(250);

/// Gives each cluster of `config` its name. If no record can be read, the configured names stay.
pub async fn with_stored_names(config: Config) -> Config {
    let configured = config.names();
    let Ok(Some((holder, record))) = timeout(TIMEOUT, Box::pin(find_record(&config))).await else { return config };
    let names = resolve(&configured, holder, &record, config.connection(holder.other()).endpoints());
    if Side::BOTH.into_iter().any(|side| configured.get(side).is_some() && configured.get(side) != names.get(side)) {
        warn!(
            "--primary-name and --standby-name are exchanged, so the names that the clusters have stored are used. \
            If the stored names are wrong, run the synchronizer once with two other names"
        );
    }
    config.with_names(names)
}

/// The names that the leader must store. It asks both clusters, because they may have been down when it started.
///
/// # Errors
/// A cluster cannot be read. The primary's user need not be allowed to read its record.
pub async fn for_leader(
    configured: &SiteNames,
    clusters: Sides<&Etcd>,
    keys: &StateKeys,
    primary_endpoints: &[String],
) -> Result<SiteNames, Error> {
    if let Some(record) = read(clusters.standby, keys).await? {
        return Ok(resolve(configured, Side::Standby, &record, primary_endpoints));
    }
    if *configured == SiteNames::default() {
        return Ok(SiteNames::default());
    }
    match read(clusters.primary, keys).await {
        Ok(Some(record)) => Ok(resolve(configured, Side::Primary, &record, &[])),
        Ok(None) | Err(Error::PermissionDenied { .. }) => Ok(configured.clone()),
        Err(error) => Err(error),
    }
}

/// Finds a record with names, and the cluster that has it. The standby usually does, so one request is enough.
async fn find_record(config: &Config) -> Option<(Side, PrimaryAddresses)> {
    let keys = StateKeys::new(&config.link);
    // The command reports a cluster that cannot be read.
    let read_in = async |side| Some((side, read(&config.connection(side).etcd().ok()?, &keys).await.ok()??));
    let in_primary = Box::pin(read_in(Side::Primary)).shared();
    let in_primary_later = async {
        sleep(HEAD_START).await;
        in_primary.clone().await
    };
    let found = tokio::select! {
        found = read_in(Side::Standby) => found,
        Some(found) = in_primary_later => return Some(found),
    };
    // An old primary has no record before its rejoin. Only the other cluster can show that the names are exchanged.
    if found.is_none() && config.names() != SiteNames::default() { in_primary.await } else { found }
}

/// Reads a cluster's record, if that has a name.
async fn read(etcd: &Etcd, keys: &StateKeys) -> Result<Option<PrimaryAddresses>, Error> {
    let (stored, _) = etcd.get(&keys.primary_addresses).await?;
    let record = stored.and_then(|stored| PrimaryAddresses::decode(&stored.value).ok());
    Ok(record.filter(|record| record.primary_name.is_some() || record.standby_name.is_some()))
}
