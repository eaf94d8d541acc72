//! Tests of the commands in a terminal of 80 by 24, on a pair whose sites have names.

mod mistakes;
mod plans;
mod states;

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::terminal::Terminal;
use tempfile::TempDir;

use crate::rewind::await_recording;

/// The settings of the README's pair.
const SETTINGS: [&str; 3] = ["--all-keys", "--follow-roles", "--reviewed=revisions"];
const NAMES: [&str; 2] = ["--primary-name=site-a", "--standby-name=site-b"];

/// A protected pair. Only the synchronizer and the monitor are given the names.
struct Sites {
    link: Link,
    daemon: Daemon,
    monitor: Daemon,
    folder: TempDir,
}

impl Sites {
    async fn start(keys: usize) -> Result<Sites> {
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        for number in 0..keys {
            link.primary.put(key(number), "first").await?;
        }
        let daemon = link.daemon(&[&SETTINGS[..], &NAMES, &["--holder=etcd-sync-7d9c5-x2x4k"]].concat())?;
        await_recording(&link).await?;
        let monitor = link.monitor(&[&SETTINGS[..], &NAMES, &["--check-interval=1s"]].concat())?;
        let sites = Sites { link, daemon, monitor, folder: tempfile::tempdir()? };
        sites.await_metric("etcd_sync_monitor_protected", 1.0).await?;
        Ok(sites)
    }

    async fn await_metric(&self, name: &str, wanted: f64) -> Result<()> {
        etcd_sync_harness::compare::await_until(name, WAIT_TIMEOUT, || async {
            let value = self.monitor.metric(name).await;
            Ok((value != Some(wanted)).then(|| format!("{value:?}")))
        })
        .await
    }

    fn arguments(&self, words: &[&str]) -> Vec<String> {
        let mut arguments: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        arguments.extend(self.link.flags(&SETTINGS));
        if ["failover", "switchover", "rejoin"].contains(&words[0]) {
            arguments.push(format!("--journal-folder={}", self.folder.path().display()));
        }
        arguments
    }

    async fn run(&self, words: &[&str]) -> Result<Output> {
        run_command(&self.arguments(words)).await
    }

    fn terminal(&self, words: &[&str]) -> Result<Terminal> {
        Terminal::start(&self.arguments(words))
    }

    /// Kills the primary after `lost` writes that the standby does not get, and promotes the standby.
    async fn fail_over(&self, lost: usize) -> Result<()> {
        self.daemon.terminate(WAIT_TIMEOUT).await?;
        self.monitor.pause()?;
        for number in 0..lost {
            self.link.primary.put(format!("/app/lost/{number}"), "lost").await?;
        }
        self.link.primary.kill_all()?;
        let failover = self.run(&["failover", "--yes"]).await?;
        ensure!(failover.is_complete(), "{failover:?}");
        for task in ["Point your clients at site-b", "Keep clients from writing to site-a", "to bring back site-a"] {
            ensure!(failover.contains_text(task), "{task}: {failover:?}");
        }
        self.monitor.resume()
    }
}

fn key(number: usize) -> String {
    format!("/app/settings/{number:03}")
}
