//! A scenario from the first sync to a failover. Every release has a recording of it.

use std::path::Path;

use anyhow::Result;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

use crate::build::{Build, HOST};
use crate::interface::Interface;
use crate::recorder::{Recorder, await_keys};
use crate::recording;

pub const STAGES: [&str; 7] =
    ["streaming", "pruned", "paused", "kind-paused", "switched-over", "rejoined", "failed-over"];

/// Keys of the primary. The standby's controllers edit the first three.
pub const SYNCHRONIZED: [&str; 5] = [
    "/registry/configmaps/apps/one",
    "/registry/configmaps/apps/two",
    "/registry/configmaps/apps/three",
    "/registry/configmaps/apps/four",
    "/registry/configmaps/apps/five",
];
pub const VOLUME: &str = "/registry/persistentvolumes/data";
pub const PRIMARY_ENDPOINTS: &str = "/registry/services/endpoints/apps/database";
/// Keys that only the standby has.
pub const SURPLUS: &str = "/registry/configmaps/apps/surplus";
pub const STANDBY_ENDPOINTS: &str = "/registry/services/endpoints/apps/standby-only";
/// Written on the primary just before it loses its role.
pub const UNREPLICATED: &str = "/registry/configmaps/apps/unreplicated";
pub const DEFINITION: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";

/// Flags of a switchover between two plain etcds.
pub const SWITCHOVER: &[&str] = &["--yes"];

/// Runs the scenario, and writes the histories and saved files into a directory.
pub async fn record(build: &Build, directory: &Path) -> Result<Interface> {
    let recorder = &mut Recorder::new(build, directory);
    let link = recording::start_pair().await?;
    stream(recorder, &link).await?;
    prune(recorder, &link).await?;
    pause(recorder, &link).await?;
    pause_kind(recorder, &link).await?;
    let link = switch_over_and_rejoin(recorder, link).await?;
    fail_over(recorder, &link).await?;
    recorder.finish(&link, &STAGES).await
}

pub fn object(kind: &str, key: &str, data: &str) -> String {
    let name = key.rsplit('/').next();
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "uid": key}, "data": {"value": data}})
        .to_string()
}

pub fn definition(generation: u32, versions: &[&str]) -> String {
    let versions: Vec<Value> = versions.iter().map(|name| json!({"name": name})).collect();
    let metadata = json!({"name": "widgets.example.com", "uid": "widgets", "generation": generation});
    json!({"kind": "CustomResourceDefinition", "metadata": metadata, "spec": {"versions": versions}}).to_string()
}

async fn stream(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    link.primary.put("/registry/namespaces/apps", object("Namespace", "apps", "")).await?;
    link.primary.put("/registry/configmaps/default/local", object("ConfigMap", "local", "")).await?;
    link.primary.put(DEFINITION, definition(1, &["v1"])).await?;
    link.primary.put(VOLUME, object("PersistentVolume", VOLUME, "")).await?;
    link.primary.put(PRIMARY_ENDPOINTS, object("Endpoints", PRIMARY_ENDPOINTS, "")).await?;
    for key in SYNCHRONIZED {
        link.primary.put(key, object("ConfigMap", key, "first")).await?;
    }
    let daemon = recorder.build.start_caught_up_daemon(link, &[]).await?;
    for key in &SYNCHRONIZED[..3] {
        let mut edited: Value = serde_json::from_str(&object("ConfigMap", key, "first"))?;
        edited["status"] = json!({"observedBy": "standby"});
        link.standby.put(key, edited.to_string()).await?;
    }
    link.standby.put(STANDBY_ENDPOINTS, object("Endpoints", STANDBY_ENDPOINTS, "")).await?;
    let edited_at = link.standby.put(SURPLUS, object("ConfigMap", SURPLUS, "saved by prune")).await?;
    await_true("the record covers the standby's changes", WAIT_TIMEOUT, || async {
        link.primary.put(SYNCHRONIZED[3], object("ConfigMap", SYNCHRONIZED[3], "second")).await?;
        Ok(link.checkpoint().await?.is_some_and(|checkpoint| checkpoint.seen >= StandbyRevision(edited_at)))
    })
    .await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    recorder.observe(link, &daemon).await?;
    for (command, flags) in [("check", &["--deep"][..]), ("preflight", &[]), ("drill", &[])] {
        recorder.command(link, command, flags).await?;
    }
    recorder.stop(link, daemon, "streaming").await
}

async fn prune(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    let file = recorder.file("pruned.jsonl");
    recorder.succeed(link, "prune", &["--yes", &format!("--key={SURPLUS}"), &format!("--backup={file}")]).await?;
    recorder.succeed(link, "restore", &["--dry-run", &file]).await?;
    recorder.stage(link, "pruned").await
}

/// Starts a daemon with another cluster as its primary.
async fn pause(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    let other = Cluster::start(ClusterOptions::default()).await?;
    other.put(SYNCHRONIZED[0], object("ConfigMap", SYNCHRONIZED[0], "other")).await?;
    let flags = [other.flags(Side::Primary), link.standby.flags(Side::Standby)].concat();
    let daemon = Daemon::start_program(&recorder.build.synchronizer, &flags, &[HOST])?;
    await_keys(&link.standby, std::slice::from_ref(&link.keys.condition)).await?;
    recorder.observe(link, &daemon).await?;
    recorder.stop(link, daemon, "paused").await
}

/// Upgrades a CRD on the standby before the primary. The daemon pauses that kind.
async fn pause_kind(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    let daemon = recorder.build.start_caught_up_daemon(link, &[]).await?;
    link.standby.put(DEFINITION, definition(2, &["v1", "v2"])).await?;
    await_keys(&link.standby, std::slice::from_ref(&link.keys.paused_kinds)).await?;
    recorder.command(link, "status", &[]).await?;
    recorder.stop(link, daemon, "kind-paused").await?;
    link.primary.put(DEFINITION, definition(2, &["v1", "v2"])).await.map(drop)
}

async fn switch_over_and_rejoin(recorder: &mut Recorder<'_>, link: Link) -> Result<Link> {
    let daemon = recorder.build.start_caught_up_daemon(&link, &[]).await?;
    await_true("no kind is paused", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(&link.keys.paused_kinds).await?.is_none())
    })
    .await?;
    // The end of the pause begins a resync.
    link.await_caught_up(WAIT_TIMEOUT).await?;
    recorder.succeed(&link, "switchover", SWITCHOVER).await?;
    link.primary.put(UNREPLICATED, object("ConfigMap", UNREPLICATED, "after the switchover")).await?;
    recorder.stop(&link, daemon, "switched-over").await?;
    recorder.succeed(&link, "journal", &[]).await?;

    let link = recorder.reverse(link);
    let backup = format!("--backup={}", recorder.file("rejoined.jsonl"));
    recorder.succeed(&link, "rejoin", &["--yes", &backup]).await?;
    recorder.succeed(&link, "journal", &[]).await?;
    recorder.stage(&link, "rejoined").await?;
    Ok(link)
}

async fn fail_over(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    link.primary.put(UNREPLICATED, object("ConfigMap", UNREPLICATED, "before the failover")).await?;
    link.primary.kill_all()?;
    recorder.succeed(link, "failover", &["--yes", "--accept-unchecked"]).await?;
    link.primary.restart_all().await?;
    recorder.stage(link, "failed-over").await
}
