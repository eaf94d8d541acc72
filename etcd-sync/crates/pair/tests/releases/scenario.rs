//! A scenario from the first sync to a failover. It records the stored state and the public interface of any build.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, ensure};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

use crate::build::{Build, HOST, json, reversed};
use crate::recording::{self, Stage};
use crate::surface::Surface;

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

struct Recorder<'a> {
    build: &'a Build,
    directory: &'a Path,
    surface: Surface,
    stages: BTreeMap<&'static str, Stage>,
    reversed: bool,
}

/// Runs the scenario, and writes the histories and saved files into a directory.
pub async fn record(build: &Build, directory: &Path) -> Result<Surface> {
    let surface = Surface::of_command_lines(build).await?;
    let mut recorder = Recorder { build, directory, surface, stages: BTreeMap::new(), reversed: false };
    let link = recording::start_pair().await?;
    recorder.stream(&link).await?;
    recorder.prune(&link).await?;
    recorder.pause(&link).await?;
    if recorder.surface.has("flag etcd-sync run --state-format") {
        recorder.pause_kind(&link).await?;
    }
    let link = recorder.switch_over_and_rejoin(link).await?;
    recorder.fail_over(&link).await?;
    recording::save(directory, [&link.standby, &link.primary], &recorder.stages).await?;
    Ok(recorder.surface)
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

impl Recorder<'_> {
    async fn stream(&mut self, link: &Link) -> Result<()> {
        link.primary.put("/registry/namespaces/apps", object("Namespace", "apps", "")).await?;
        link.primary.put("/registry/configmaps/default/local", object("ConfigMap", "local", "")).await?;
        link.primary.put(DEFINITION, definition(1, &["v1"])).await?;
        link.primary.put(VOLUME, object("PersistentVolume", VOLUME, "")).await?;
        link.primary.put(PRIMARY_ENDPOINTS, object("Endpoints", PRIMARY_ENDPOINTS, "")).await?;
        for key in SYNCHRONIZED {
            link.primary.put(key, object("ConfigMap", key, "first")).await?;
        }
        let daemon = self.build.start_caught_up_daemon(link, &[]).await?;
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
        self.observe(link, &daemon).await?;
        for (command, flags) in [("check", &["--deep"][..]), ("preflight", &[]), ("drill", &[])] {
            self.command(link, command, flags).await?;
        }
        self.stop(link, daemon, "streaming").await
    }

    async fn prune(&mut self, link: &Link) -> Result<()> {
        let file = self.directory.join("pruned.jsonl").display().to_string();
        self.succeed(link, "prune", &["--yes", &format!("--key={SURPLUS}"), &format!("--backup={file}")]).await?;
        self.succeed(link, "restore", &["--dry-run", &file]).await?;
        self.stage(link, "pruned").await
    }

    /// Starts a daemon with another cluster as its primary.
    async fn pause(&mut self, link: &Link) -> Result<()> {
        let other = Cluster::start(ClusterOptions::default()).await?;
        other.put(SYNCHRONIZED[0], object("ConfigMap", SYNCHRONIZED[0], "other")).await?;
        let flags = [other.flags(Side::Primary), link.standby.flags(Side::Standby)].concat();
        let daemon = Daemon::start_program(&self.build.synchronizer, &flags, &[HOST])?;
        await_true("the pause is on record", WAIT_TIMEOUT, || async {
            Ok(link.standby.get(&link.keys.condition).await?.is_some())
        })
        .await?;
        self.observe(link, &daemon).await?;
        self.stop(link, daemon, "paused").await
    }

    /// Upgrades a CRD on the standby before the primary. The daemon pauses that kind, and writes format 2 of the
    /// record.
    async fn pause_kind(&mut self, link: &Link) -> Result<()> {
        let daemon = self.build.start_caught_up_daemon(link, &[]).await?;
        link.standby.put(DEFINITION, definition(2, &["v1", "v2"])).await?;
        await_true("the record has format 2", WAIT_TIMEOUT, || async {
            Ok(link.checkpoint().await?.is_some_and(|checkpoint| checkpoint.base_format() == 2))
        })
        .await?;
        self.command(link, "status", &[]).await?;
        self.stop(link, daemon, "kind-paused").await?;
        link.primary.put(DEFINITION, definition(2, &["v1", "v2"])).await.map(drop)
    }

    async fn switch_over_and_rejoin(&mut self, link: Link) -> Result<Link> {
        let daemon = self.build.start_caught_up_daemon(&link, &[]).await?;
        await_true("no kind is paused", WAIT_TIMEOUT, || async {
            Ok(link.standby.get(&link.keys.paused_kinds).await?.is_none())
        })
        .await?;
        self.succeed(&link, "switchover", SWITCHOVER).await?;
        link.primary.put(UNREPLICATED, object("ConfigMap", UNREPLICATED, "after the switchover")).await?;
        self.stop(&link, daemon, "switched-over").await?;
        self.succeed(&link, "journal", &[]).await?;

        let link = reversed(link);
        self.reversed = true;
        let backup = format!("--backup={}", self.directory.join("rejoined.jsonl").display());
        self.succeed(&link, "rejoin", &["--yes", &backup]).await?;
        self.succeed(&link, "journal", &[]).await?;
        self.stage(&link, "rejoined").await?;
        Ok(link)
    }

    async fn fail_over(&mut self, link: &Link) -> Result<()> {
        link.primary.put(UNREPLICATED, object("ConfigMap", UNREPLICATED, "before the failover")).await?;
        link.primary.kill_all()?;
        self.succeed(link, "failover", &["--yes", "--accept-unchecked"]).await?;
        link.primary.restart_all().await?;
        self.stage(link, "failed-over").await
    }

    /// Records the output of the read-only commands, and the HTTP responses of the synchronizer and the monitor.
    async fn observe(&mut self, link: &Link, daemon: &Daemon) -> Result<()> {
        for command in ["status", "plan", "check"] {
            self.command(link, command, &[]).await?;
        }
        let monitor = Daemon::start_monitor_program(&self.build.monitor, &link.flags(&[]))?;
        await_true("the monitor has compared the clusters and sampled the lag", WAIT_TIMEOUT, || async {
            let Ok((200, _)) = monitor.http("/check").await else { return Ok(false) };
            let state: Value = serde_json::from_str(&monitor.http("/api/state").await?.1)?;
            Ok(state["observed"]["standby"]["reachable"] == true
                && state["samples"][0].is_object()
                && state["running"].is_null())
        })
        .await?;
        self.surface.add_server("etcd-sync", daemon).await?;
        self.surface.add_server("etcd-sync-monitor", &monitor).await?;
        monitor.terminate(WAIT_TIMEOUT).await.map(drop)
    }

    async fn command(
        &mut self,
        link: &Link,
        command: &str,
        flags: &[&str],
    ) -> Result<etcd_sync_harness::daemon::Output> {
        let output = self.build.run(link, command, &[flags, &["--output=json"]].concat()).await?;
        self.surface.add_json(command, &json(&output)?);
        Ok(output)
    }

    async fn succeed(&mut self, link: &Link, command: &str, flags: &[&str]) -> Result<()> {
        let output = self.command(link, command, flags).await?;
        ensure!(output.is_complete(), "{command}: {output:?}");
        Ok(())
    }

    async fn stop(&mut self, link: &Link, daemon: Daemon, stage: &'static str) -> Result<()> {
        daemon.terminate(WAIT_TIMEOUT).await?;
        self.stage(link, stage).await
    }

    async fn stage(&mut self, link: &Link, name: &'static str) -> Result<()> {
        ensure!(link.candidates().await?.is_empty(), "a replay has no leases, so no replica may run at stage {name}");
        let mut revisions = [link.primary.revision().await?, link.standby.revision().await?];
        if self.reversed {
            revisions.reverse();
        }
        self.stages.insert(name, Stage { revisions, reversed: self.reversed });
        Ok(())
    }
}
