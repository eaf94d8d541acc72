//! The amount that a switchover reads while the writers are stopped.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::http;
use etcd_sync_harness::link::{Link, config_keys};

use super::fixture::{INCREMENTAL, Switchover, freeze, put_many, skip_changes};
use crate::failover::{journal, start_caught_up_link};

const SENT_BYTES: &str = "etcd_network_client_grpc_sent_bytes_total";

/// Key name length, large enough that keys-only reads show in etcd's traffic metric.
const NAME_BYTES: usize = 2_000;
const KEYS: usize = 2_000;

#[tokio::test]
async fn a_resumed_run_reads_no_unchanged_key_after_its_preflight() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    // The undo log would add the long keys to the standby's traffic, at a time that its own timer chooses.
    let daemon = link.daemon(&["--rewind-window=0"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    put_many(&link.primary, &format!("/registry/configmaps/apps/{}", "n".repeat(NAME_BYTES)), KEYS).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    drop(Switchover::start(&link, &[]).await?);
    link.expire_run_lock().await?;

    let started = sent_bytes(&link).await?;
    let switchover = Switchover::start(&link, &[]).await?;
    let stopped = sent_bytes(&link).await?;
    let keys = config_keys(2);
    link.primary.put(&keys[0], "second").await?;
    link.primary.delete(&keys[1]).await?;
    switchover.finish("primary", &["2039 keys are equal", INCREMENTAL]).await?;
    ensure!(journal(&link).await?[0].attempts.len() == 2);
    ensure_only_preflight_scanned_all_keys(started, stopped, sent_bytes(&link).await?)
}

/// The run fails at `compare`, so the activation, which must read every waiting entry, is not measured.
#[tokio::test]
async fn incremental_comparison_reads_only_changed_deferred_objects() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    put_many(&link.primary, &format!("/registry/persistentvolumes/{}", "n".repeat(NAME_BYTES)), KEYS).await?;
    let volume = "/registry/persistentvolumes/lost";
    link.primary.put(volume, "first").await?;
    freeze(&link, &daemon).await?;

    let started = sent_bytes(&link).await?;
    let switchover = Switchover::start(&link, &[]).await?;
    let stopped = sent_bytes(&link).await?;
    link.standby.delete(link.keys.waiting_entry(volume.as_bytes())).await?;
    skip_changes(&link).await?;
    switchover.finish("standby", &[&format!("missed ({volume})"), INCREMENTAL]).await?;
    ensure_only_preflight_scanned_all_keys(started, stopped, sent_bytes(&link).await?)
}

#[tokio::test]
async fn incremental_comparison_survives_compaction_during_prompt() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    freeze(&link, &daemon).await?;
    let switchover = Switchover::at_prompt(&link, &[]).await?;
    for value in ["second", "third"] {
        let large = value.repeat(100_000);
        let key = &config_keys(1)[0];
        let before = sent_by(&link.primary).await?;
        link.primary.put(key, &large).await?;
        skip_changes(&link).await?;
        await_true("the value is watched, and then read because it differs", WAIT_TIMEOUT, || async {
            Ok(sent_by(&link.primary).await? - before >= 2.0 * large.len() as f64)
        })
        .await?;
    }
    link.primary.compact(link.primary.revision().await?).await?;
    let before = sent_by(&link.primary).await?;
    let switchover = switchover.confirm().await?;
    ensure!(sent_by(&link.primary).await? - before < 500_000.0, "all values were compared again");
    skip_changes(&link).await?;
    switchover.finish("standby", &["1 value differs", INCREMENTAL]).await
}

fn ensure_only_preflight_scanned_all_keys(started: [f64; 2], stopped: [f64; 2], ended: [f64; 2]) -> Result<()> {
    let walk = (KEYS * NAME_BYTES) as f64;
    for (side, name) in ["primary", "standby"].into_iter().enumerate() {
        let (preflight, pause) = (stopped[side] - started[side], ended[side] - stopped[side]);
        ensure!(preflight > walk && pause < walk / 4.0, "the {name} sent {preflight} bytes, and then {pause}");
    }
    Ok(())
}

async fn sent_bytes(link: &Link) -> Result<[f64; 2]> {
    Ok([sent_by(&link.primary).await?, sent_by(&link.standby).await?])
}

async fn sent_by(cluster: &Cluster) -> Result<f64> {
    let port = cluster.endpoint(0).rsplit_once(':').context("the endpoint has no port")?.1.parse()?;
    let metrics = http::get(port, "/metrics", &[], WAIT_TIMEOUT).await?.body;
    let value = metrics.lines().find_map(|line| line.strip_prefix(SENT_BYTES));
    Ok(value.context(SENT_BYTES)?.trim().parse()?)
}
