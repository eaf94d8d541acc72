//! Timing of one copy or comparison, with the CPU time of each process.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use etcd_sync_benches::measure::{median, usage};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::http;
use etcd_sync_harness::link::registry;

use crate::{Args, WAIT, production_options};

/// One measurement, in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Run {
    pub wall: f64,
    /// CPU time of the primary's etcd, the standby's etcd and the client.
    pub cpu: [f64; 3],
    /// Peak memory of the client.
    pub rss_bytes: u64,
    /// The parts of `wall` before the copy began, and after its last value was written.
    pub start_and_sweep: Option<(f64, f64)>,
    /// The shortest and the longest `wall`, if this is the median of several rounds.
    pub spread: Option<(f64, f64)>,
}

impl Run {
    /// The median of each time, with the highest memory of all rounds.
    pub fn median(mut runs: Vec<Run>) -> Run {
        runs.sort_by(|a, b| a.wall.total_cmp(&b.wall));
        Run {
            wall: median(runs.iter().map(|run| run.wall)).unwrap_or_default(),
            cpu: std::array::from_fn(|index| median(runs.iter().map(|run| run.cpu[index])).unwrap_or_default()),
            rss_bytes: runs.iter().map(|run| run.rss_bytes).max().unwrap_or(0),
            start_and_sweep: runs[runs.len() / 2].start_and_sweep,
            spread: (runs.len() > 1).then(|| (runs[0].wall, runs[runs.len() - 1].wall)),
        }
    }

    /// All times, as text for a note.
    pub fn profile(&self) -> String {
        let [primary, standby, own] = self.cpu;
        let mut text = format!("{primary:.2} + {standby:.2} + {own:.2} s of CPU in {:.2} s", self.wall);
        text.extend(self.start_and_sweep.map(|(start, sweep)| format!(" (start {start:.2}, sweep {sweep:.2})")));
        text.extend(self.spread.map(|(least, most)| format!(", rounds from {least:.2} to {most:.2} s")));
        text
    }

    /// The times of this run and its baseline, as text for a note.
    pub fn profile_beside(&self, baseline: &Run) -> String {
        format!("{}; baseline: {}", self.profile(), baseline.profile())
    }
}

/// Measures a first sync into a new standby. `url` leads to the primary.
pub async fn etcd_sync(args: &Args, primary: &Cluster, url: &str, flags: &[&str]) -> Result<Run> {
    etcd_sync_into(args, primary, &Cluster::start(production_options()).await?, url, flags).await
}

/// Measures a first sync from the start of the process to `Start Sync update`.
pub async fn etcd_sync_into(
    args: &Args,
    primary: &Cluster,
    standby: &Cluster,
    url: &str,
    flags: &[&str],
) -> Result<Run> {
    let sync = async {
        let began = Instant::now();
        let daemon = args.start_daemon(url, standby, flags)?;
        let at = async |line| daemon.wait_line(line, WAIT).await.map(|_| began.elapsed().as_secs_f64());
        let start = at("first sync begins").await?;
        let copied = at("all values are copied").await?;
        let sweep = at("Start Sync update").await? - copied;
        Ok((daemon, (start, sweep)))
    };
    let (mut run, (daemon, start_and_sweep)) = timed(primary, standby, std::process::id(), sync).await?;
    let used = usage(daemon.id())?;
    run.cpu[2] = used.cpu.as_secs_f64();
    run.rss_bytes = used.rss_bytes;
    run.start_and_sweep = Some(start_and_sweep);
    // Release the leadership, so that the next synchronizer of this standby need not wait.
    daemon.terminate(WAIT).await?;
    ensure_same_count(primary, standby).await?;
    Ok(run)
}

/// Measures `work`, which must copy all keys into a new standby.
pub async fn copy(primary: &Cluster, work: impl AsyncFnOnce(&Cluster) -> Result<()>) -> Result<Run> {
    let standby = Cluster::start(production_options()).await?;
    let (run, ()) = timed(primary, &standby, std::process::id(), work(&standby)).await?;
    ensure_same_count(primary, &standby).await?;
    Ok(run)
}

/// Measures `work` after a garbage collection in both etcds. `client` is the ID of the third process.
pub async fn timed<T>(
    primary: &Cluster,
    standby: &Cluster,
    client: u32,
    work: impl Future<Output = Result<T>>,
) -> Result<(Run, T)> {
    tokio::try_join!(collect_garbage(primary), collect_garbage(standby))?;
    let ids = [primary.process_id(0)?, standby.process_id(0)?, client];
    let cpu = || ids.iter().map(|&id| Ok(usage(id)?.cpu.as_secs_f64())).collect::<Result<Vec<f64>>>();
    let before = cpu()?;
    let began = Instant::now();
    let output = work.await?;
    let wall = began.elapsed().as_secs_f64();
    let after = cpu()?;
    Ok((Run { wall, cpu: std::array::from_fn(|index| after[index] - before[index]), ..Run::default() }, output))
}

/// Runs Go's garbage collector in etcd, so that no client pays for the garbage of the fill or of another client.
pub async fn collect_garbage(cluster: &Cluster) -> Result<()> {
    let port = cluster.endpoint(0).rsplit_once(':').context("the endpoint has no port")?.1.parse()?;
    let status = http::get(port, "/debug/pprof/heap?gc=1&debug=1", &[], WAIT).await?.status;
    ensure!(status == 200, "etcd answered {status} to a heap profile; start it with --enable-pprof");
    Ok(())
}

async fn ensure_same_count(primary: &Cluster, standby: &Cluster) -> Result<()> {
    let there = primary.client().count(&registry()).await?;
    let here = standby.client().count(&registry()).await?;
    ensure!(there == here, "a copy of {there} keys ended with {here}");
    Ok(())
}
