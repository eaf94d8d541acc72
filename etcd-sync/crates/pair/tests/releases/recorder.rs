//! Runs the commands of a scenario with one build, and records its stages and the interface that it shows.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange, Revision, printable};
use etcd_sync_harness::compare::{await_true, dump};
use etcd_sync_harness::daemon::{Daemon, Output};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::Value;

use crate::build::{Build, json, reversed};
use crate::interface::Interface;
use crate::recording::{self, Stage};

pub struct Recorder<'a> {
    pub build: &'a Build,
    directory: &'a Path,
    interface: Interface,
    stages: BTreeMap<&'static str, Stage>,
    is_reversed: bool,
}

impl<'a> Recorder<'a> {
    pub fn new(build: &'a Build, directory: &'a Path) -> Recorder<'a> {
        Recorder { build, directory, interface: Interface::default(), stages: BTreeMap::new(), is_reversed: false }
    }

    /// The path of a file that becomes part of the recording.
    pub fn file(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    pub fn reverse(&mut self, link: Link) -> Link {
        self.is_reversed = !self.is_reversed;
        reversed(link)
    }

    /// Writes the recording. Fails unless it has exactly the `expected` stages.
    pub async fn finish(&mut self, link: &Link, expected: &[&str]) -> Result<Interface> {
        let has_all = self.stages.len() == expected.len() && expected.iter().all(|name| self.stages.contains_key(name));
        ensure!(has_all, "the stages are {:?}, and not {expected:?}", self.stages.keys());
        let clusters = self.in_first_order([&link.primary, &link.standby]);
        recording::save(self.directory, clusters, &self.stages).await?;
        Ok(std::mem::take(&mut self.interface))
    }

    /// Records the output of the read-only commands, and the HTTP responses of the synchronizer and the monitor.
    pub async fn observe(&mut self, link: &Link, daemon: &Daemon) -> Result<()> {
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
        self.interface.add_server("etcd-sync", daemon).await?;
        self.interface.add_server("etcd-sync-monitor", &monitor).await?;
        monitor.terminate(WAIT_TIMEOUT).await.map(drop)
    }

    pub async fn command(&mut self, link: &Link, command: &str, flags: &[&str]) -> Result<Output> {
        let output = self.build.run(link, command, &[flags, &["--output=json"]].concat()).await?;
        self.interface.add_json(command, &json(&output)?);
        Ok(output)
    }

    pub async fn succeed(&mut self, link: &Link, command: &str, flags: &[&str]) -> Result<()> {
        let output = self.command(link, command, flags).await?;
        ensure!(output.is_complete(), "{command}: {output:?}");
        Ok(())
    }

    pub async fn stop(&mut self, link: &Link, daemon: Daemon, stage: &'static str) -> Result<()> {
        daemon.terminate(WAIT_TIMEOUT).await?;
        self.stage(link, stage).await
    }

    pub async fn stage(&mut self, link: &Link, name: &'static str) -> Result<()> {
        self.add_stage(name, [link.primary.revision().await?, link.standby.revision().await?]);
        Ok(())
    }

    /// Records the state that a kill would have left just after the standby's first matching change since `before`.
    /// The primary must not have changed since then.
    pub async fn stage_within_run(
        &mut self,
        link: &Link,
        name: &'static str,
        before: Revision,
        is_last: impl Fn(&Event) -> bool,
    ) -> Result<()> {
        let history = link.standby_history(before + 1).await?;
        let last = history.iter().find(|event| is_last(event)).with_context(|| format!("no change ends {name}"))?;
        self.add_stage(name, [link.primary.revision().await?, last.revision()]);
        Ok(())
    }

    fn add_stage(&mut self, name: &'static str, revisions: [Revision; 2]) {
        self.stages.insert(name, Stage { revisions: self.in_first_order(revisions), reversed: self.is_reversed });
    }

    /// Orders the values of the primary and the standby as the clusters were at the start.
    fn in_first_order<T>(&self, mut sides: [T; 2]) -> [T; 2] {
        if self.is_reversed {
            sides.reverse();
        }
        sides
    }
}

/// Waits until the cluster has a key with each of these beginnings.
pub async fn await_keys(cluster: &Cluster, prefixes: &[Bytes]) -> Result<()> {
    for prefix in prefixes {
        await_true(&format!("a key begins with {}", printable(prefix)), WAIT_TIMEOUT, || async {
            Ok(!dump(&cluster.client(), &KeyRange::prefix(prefix), 0).await?.is_empty())
        })
        .await?;
    }
    Ok(())
}
