//! Two etcds that have switched over and back, with a proxy in front of each. Their data can be saved and put back.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, Output, run_command_with};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_pair::Side;
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;

use super::proxy::FaultProxy;
use crate::waiting::volume;

/// The primary of the original configuration.
pub const A: usize = 0;
/// The standby of the original configuration.
pub const B: usize = 1;

/// Shortens a switchover's wait for a quiet primary. The tests have no writers to stop.
pub const NO_WRITERS: &str = "--stop-writers-command=true";

pub fn key(name: &str) -> String {
    format!("/registry/configmaps/shop/{name}")
}

/// A copy of both data directories.
pub struct Image {
    folder: TempDir,
    is_running: [bool; 2],
}

pub struct Pair {
    pub link: Link,
    pub proxies: [FaultProxy; 2],
    /// Whether each cluster runs.
    pub is_running: [bool; 2],
    folder: TempDir,
}

impl Pair {
    /// Starts a pair in which A is the primary again. Both clusters have a promotion on record. No synchronizer runs.
    pub async fn switched_over_and_back() -> Result<Pair> {
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        let proxies = [FaultProxy::in_front_of(&link.primary).await?, FaultProxy::in_front_of(&link.standby).await?];
        let pair = Pair { link, proxies, is_running: [true; 2], folder: tempfile::tempdir()? };
        for name in ["kept", "edited-on-a", "edited-on-b", "deleted-on-a", "deleted-on-b"] {
            pair.put(A, name, "first").await?;
        }
        let (volume_key, value) = volume("data", "disk-1", None);
        pair.cluster(A).put(volume_key, value).await?;
        for primary in [A, B] {
            let synchronizer = pair.replicate_from(primary, &[]).await?;
            pair.prepare_from(primary, &["switchover", "--yes", NO_WRITERS]).await?;
            synchronizer.terminate(WAIT_TIMEOUT).await?;
            let backup = format!("--backup={}", pair.path(&format!("rejoin-{primary}")).display());
            pair.prepare_from(1 - primary, &["rejoin", "--yes", &backup]).await?;
        }
        pair.replicate_from(A, &[]).await?.terminate(WAIT_TIMEOUT).await?;
        Ok(pair)
    }

    pub fn cluster(&self, index: usize) -> &Cluster {
        [&self.link.primary, &self.link.standby][index]
    }

    /// A path for a file of the preparation.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a ConfigMap. Its value is unique for each name and `data`.
    pub async fn put(&self, index: usize, name: &str, data: &str) -> Result<()> {
        let metadata = json!({"name": name, "namespace": "shop", "uid": name});
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"state": data}});
        self.cluster(index).put(key(name), object.to_string()).await.map(drop)
    }

    /// The endpoint flags that bypass the proxies.
    pub fn direct_flags(&self, primary: usize) -> Vec<String> {
        [self.cluster(primary).flags(Side::Primary), self.cluster(1 - primary).flags(Side::Standby)].concat()
    }

    /// The endpoint of the proxy. A stopped cluster gets its own endpoint, so that connections are refused.
    pub fn endpoint(&self, index: usize) -> String {
        if self.is_running[index] { self.proxies[index].endpoint() } else { self.cluster(index).endpoint(0) }
    }

    /// Starts a synchronizer that bypasses the proxies.
    pub fn synchronizer(&self, primary: usize, flags: &[&str]) -> Result<Daemon> {
        let mut args = self.direct_flags(primary);
        args.extend(flags.iter().map(|&flag| flag.to_owned()));
        Daemon::start(&args, &[])
    }

    /// Starts a synchronizer, and waits until it has caught up.
    pub async fn replicate_from(&self, primary: usize, flags: &[&str]) -> Result<Daemon> {
        let synchronizer = self.synchronizer(primary, flags)?;
        synchronizer.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        // A restarted synchronizer may still begin a short resync. It is past that once it has streamed a new write.
        let kept = self.cluster(primary).get(key("kept")).await?.context("a key is lost")?;
        let head = self.cluster(primary).put(&kept.key, &kept.value).await?;
        let has_caught_up = || async {
            let stored = self.cluster(1 - primary).get(&self.link.keys.checkpoint).await?;
            let checkpoint = Checkpoint::decode(&stored.context("there is no checkpoint")?.value)?;
            Ok(checkpoint.phase == Phase::Streaming && checkpoint.applied() >= PrimaryRevision(head))
        };
        await_true("the standby catches up", WAIT_TIMEOUT, has_caught_up).await.with_context(|| synchronizer.tail())?;
        Ok(synchronizer)
    }

    /// Runs a command that bypasses the proxies.
    pub async fn run_from(&self, primary: usize, command: &[&str]) -> Result<Output> {
        let mut args: Vec<String> = command.iter().map(|&word| word.to_owned()).collect();
        args.extend(self.direct_flags(primary));
        run_command_with(&args, &[("HOME", &self.folder.path().display().to_string())], WAIT_TIMEOUT).await
    }

    /// Like [`Pair::run_from`], and requires that the command completes.
    pub async fn prepare_from(&self, primary: usize, command: &[&str]) -> Result<()> {
        let output = self.run_from(primary, command).await?;
        ensure!(output.is_complete(), "{command:?}: {output:?}");
        Ok(())
    }

    pub fn stop(&mut self, index: usize) -> Result<()> {
        self.is_running[index] = false;
        self.cluster(index).kill_all()
    }

    pub async fn start(&mut self, index: usize) -> Result<()> {
        self.is_running[index] = true;
        self.cluster(index).restart_all().await
    }

    /// Stops both clusters and copies their data. Continue with [`Pair::restore`].
    pub async fn save(&mut self) -> Result<Image> {
        let image = Image { folder: tempfile::tempdir()?, is_running: self.is_running };
        for index in [A, B] {
            self.stop(index)?;
            copy(&self.cluster(index).data_dir(0), &image.data_dir(index)).await?;
        }
        Ok(image)
    }

    /// Puts back the data of both clusters, and starts those that were running.
    pub async fn restore(&mut self, image: &Image) -> Result<()> {
        tokio::try_join!(self.restore_cluster(A, image), self.restore_cluster(B, image))?;
        self.is_running = image.is_running;
        Ok(())
    }

    /// Puts back the data of one cluster. Unlike a snapshot, the copy includes the history and the Raft log.
    pub async fn restore_cluster(&self, index: usize, image: &Image) -> Result<()> {
        let cluster = self.cluster(index);
        cluster.kill_all()?;
        std::fs::remove_dir_all(cluster.data_dir(0))?;
        copy(&image.data_dir(index), &cluster.data_dir(0)).await?;
        if image.is_running[index] {
            cluster.restart_all().await?;
        }
        Ok(())
    }
}

impl Image {
    fn data_dir(&self, index: usize) -> PathBuf {
        self.folder.path().join(index.to_string())
    }
}

/// Copies a directory. The copy is sparse, because etcd preallocates its log.
async fn copy(from: &Path, to: &Path) -> Result<()> {
    let status = Command::new("cp").args(["-a", "--sparse=always"]).args([from, to]).status().await?;
    ensure!(status.success(), "cannot copy {}", from.display());
    Ok(())
}
