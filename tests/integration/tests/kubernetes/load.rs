//! The clusters converge after random load on the primary and repeated kills of the synchronizer.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, default_scope};
use etcd_sync_harness::kube::load::Load;
use etcd_sync_harness::kube::objects::create_crds;
use etcd_sync_harness::kube::{KubePair, PairOptions, prepare_garbage_collector};
use etcd_sync_harness::soak;

const PER_SECOND: f64 = 40.0;
/// Seconds between restarts of the synchronizer.
const UPTIME_SECONDS: std::ops::Range<usize> = 4..12;
const FLAGS: [&str; 1] = ["--checkpoint-interval=500ms"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn clusters_converge_after_random_load() -> Result<()> {
    let time = soak::seconds(60, 300);
    let seed = soak::seed()?;
    let pair = KubePair::start(PairOptions::new()).await?;
    create_crds(pair.primary.api()).await?;
    prepare_garbage_collector(&pair.standby).await?;
    let daemon = pair.sync(&FLAGS).await?;
    let load = Load::new(pair.primary.api(), seed).run(time, PER_SECOND);
    let (done, daemon) = tokio::try_join!(load, restart_repeatedly(&pair, daemon, seed, time))?;
    println!("{done:?}");
    let outcome = async {
        pair.caught_up().await?;
        pair.await_same(WAIT_TIMEOUT * 2).await?;
        done.expect(20, (time.as_secs_f64() * PER_SECOND / 20.0) as usize)
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// Restarts the daemon repeatedly until the time is up, and checks each one's writes. Returns the last daemon.
async fn restart_repeatedly(pair: &KubePair, mut daemon: Daemon, seed: u64, time: Duration) -> Result<Daemon> {
    let (begun, mut random, mut lives) = (Instant::now(), Random::new(seed ^ 1), 1);
    let (scope, mut seen) = (default_scope()?, pair.link.standby.revision().await?);
    loop {
        let uptime = Duration::from_secs(random.range(UPTIME_SECONDS) as u64).min(time.saturating_sub(begun.elapsed()));
        tokio::time::sleep(uptime).await;
        // Read the history incrementally, before the API server compacts it.
        let until = pair.link.standby.revision().await?;
        for event in pair.synchronized(seen + 1).await? {
            ensure!(scope.in_scope(event.key()), "the daemon wrote {}", printable(event.key()));
        }
        seen = until;
        if begun.elapsed() >= time {
            println!("{lives} daemons lived");
            return Ok(daemon);
        }
        if random.one_in(3) {
            daemon.terminate(WAIT_TIMEOUT).await?;
        } else {
            daemon.kill()?;
            pair.link.expire_leader().await?;
        }
        tokio::time::sleep(Duration::from_millis(random.range(0..2000) as u64)).await;
        daemon = pair.daemon(&FLAGS)?;
        lives += 1;
    }
}
