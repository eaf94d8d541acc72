//! The longest write of another client during the recovery commands, on a cluster with a large history.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync_benches::data::{self, Layout};
use etcd_sync_benches::measure::{maximum, median};
use etcd_sync_harness::daemon::{Output, run_command};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::link::Link;
use futures_util::stream::{self, StreamExt};
use tokio::time::sleep;

use crate::fixtures::{Pair, VALUE_BYTES};
use crate::report::Section;
use crate::report::Target::AtMost;
use crate::run::collect_garbage;
use crate::switch::run_to_completion;
use crate::{Args, WAIT, peers, production_options};

const KEYS: usize = 10_000;

/// The keys that are deleted by mistake. They are too few for the brake.
const DELETED_KEYS: usize = 50;

/// The history is this many writes of a megabyte to five keys outside the scope.
const HISTORY_MEGABYTES: usize = 500;

/// The pause between two writes of the other client.
const WRITE_INTERVAL: Duration = Duration::from_millis(10);

/// The wait until the leader has stored its position after a burst of writes.
const SETTLE_TIME: Duration = Duration::from_secs(6);

/// etcd logs a request as slow after this time. An API server allows seconds.
const WRITE_MS_MAX: f64 = 100.0;

/// The longest write during a command.
struct Stall {
    command: &'static str,
    milliseconds: f64,
}

pub async fn measure(args: &Args) -> Result<Section> {
    let mut section = Section::new(format!("Another client's longest write, with {HISTORY_MEGABYTES} MB of history"));
    let mut rounds = Vec::new();
    for _ in 0..args.rounds {
        rounds.push(round(args).await?);
    }
    let median_of = |index: usize| median(rounds.iter().map(|round| round[index].milliseconds)).unwrap_or_default();
    let commands = Vec::from_iter(rounds[0].iter().enumerate().map(|(index, stall)| (stall.command, median_of(index))));
    let longest = maximum(commands.iter().map(|(_, milliseconds)| *milliseconds)).unwrap_or_default();
    let note = Vec::from_iter(commands.iter().map(|(command, milliseconds)| format!("`{command}` {milliseconds:.1}")));
    section
        .add(format!("During any of {} recovery commands", commands.len()), longest, "ms", note.join(", "))
        .target(AtMost(WRITE_MS_MAX));
    Ok(section)
}

/// Takes a new pair through the commands. Each is measured on the cluster that serves when it ends, except `repair` and
/// `undo`, which change only a standby.
async fn round(args: &Args) -> Result<Vec<Stall>> {
    let pair = Pair::start(production_options(), data::with_namespaces(KEYS, VALUE_BYTES, Layout::DEFAULT)).await?;
    let folder = tempfile::tempdir()?;
    let mut round = Round { args, pair: &pair, folder: folder.path(), stalls: Vec::new() };
    Box::pin(round.restore_deleted_keys()).await?;
    Box::pin(round.fail_over_and_undo()).await?;
    Box::pin(round.rewind_and_discard()).await?;
    Box::pin(round.switch_over_and_rejoin()).await?;
    Ok(round.stalls)
}

struct Round<'a> {
    args: &'a Args,
    pair: &'a Pair,
    /// Holds the journals and the saved values.
    folder: &'a Path,
    stalls: Vec<Stall>,
}

impl Round<'_> {
    /// Without a synchronizer, the restore must find the deletions on the primary itself.
    async fn restore_deleted_keys(&mut self) -> Result<()> {
        let link = &self.pair.link;
        let daemon = self.pair.synchronize(self.args).await?;
        let to = self.present_as_target().await?;
        daemon.terminate(WAIT).await?;
        self.delete_some_keys().await?;
        write_history(&link.primary).await?;
        self.stalls.push(stall("rewind restore", &link.primary, rewind_restore(link, &to)).await?);
        compact(&link.primary).await
    }

    async fn fail_over_and_undo(&mut self) -> Result<()> {
        let link = &self.pair.link;
        let Link { primary, standby, .. } = link;
        let daemon = self.pair.synchronize(self.args).await?;
        link.record_check_result(&[]).await?;
        primary.kill_all()?;
        write_history(standby).await?;
        self.measure("repair", standby, &[]).await?;
        self.measure("failover", standby, &["--silent-for=1s", &self.journal()]).await?;
        daemon.terminate(WAIT).await?;

        write_history(standby).await?;
        self.stalls.push(stall("activate", standby, succeed(link.run("activate", &[]))).await?);
        primary.restart_all().await?;
        // The exit code of `status` says that the pair is not protected.
        self.stalls.push(stall("status", standby, async { link.run("status", &[]).await.map(drop) }).await?);
        self.measure("undo", standby, &[]).await?;
        compact(standby).await
    }

    async fn rewind_and_discard(&mut self) -> Result<()> {
        let link = &self.pair.link;
        let Link { primary, standby, .. } = link;
        let daemon = self.pair.synchronize(self.args).await?;
        link.record_check_result(&[]).await?;
        let to = self.present_as_target().await?;
        self.delete_some_keys().await?;
        link.await_caught_up(WAIT).await?;
        write_history(standby).await?;
        let flags = [&to, "--despite-live-primary=lose its writes", &self.backup("newer"), &self.journal()];
        self.stalls.push(stall("failover --to", standby, run_to_completion(link, "failover", &flags)).await?);
        daemon.terminate(WAIT).await?;

        write_history(primary).await?;
        let cluster = format!("--cluster={}", standby.endpoint(0));
        let save_to = format!("--save-to={}", self.folder.join("discarded").display());
        let flags = [&cluster, "--stop-discarded-command=true", &save_to, &self.journal()];
        self.measure("discard", primary, &flags).await?;
        tokio::try_join!(compact(primary), compact(standby)).map(drop)
    }

    async fn switch_over_and_rejoin(&mut self) -> Result<()> {
        let Link { primary, standby, .. } = &self.pair.link;
        let daemon = self.pair.synchronize(self.args).await?;
        write_history(standby).await?;
        self.measure("switchover", standby, &["--stop-writers-command=true", &self.journal()]).await?;
        daemon.terminate(WAIT).await?;
        // These writes arrive too late, so the rejoin saves them.
        for (key, value) in self.some_keys() {
            primary.put(key, value.clone()).await?;
        }
        self.measure("rejoin", standby, &[&self.backup("lost"), &self.journal()]).await
    }

    async fn measure(&mut self, command: &'static str, cluster: &Cluster, flags: &[&str]) -> Result<()> {
        self.stalls.push(stall(command, cluster, run_to_completion(&self.pair.link, command, flags)).await?);
        Ok(())
    }

    /// The flag that rewinds to the primary's present revision.
    async fn present_as_target(&self) -> Result<String> {
        sleep(SETTLE_TIME).await;
        Ok(format!("--to=revision:{}", self.pair.link.primary.revision().await?))
    }

    fn some_keys(&self) -> impl Iterator<Item = &(Bytes, Bytes)> {
        self.pair.items.iter().rev().take(DELETED_KEYS)
    }

    async fn delete_some_keys(&self) -> Result<()> {
        for (key, _) in self.some_keys() {
            self.pair.link.primary.delete(key).await?;
        }
        Ok(())
    }

    fn journal(&self) -> String {
        format!("--journal-folder={}", self.folder.display())
    }

    fn backup(&self, name: &str) -> String {
        format!("--backup={}", self.folder.join(name).display())
    }
}

async fn compact(cluster: &Cluster) -> Result<()> {
    cluster.compact(cluster.revision().await?).await
}

async fn succeed(command: impl Future<Output = Result<Output>>) -> Result<()> {
    let output = command.await?;
    ensure!(output.code == Some(0), "the command failed:\n{}{}", output.stdout, output.stderr);
    Ok(())
}

async fn rewind_restore(link: &Link, to: &str) -> Result<()> {
    let flags = link.flags(&[to, "--yes", "--credentials=restore"]);
    let arguments: Vec<String> = ["rewind", "restore"].map(str::to_owned).into_iter().chain(flags).collect();
    succeed(run_command(&arguments)).await
}

async fn write_history(cluster: &Cluster) -> Result<()> {
    let value = Bytes::from(vec![b'x'; 1_000_000]);
    let write = |index: usize| Ok((Bytes::from(format!("/registry/events/busy/{}", index % 5)), value.clone()));
    peers::write(&cluster.client(), stream::iter(0..HISTORY_MEGABYTES).map(write), 1, 1).await?;
    sleep(SETTLE_TIME).await;
    collect_garbage(cluster).await
}

async fn stall(command: &'static str, cluster: &Cluster, run: impl Future<Output = Result<()>>) -> Result<Stall> {
    Ok(Stall { command, milliseconds: longest_write(cluster, run).await? })
}

/// Writes one small key again and again until `work` ends. A write that is under way then is still completed.
async fn longest_write(cluster: &Cluster, work: impl Future<Output = Result<()>>) -> Result<f64> {
    let is_done = std::cell::Cell::new(false);
    let work = async {
        let result = work.await;
        is_done.set(true);
        result
    };
    let write = async {
        let mut longest = Duration::ZERO;
        while !is_done.get() {
            let began = Instant::now();
            cluster.put("/other-client", "value").await?;
            longest = longest.max(began.elapsed());
            sleep(WRITE_INTERVAL).await;
        }
        Ok(longest.as_secs_f64() * 1e3)
    };
    Ok(tokio::try_join!(Box::pin(work), write)?.1)
}
