//! The longest write of another client during each recovery command, on a cluster with a large history.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync_benches::data::{self, Layout};
use etcd_sync_benches::measure::median;
use etcd_sync_harness::daemon::run_command;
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

/// A command's longest write and that of its baseline, in milliseconds.
struct Stall {
    command: &'static str,
    during: f64,
    baseline: f64,
}

pub async fn measure(args: &Args) -> Result<Section> {
    let mut rounds = Vec::new();
    for _ in 0..args.rounds {
        rounds.push(round(args).await?);
    }
    let mut section = Section::new(format!("Another client's longest write, with {HISTORY_MEGABYTES} MB of history"));
    for (index, Stall { command, .. }) in rounds[0].iter().enumerate() {
        let (during, baseline): (Vec<f64>, Vec<f64>) =
            rounds.iter().map(|round| (round[index].during, round[index].baseline)).unzip();
        let note = format!("rounds: {during:.1?}; baseline: {baseline:.1?}");
        let [during, baseline] = [during, baseline].map(|times| median(times.into_iter()).unwrap_or_default());
        section
            .add(format!("During `{command}`"), during, "ms", note)
            .with_baseline("no command", baseline)
            .target(AtMost(2.0));
    }
    Ok(section)
}

/// Takes a new pair through the commands. Each is measured on the cluster that serves when it ends, except `undo`.
async fn round(args: &Args) -> Result<Vec<Stall>> {
    let pair = Pair::start(production_options(), data::with_namespaces(KEYS, VALUE_BYTES, Layout::DEFAULT)).await?;
    let link = &pair.link;
    let Link { primary, standby, .. } = link;
    let folder = tempfile::tempdir()?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let backup = format!("--backup={}", folder.path().join("lost.jsonl").display());
    let mut stalls = Vec::new();

    // Without a synchronizer, the restore must find the deletions on the primary itself.
    let daemon = pair.synchronize(args).await?;
    sleep(SETTLE_TIME).await;
    let to = format!("--to=revision:{}", primary.revision().await?);
    daemon.terminate(WAIT).await?;
    for (key, _) in pair.items.iter().rev().take(DELETED_KEYS) {
        primary.delete(key).await?;
    }
    write_history(primary).await?;
    stalls.push(stall("rewind restore", primary, rewind_restore(link, &to)).await?);
    primary.compact(primary.revision().await?).await?;

    let daemon = pair.synchronize(args).await?;
    link.record_check_result(&[]).await?;
    primary.kill_all()?;
    write_history(standby).await?;
    let flags = ["--silent-for=1s", &journal];
    stalls.push(stall("failover", standby, run_to_completion(link, "failover", &flags)).await?);
    daemon.terminate(WAIT).await?;

    primary.restart_all().await?;
    write_history(standby).await?;
    stalls.push(stall("status", standby, async { link.run("status", &[]).await.map(drop) }).await?);
    stalls.push(stall("undo", standby, run_to_completion(link, "undo", &[])).await?);
    standby.compact(standby.revision().await?).await?;

    let daemon = pair.synchronize(args).await?;
    write_history(standby).await?;
    let flags = ["--stop-writers-command=true", &journal];
    stalls.push(stall("switchover", standby, run_to_completion(link, "switchover", &flags)).await?);
    daemon.terminate(WAIT).await?;
    let flags = [&backup[..], &journal];
    stalls.push(stall("rejoin", standby, run_to_completion(link, "rejoin", &flags)).await?);
    Ok(stalls)
}

async fn rewind_restore(link: &Link, to: &str) -> Result<()> {
    let flags = link.flags(&[to, "--yes", "--credentials=restore"]);
    let arguments: Vec<String> = ["rewind", "restore"].map(str::to_owned).into_iter().chain(flags).collect();
    let output = run_command(&arguments).await?;
    ensure!(output.code == Some(0), "etcd-sync rewind restore failed:\n{}{}", output.stdout, output.stderr);
    Ok(())
}

async fn write_history(cluster: &Cluster) -> Result<()> {
    let value = Bytes::from(vec![b'x'; 1_000_000]);
    let write = |index: usize| Ok((Bytes::from(format!("/registry/events/busy/{}", index % 5)), value.clone()));
    peers::write(&cluster.client(), stream::iter(0..HISTORY_MEGABYTES).map(write), 1, 1).await?;
    sleep(SETTLE_TIME).await;
    collect_garbage(cluster).await
}

/// Measures during the command, and then for the same time without it.
async fn stall(command: &'static str, cluster: &Cluster, run: impl Future<Output = Result<()>>) -> Result<Stall> {
    let began = Instant::now();
    let during = longest_write(cluster, run).await?;
    let duration = began.elapsed();
    let idle = async {
        sleep(duration).await;
        Ok(())
    };
    Ok(Stall { command, during, baseline: longest_write(cluster, idle).await? })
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
