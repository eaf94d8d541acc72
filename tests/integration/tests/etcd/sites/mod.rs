//! Sites of three members, and the evidence on which a new primary is created.

mod members;
mod observers;
mod promotion;
mod slow;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_pair::Side;
use tempfile::TempDir;

const FAILOVER: [&str; 3] = ["failover", "--yes", "--accept-unchecked"];
const KEY: &str = "/registry/configmaps/apps/settings";

/// A link, and the flags through which the programs reach it.
struct Sites {
    link: Link,
    flags: Vec<String>,
    folder: TempDir,
}

impl Sites {
    async fn start(primary: ClusterOptions, standby: ClusterOptions) -> Result<Sites> {
        let link = Link::start(primary, standby).await?;
        link.primary.put(KEY, "first").await?;
        Ok(Sites { flags: link.flags(&[]), link, folder: tempfile::tempdir()? })
    }

    fn reach_at(&mut self, side: Side, endpoint: &str) {
        let flag = format!("--{side}-endpoints=");
        self.flags.retain(|known| !known.starts_with(&flag));
        self.flags.push(flag + endpoint);
    }

    async fn synchronize(&self) -> Result<Daemon> {
        let daemon = Daemon::start(&self.flags, &[])?;
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        Ok(daemon)
    }

    fn args(&self, words: &[&str]) -> Vec<String> {
        let mut args: Vec<String> = words.iter().map(|word| (*word).to_owned()).chain(self.flags.clone()).collect();
        if ["failover", "switchover"].contains(&words[0]) {
            args.push(format!("--journal-folder={}", self.folder.path().display()));
        }
        args
    }

    async fn run(&self, words: &[&str]) -> Result<Output> {
        run_command(&self.args(words)).await
    }

    /// Runs a switchover, which waits for `event` in the step that stops the writers.
    async fn switch_over_during(&self, more: &[&str], event: impl Future<Output = Result<()>>) -> Result<Output> {
        let [reached, done] = ["reached", "done"].map(|name| self.folder.path().join(name));
        let wait = format!(
            "--stop-writers-command=touch {}; until test -e {}; do sleep 0.1; done",
            reached.display(),
            done.display()
        );
        let words = [&["switchover", "--yes", &wait], more].concat();
        let meanwhile = async {
            await_true("the switchover stops the writers", WAIT_TIMEOUT, || async { Ok(reached.exists()) }).await?;
            event.await?;
            std::fs::write(&done, "")?;
            std::future::pending().await
        };
        tokio::select! {
            output = self.run(&words) => output,
            failed = meanwhile => failed,
        }
    }

    async fn await_value(&self, value: &str) -> Result<()> {
        await_true(&format!("the standby has {value:?}"), WAIT_TIMEOUT, || async {
            Ok(self.link.standby.get(KEY).await?.is_some_and(|kv| kv.value == value))
        })
        .await
    }

    async fn role(&self, cluster: &Cluster) -> Result<String> {
        let role = cluster.get(&self.link.keys.role).await?.context("the cluster has no role")?;
        Ok(String::from_utf8_lossy(&role.value).into_owned())
    }

    /// Checks that a failover refuses, because the primary serves.
    async fn ensure_failover_is_refused(&self) -> Result<()> {
        let output = self.run(&FAILOVER).await?;
        ensure!(output.code == Some(1) && output.contains_text("the primary is up"), "{output:?}");
        ensure!(self.role(&self.link.standby).await? == "standby");
        Ok(())
    }
}
