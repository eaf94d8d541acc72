//! The adaptive read limits: their cost for a fill, and their protection of a busy etcd.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_benches::measure::{median, percentile};
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::etcd::Cluster;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::time::{sleep, sleep_until};

use super::server::{Engine, Server, Storage, UNLIMITED};
use crate::report::Section;
use crate::report::Target::AtMost;
use crate::{Args, WAIT};

/// The load of etcd's other clients. Half of their requests are writes.
const REQUESTS_PER_SECOND: u32 = 1_000;

/// Duration of the load without a catalog.
const ALONE: Duration = Duration::from_secs(5);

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
    let mut rounds = [Vec::new(), Vec::new(), Vec::new()];
    for _ in 0..args.rounds {
        let wait = async {
            sleep(ALONE).await;
            Ok(())
        };
        rounds[0].push(under_load(etcd, wait).await?);
        for (results, flags) in rounds[1..].iter_mut().zip([&[][..], &UNLIMITED]) {
            let storage = Storage::in_memory()?;
            let server = Server::start_for(&storage, etcd, flags)?;
            lower_priority(server.catalog.process.id())?;
            let fill = async { server.catalog.process.wait_line("read all objects", WAIT).await.map(drop) };
            results.push(under_load(etcd, fill).await?);
        }
    }
    let [alone, default, unlimited] = rounds.map(|results| [0, 1].map(|at| middle(results.iter().map(|it| it[at]))));
    let note = format!(
        "the fill takes {:.1}s; without limits, the p99 is {:.2} ms and the fill takes {:.1}s",
        default[1], unlimited[0], unlimited[1]
    );
    section
        .add("Other clients of a busy etcd during that fill, p99", default[0], "ms", note)
        .with_baseline("no catalog", alone[0])
        .target(AtMost(1.2));
    Ok(())
}

/// Sends requests at a fixed rate while `work` runs. Returns their p99 in milliseconds, and the seconds of the work.
async fn under_load(etcd: &Cluster, work: impl Future<Output = Result<()>>) -> Result<[f64; 2]> {
    let (started_at, mut latencies) = (Instant::now(), Vec::new());
    let due = stream::iter(0..).then(|number: u32| async move {
        sleep_until((started_at + Duration::from_secs(number.into()) / REQUESTS_PER_SECOND).into()).await;
        number
    });
    let requests = due.map(|number| async move {
        let (key, sent_at) = (format!("/load/{}", number / 2 % 1_000), Instant::now());
        match number.is_multiple_of(2) {
            true => drop(etcd.put(&key, [b'v'; 256]).await?),
            false => drop(etcd.get(&key).await?),
        }
        anyhow::Ok(sent_at.elapsed().as_secs_f64() * 1e3)
    });
    let load = requests.buffer_unordered(REQUESTS_PER_SECOND as usize).try_for_each(|latency| {
        latencies.push(latency);
        async { Ok(()) }
    });
    tokio::select! {
        result = work => result?,
        result = load => result?,
    }
    Ok([percentile(&mut latencies, 99.0), started_at.elapsed().as_secs_f64()])
}

/// Lets a process use only spare CPU time, so that it affects etcd mainly by its requests, as from another machine.
fn lower_priority(id: u32) -> Result<()> {
    // The second pass covers the threads that started during the first.
    for _ in 0..2 {
        let threads = std::fs::read_dir(format!("/proc/{id}/task"))?.map(|thread| Ok(thread?.file_name()));
        let mut renice = Command::new("renice");
        renice.args(["-n", "19", "-p"]).args(threads.collect::<Result<Vec<_>>>()?).stdout(Stdio::null());
        ensure!(renice.status().context("run renice")?.success(), "renice failed");
    }
    Ok(())
}

fn middle(values: impl IntoIterator<Item = f64>) -> f64 {
    median(values.into_iter()).unwrap_or_default()
}
