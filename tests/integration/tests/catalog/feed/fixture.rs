//! Objects and comparisons that the feed's tests share.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::row::{Row, StoredRow};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_harness::catalog::{Catalog, Database, PRIMARY};
use etcd_sync_harness::compare::{await_true, dump};
use etcd_sync_harness::data;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::registry;
use etcd_sync_harness::load::load;
use etcd_sync_pair::Side;
use serde_json::{Value, json};

/// The directory of the ConfigMaps that tests write.
pub const CONFIG_MAPS: &str = "/registry/configmaps/shop/";

/// Starts a cluster with generated Kubernetes objects.
pub async fn cluster_with_objects(options: ClusterOptions, count: usize) -> Result<Cluster> {
    let cluster = Cluster::start(options).await?;
    load(&cluster.client(), data::kubernetes(1, count), 1).await?;
    Ok(cluster)
}

/// The flags for a catalog of one cluster, named [`PRIMARY`].
pub fn flags(cluster: &Cluster, more: &[&str]) -> Vec<String> {
    let more = ["--primary-name", PRIMARY].into_iter().chain(more.iter().copied()).map(str::to_owned);
    cluster.flags(Side::Primary).into_iter().chain(more).collect()
}

/// Starts a catalog of one cluster with SQLite.
pub fn start(cluster: &Cluster, more: &[&str]) -> Result<Catalog> {
    Catalog::start(Database::sqlite()?, "run", &flags(cluster, more), &[])
}

/// An object of the core group in the namespace `shop`, with one value.
pub fn object(kind: &str, name: &str, value: &str) -> String {
    let metadata =
        json!({ "name": name, "namespace": "shop", "uid": format!("uid-{name}"), "labels": { "app": "shop" } });
    json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata, "data": { "value": value } }).to_string()
}

/// Writes one ConfigMap for each number, each at its own revision.
pub async fn put_config_maps(cluster: &Cluster, numbers: impl IntoIterator<Item = usize>, value: &str) -> Result<()> {
    for number in numbers {
        cluster.put(format!("{CONFIG_MAPS}c{number}"), object("ConfigMap", &format!("c{number}"), value)).await?;
    }
    Ok(())
}

/// The value in the JSON of an [`object`].
pub fn value_of(json: &[u8]) -> Option<String> {
    Some(serde_json::from_slice::<Value>(json).ok()?["data"]["value"].as_str()?.to_owned())
}

/// The current row of a key.
pub async fn row(catalog: &Catalog, cluster: &str, key: &str) -> Result<Row> {
    let (_, rows) = catalog.database.rows(cluster).await?;
    rows.into_iter().map(|stored| stored.row).find(|row| row.key == key).with_context(|| format!("no row of {key}"))
}

/// Waits until the row of a key meets a condition.
pub async fn await_row(catalog: &Catalog, key: &str, what: &str, condition: impl Fn(&Row) -> bool) -> Result<()> {
    let holds = || async { Ok(condition(&row(catalog, PRIMARY, key).await?)) };
    await_true(&format!("{key} {what}"), WAIT_TIMEOUT, holds).await.with_context(|| catalog.process.tail())
}

/// Fails unless the rows have exactly the keys and revisions of the objects, and the values of the test's ConfigMaps.
pub fn ensure_same(rows: &[StoredRow], keys: &BTreeMap<Bytes, KeyValue>) -> Result<()> {
    let summary = |key: &str, revision: i64, json: &[u8]| {
        (key.to_owned(), (revision, key.starts_with(CONFIG_MAPS).then(|| value_of(json))))
    };
    let is_object = |key: &str| {
        key.starts_with("/registry/")
            && !["ranges", "masterleases", "peerserverleases"].contains(&key.split('/').nth(2).unwrap_or(""))
    };
    let all = keys.values().map(|kv| summary(&String::from_utf8_lossy(&kv.key), kv.mod_revision, &kv.value));
    let expected: BTreeMap<_, _> = all.filter(|(key, _)| is_object(key)).collect();
    let live = rows.iter().map(|stored| &stored.row).filter(|row| !row.waiting);
    let actual: BTreeMap<_, _> = live.map(|row| summary(&row.key, row.revision, row.object.0.as_bytes())).collect();
    let differing = expected.keys().chain(actual.keys()).find(|key| expected.get(*key) != actual.get(*key));
    ensure!(differing.is_none(), "{differing:?}: {:?}", differing.map(|key| (expected.get(key), actual.get(key))));
    ensure!(!actual.is_empty(), "there is nothing to compare");
    Ok(())
}

/// Waits until the feed is current, and compares its rows with etcd, first directly and then by `check`.
pub async fn ensure_exact(catalog: &Catalog, cluster: &Cluster) -> Result<Feed> {
    catalog.await_current(PRIMARY, cluster).await?;
    let (feed, rows) = catalog.database.rows(PRIMARY).await?;
    ensure_same(&rows, &dump(&cluster.client(), &registry(), feed.position.revision).await?)?;
    ensure_check_passes(catalog, &flags(cluster, &[])).await?;
    Ok(feed)
}

/// Runs `check` with these etcd flags.
pub async fn ensure_check_passes(catalog: &Catalog, flags: &[String]) -> Result<()> {
    let output = catalog.command(&[&["check".to_owned()], flags].concat()).await?;
    ensure!(output.code == Some(0), "{output:?}\n{}", catalog.process.tail());
    Ok(())
}
