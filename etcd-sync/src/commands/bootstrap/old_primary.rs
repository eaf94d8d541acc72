//! Guards an old primary on which the synchronizer is being installed. That is the last step of the platform's failover,
//! and until the rejoin, both clusters would act.

use anyhow::{Context, Result, ensure};
use common_etcd::Etcd;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_pair::cluster::read::has_any;
use etcd_sync_pair::observe::read_cluster;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::role_change::{Committed, commit, migrated};
use etcd_sync_pair::record::snapshot::read_snapshot;
use tracing::warn;

use super::plan::superseding_run;
use crate::output::print;
use crate::output::site::Site;
use crate::output::text::paragraph;
use crate::switch::role::DemotedPrimary;

/// Marks `config.primary` as demoted and sets its guards, if the other cluster was promoted over it. `namespace` is that
/// of the installation.
///
/// An upgrade changes nothing, because the promotion may be a test while this cluster serves users.
pub(super) async fn guard_if_superseded(config: &Config, namespace: &str) -> Result<()> {
    let pair = Pair::new(config)?;
    let Pair { primary: own, standby: other, keys } = &pair;
    if config.scope.kubernetes_prefixes().next().is_none() || is_installed(config, own, namespace).await? {
        return Ok(());
    }
    let this = read_cluster(own, keys).await.context("this cluster's record cannot be read")?;
    let promoted = read_cluster(other, keys).await.context("the other cluster's record cannot be read")?;
    let Some(run) = superseding_run(&this, &promoted)? else { return Ok(()) };
    let changed = "another client changed this cluster's role. Check `etcd-sync status`, then install again";
    let decided = migrated(own, keys, &this.record).await?.context(changed)?;
    let committed = commit(own, &decided, &RoleChange::demote(keys, &run)).await;
    ensure!(matches!(committed.context("this cluster cannot be marked as demoted")?, Committed::Applied(_)), changed);

    let demoted = DemotedPrimary { config, pair: &pair, encryption: &config.encryption()? };
    let guarded = demoted.guard(&read_snapshot(own, keys).await?, &run, None, std::future::ready(())).await;
    guarded.context("the guards of this cluster cannot be set. Install again")?;
    if let Err(error) = demoted.record_successor().await {
        warn!(error = format!("{error:#}"), "the members of the new primary cannot be recorded");
    }
    print(&paragraph(&format!(
        "{} was promoted over this cluster, which is now demoted, has the gate and runs no copied programs. Run `etcd-sync rejoin` to make it the \
         standby. If users still work here, run `etcd-sync discard` instead, which lifts these guards.",
        Site::standby(config).or("The other cluster")
    )));
    Ok(())
}

/// Whether the chart's Deployment exists. Helm's own flag would not do, because Argo CD renders each sync as an installation.
async fn is_installed(config: &Config, etcd: &Etcd, namespace: &str) -> Result<bool> {
    let key = |prefix| KeyRange::single(format!("{prefix}deployments/{namespace}/etcd-sync").into());
    has_any(etcd, config.scope.kubernetes_prefixes().map(key).collect())
        .await
        .context("this cluster's Deployments cannot be read")
}
