//! The adaptive read limits: their cost for a fill, and their protection of a busy etcd.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_benches::measure::{median, percentile};
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::etcd::Cluster;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::time::sleep_until;

use super::server::{Engine, Server, Storage, UNLIMITED};
use crate::Args;
use crate::report::Section;
use crate::report::Target::AtMost;

/// The load of etcd's other clients. Half of their requests are writes.
const REQUESTS_PER_SECOND: u32 = 1_000;

/// The catalog runs and is suspended in turns, because the machine's speed drifts by more than the effect of a fill.
const TURN: Duration = Duration::from_secs(2);
const TURNS_MAX: usize = 8;

/// Compares fills with and without the limits, on an idle etcd and on a busy one.
pub async fn measure(section: &mut Section, args: &Args, engine: Engine, etcd: &Cluster, objects: usize) -> Result<()> {
    let mut seconds = [Vec::new(), Vec::new()];
    for _ in 0..args.rounds {
        for (times, flags) in seconds.iter_mut().zip([&[][..], &UNLIMITED]) {
            let (_, fill) = Server::fill(&Storage::new(engine).await?, etcd, objects, flags).await?;
            times.push(objects as f64 / fill.objects_per_second);
        }
    }
    let [default, unlimited] = seconds.map(middle);
    section
        .add(format!("Fill of {} objects from etcd", thousands(objects as f64)), default, "s", "")
        .with_baseline("no limits", unlimited)
        .target(AtMost(1.3));
    if engine == Engine::Sqlite {
        measure_other_clients(section, args, etcd).await?;
    }
    Ok(())
}

async fn measure_other_clients(section: &mut Section, args: &Args, etcd: &Cluster) -> Result<()> {
    let mut turns = [Vec::new(), Vec::new()];
    for _ in 0..args.rounds {
        for (results, flags) in turns.iter_mut().zip([&[][..], &UNLIMITED]) {
            results.extend(fill_in_turns(etcd, flags).await?);
        }
    }
    let [default, unlimited] = turns.map(|turns| [0, 1].map(|at| middle(turns.iter().map(|turn| turn[at]))));
    let note = format!("without limits: {:.2} ms, against {:.2} ms", unlimited[0], unlimited[1]);
    section
        .add("Other clients of a busy etcd during a fill, p99", default[0], "ms", note)
        .with_baseline("no fill", default[1])
        .target(AtMost(1.2));
    Ok(())
}

/// Returns the other clients' p99 in each turn of a fill, and in the pause after it.
async fn fill_in_turns(etcd: &Cluster, flags: &[&str]) -> Result<Vec<[f64; 2]>> {
    let storage = Storage::in_memory()?;
    let server = Server::start_for(&storage, etcd, flags)?;
    let catalog = &server.catalog.process;
    let mut turns = Vec::new();
    lower_priority(catalog.id())?;
    while turns.len() < TURNS_MAX {
        let filling = p99_under_load(etcd).await?;
        if !turns.is_empty() && catalog.lines().iter().any(|line| line.contains("read all objects")) {
            break;
        }
        catalog.pause()?;
        turns.push([filling, p99_under_load(etcd).await?]);
        catalog.resume()?;
    }
    Ok(turns)
}

/// Sends requests at a fixed rate for one turn. Returns their p99 in milliseconds.
async fn p99_under_load(etcd: &Cluster) -> Result<f64> {
    let started_at = Instant::now();
    let due = stream::iter(0..TURN.as_secs() as u32 * REQUESTS_PER_SECOND).then(|number: u32| async move {
        sleep_until((started_at + Duration::from_secs(number.into()) / REQUESTS_PER_SECOND).into()).await;
        number
    });
    let requests = due.map(|number| async move {
        let key = format!("/load/{}", number / 2 % 1_000);
        let sent_at = Instant::now();
        if number.is_multiple_of(2) {
            etcd.put(&key, [b'v'; 256]).await?;
        } else {
            etcd.get(&key).await?;
        }
        anyhow::Ok(sent_at.elapsed().as_secs_f64() * 1e3)
    });
    let mut latencies: Vec<f64> = requests.buffer_unordered(REQUESTS_PER_SECOND as usize).try_collect().await?;
    Ok(percentile(&mut latencies, 99.0))
}

/// Lets a process use only spare CPU time, so that it affects etcd mainly by its requests, as from another machine.
fn lower_priority(id: u32) -> Result<()> {
    // The second pass covers the threads that started during the first.
    for _ in 0..2 {
        let status = Command::new("chrt").args(["--idle", "--all-tasks", "--pid", "0", &id.to_string()]).status();
        ensure!(status.context("run chrt")?.success(), "chrt failed");
    }
    Ok(())
}

fn middle(values: impl IntoIterator<Item = f64>) -> f64 {
    median(values.into_iter()).unwrap_or_default()
}
