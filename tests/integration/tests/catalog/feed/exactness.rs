//! The rows equal etcd at the feed's position, and `check` finds out if they do not.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::PRIMARY;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::soak;
use serde_json::{Value, json};
use sqlx::{Connection, SqliteConnection};

use super::fixture::{CONFIG_MAPS, cluster_with_objects, ensure_check_passes, ensure_exact, flags, object};
use super::fixture::{put_config_maps, start};
use super::load::Load;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn rows_match_etcd_under_load_after_catalog_kills_and_compaction() -> Result<()> {
    let cluster = cluster_with_objects(ClusterOptions::default(), 150).await?;
    let check_flags = flags(&cluster, &[]);

    // The limit keeps the fill unfinished until the kill.
    let mut catalog = start(&cluster, &["--read-keys-per-second=1"])?;
    catalog.await_feed(PRIMARY, "is in a fill", |feed| feed.fill.is_some_and(|fill| fill.done > 0)).await?;
    let output = catalog.command(&[&["check".to_owned()], &check_flags[..]].concat()).await?;
    ensure!(output.code == Some(2) && output.contains_text("has not finished reading"), "{output:?}");

    let load = Load::start(&cluster, &catalog, soak::seed()?);
    catalog.restart_with(&check_flags).await?;
    catalog.await_current(PRIMARY, &cluster).await?;
    for _ in 0..soak::rounds(20, 300) {
        ensure_check_passes(&catalog, &check_flags).await?;
    }
    for _ in 0..soak::rounds(5, 30) {
        catalog.restart().await?;
        ensure_exact(&catalog, &cluster).await?;
    }
    load.stop().await?;
    let fills = catalog.lines().iter().filter(|line| line.contains("reading all objects")).count();
    ensure!(fills == 2, "a restart after a complete fill must resume, but there were {fills} fills");

    put_config_maps(&cluster, 0..5, "old").await?;
    catalog.await_current(PRIMARY, &cluster).await?;
    catalog.kill()?;
    cluster.delete(format!("{CONFIG_MAPS}c0")).await?;
    put_config_maps(&cluster, 3..8, "new").await?;
    let head = cluster.revision().await?;
    cluster.compact(head).await?;
    catalog.restart().await?;
    let feed = ensure_exact(&catalog, &cluster).await?;
    ensure!((feed.position.timeline, feed.watched_from) == (0, head), "{}", catalog.process.tail());
    catalog.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn check_command_reports_each_type_of_mismatch_between_rows_and_etcd() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::default()).await?;
    put_config_maps(&cluster, 0..4, "value").await?;
    // Add keys whose order in the database differs from their order in etcd.
    for name in [&b"c\0"[..], b"c\xff"] {
        cluster.put([CONFIG_MAPS.as_bytes(), name].concat(), object("ConfigMap", "odd", "value")).await?;
    }
    let catalog = start(&cluster, &[])?;
    catalog.await_current(PRIMARY, &cluster).await?;
    catalog.stop().await?;
    ensure_check_passes(&catalog, &flags(&cluster, &[])).await?;

    let mut database = SqliteConnection::connect(catalog.database.url()).await?;
    for statement in [
        "UPDATE resources SET etcd_key = '/registry/configmaps/shop/zz' WHERE name = 'c0'",
        "UPDATE resources SET revision = 1 WHERE name = 'c1'",
        "UPDATE resources SET object = replace(object, '\"value\"}', '\"other\"}') WHERE name = 'c2'",
    ] {
        ensure!(sqlx::query(statement).execute(&mut database).await?.rows_affected() == 1);
    }
    let output = catalog.command(&[vec!["check".to_owned()], flags(&cluster, &["-o", "json"])].concat()).await?;
    let report: Value = serde_json::from_str(&output.stdout).with_context(|| format!("{output:?}"))?;
    let expected = [("c0", "missing"), ("c1", "other-revision"), ("c2", "other-content"), ("zz", "surplus")];
    let expected =
        expected.map(|(name, difference)| json!({ "key": format!("{CONFIG_MAPS}{name}"), "type": difference }));
    let report = &report["items"][0];
    ensure!(output.code == Some(1) && report["differences"] == json!(expected) && report["objects"] == 6, "{output:?}");

    put_config_maps(&cluster, 0..2, "newer").await?;
    cluster.compact(cluster.revision().await?).await?;
    let output = catalog.command(&[vec!["check".to_owned()], flags(&cluster, &[])].concat()).await?;
    ensure!(output.code == Some(2) && output.contains_text("compacted"), "{output:?}");
    Ok(())
}
