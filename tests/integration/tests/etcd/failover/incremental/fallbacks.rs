//! Events after which a switchover compares all keys again.

use anyhow::Result;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::history::Witness;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_harness::link::{Link, config_keys};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::fixture::{INCREMENTAL, Switchover, edit_checkpoint, freeze, put_many, skip_changes};
use crate::failover::start_caught_up_link;

#[tokio::test]
async fn broken_watch_forces_full_comparison() -> Result<()> {
    ensure_fallback("a watch was interrupted", "1 value differs", async |link, _| {
        link.primary.kill_all()?;
        link.primary.restart_all().await?;
        link.primary.put(&config_keys(1)[0], "second").await.map(drop)
    })
    .await
}

#[tokio::test]
async fn compaction_forces_full_comparison() -> Result<()> {
    ensure_fallback("a needed revision was compacted", "1 value differs", async |link, switchover| {
        let key = &config_keys(1)[0];
        let needed = link.primary.put(key, "second").await?;
        link.primary.compact(link.primary.put(key, "third").await?).await?;
        edit_checkpoint(link, |checkpoint| checkpoint.revision = PrimaryRevision(needed)).await?;
        switchover.await_fallback().await
    })
    .await
}

#[tokio::test]
async fn resync_forces_full_comparison() -> Result<()> {
    ensure_fallback("a copy has begun", "1 key is missed", async |link, _| {
        edit_checkpoint(link, |checkpoint| checkpoint.phase = Phase::Resync).await?;
        link.standby.delete(&config_keys(1)[0]).await?;
        edit_checkpoint(link, |checkpoint| checkpoint.phase = Phase::Streaming).await
    })
    .await
}

#[tokio::test]
async fn changed_scope_forces_full_comparison() -> Result<()> {
    ensure_fallback("the scope changed", "have different scopes", async |link, _| {
        edit_checkpoint(link, |checkpoint| checkpoint.scope = "0123456789abcdef".into()).await
    })
    .await
}

#[tokio::test]
async fn changed_history_forces_full_comparison() -> Result<()> {
    ensure_fallback("the primary's history changed", "restored from a backup", async |link, _| {
        let witness = Witness::new(&config_keys(1)[0], PrimaryRevision(2), Some(b"never written"), false);
        edit_checkpoint(link, |checkpoint| checkpoint.witness = witness).await
    })
    .await
}

#[tokio::test]
async fn too_many_differences_force_full_comparison() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    freeze(&link, &daemon).await?;
    let switchover = Switchover::start(&link, &[]).await?;
    let prefix = "/registry/configmaps/apps/many-";
    put_many(&link.primary, prefix, 5_001).await?;
    skip_changes(&link).await?;
    switchover.await_fallback().await?;
    put_many(&link.standby, prefix, 5_001).await?;
    switchover.finish("primary", &["5041 keys are equal", "full comparison, because too many keys differ"]).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn long_history_of_the_primary_is_not_read() -> Result<()> {
    const REVISIONS: usize = 20_001;
    const WRITES_AT_ONCE: usize = 64;
    let (link, daemon) = start_caught_up_link().await?;
    freeze(&link, &daemon).await?;
    let client = link.primary.client();
    let put = || Op::Put { key: "/other-client".into(), value: "value".into(), lease: 0 };
    let writes = (0..REVISIONS).map(|_| client.txn(Txn { success: vec![put()], ..Txn::default() }));
    stream::iter(writes).buffer_unordered(WRITES_AT_ONCE).try_for_each(async |_| Ok(())).await?;
    let switchover = Switchover::start(&link, &["--accept=lag,headroom"]).await?;
    skip_changes(&link).await?;
    switchover.finish("primary", &["40 keys are equal", "full comparison, because the primary's history since"]).await
}

#[tokio::test]
async fn missing_synchronizer_forces_full_comparison() -> Result<()> {
    ensure_fallback("no synchronizer was streaming", "1 key is missed", async |link, _| {
        link.expire_leader().await?;
        link.standby.delete(&config_keys(1)[0]).await.map(drop)
    })
    .await
}

#[tokio::test]
async fn switchover_reopens_watch_broken_during_prompt_before_stopping_writers() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    freeze(&link, &daemon).await?;
    let switchover = Switchover::at_prompt(&link, &[]).await?;
    link.primary.kill_all()?;
    switchover.await_fallback().await?;
    link.primary.restart_all().await?;
    let switchover = switchover.confirm().await?;
    link.standby.delete(&config_keys(1)[0]).await?;
    skip_changes(&link).await?;
    switchover.finish("standby", &["1 key is missed", INCREMENTAL]).await
}

#[tokio::test]
async fn key_lost_during_watch_outage_aborts_switchover_before_writers_are_stopped() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    freeze(&link, &daemon).await?;
    let switchover = Switchover::at_prompt(&link, &[]).await?;
    link.primary.kill_all()?;
    switchover.await_fallback().await?;
    link.standby.delete(&config_keys(1)[0]).await?;
    link.primary.restart_all().await?;
    switchover.confirm_and_fail_preflight("1 key is missed").await
}

/// Checks that `event` causes a full comparison for this `reason`, whose `result` prevents the promotion.
async fn ensure_fallback(
    reason: &str,
    result: &str,
    event: impl AsyncFnOnce(&Link, &Switchover<'_>) -> Result<()>,
) -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    freeze(&link, &daemon).await?;
    let switchover = Switchover::start(&link, &[]).await?;
    event(&link, &switchover).await?;
    skip_changes(&link).await?;
    switchover.finish("standby", &[&format!("full comparison, because {reason}"), result]).await
}
