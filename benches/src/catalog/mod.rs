//! Benchmarks the catalog on both engines, against its targets and a table in Clusterpedia's layout.
//!
//! SQLite's single writer limits its ingestion. PostgreSQL uses at most one core for it, because each batch commits
//! with the feed's position.

mod baseline;
mod beside_sync;
mod latency;
mod pedia_clusters;
mod read_limits;
mod searches;
pub mod server;
mod sorted;
mod workload;

use std::time::Instant;

use anyhow::Result;
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::etcd::Cluster;

use self::baseline::Baseline;
use self::server::{Engine, Server, Storage, UNLIMITED};
use self::workload::Workload;
use crate::report::Section;
use crate::report::Target::{AtLeast, AtMost};
use crate::{Args, WAIT, peers, production_options};

const EVERYTHING: &str = "/apis/clusterpedia.io/v1beta1/collectionresources/kuberesources";
const MEMORY_MIB_MAX: f64 = 96.0;
const OBJECT_DATABASE_BYTES_MAX: f64 = 2_200.0;

/// Benchmarks each database engine, and prints its section when it is complete.
pub async fn measure(args: &Args) -> Result<Vec<Section>> {
    let objects = if args.full { 1_000_000 } else { 100_000 };
    let mut sections = Vec::new();
    for (engine, title) in [(Engine::Sqlite, "The catalog on SQLite"), (Engine::Postgres, "The catalog on PostgreSQL")]
    {
        let mut section = Section::new(title);
        let baseline_rate = measure_engine(&mut section, engine, objects).await?;
        if engine == Engine::Sqlite {
            let etcd = loaded_etcd(&Workload::new(objects, false)).await?;
            let storage = Storage::new(engine).await?;
            let (_, fill) =
                Server::fill(&storage, &etcd, objects, &[&UNLIMITED[..], &["--history=0"]].concat()).await?;
            section
                .add("Ingestion without labels and history", fill.objects_per_second, "objects/s", fill.profile)
                .with_baseline("baseline", baseline_rate)
                .value_target(AtLeast(15_000.0));
        }
        beside_sync::measure(&mut section, args, engine).await?;
        print!("{}", section.text());
        sections.push(section);
    }
    Ok(sections)
}

/// Benchmarks the feeds with default flags, on both engines.
pub async fn measure_feeds(args: &Args) -> Result<Vec<Section>> {
    let workload = Workload::with_large_pods();
    let mut sections = Vec::new();
    for (engine, title) in [(Engine::Sqlite, "Feeds on SQLite"), (Engine::Postgres, "Feeds on PostgreSQL")] {
        let mut section = Section::new(title);
        let etcd = loaded_etcd(&workload).await?;
        read_limits::measure(&mut section, args, engine, &etcd, workload.items.len()).await?;
        pedia_clusters::measure(&mut section, args, engine, &etcd, workload.pods).await?;
        print!("{}", section.text());
        sections.push(section);
    }
    Ok(sections)
}

/// Measures ingestion, searches, latency and memory of one catalog. Returns the baseline's objects per second.
async fn measure_engine(section: &mut Section, engine: Engine, objects: usize) -> Result<f64> {
    let workload = Workload::new(objects, true);
    let etcd = loaded_etcd(&workload).await?;
    let storage = Storage::new(engine).await?;
    let (server, fill) = Server::fill(&storage, &etcd, objects, &UNLIMITED).await?;
    let fill_mib = server.peak_mib()?;
    let index_started_at = Instant::now();
    if engine == Engine::Postgres {
        server.catalog.process.wait_line("built the index of names", WAIT).await?;
    }
    let index_seconds = index_started_at.elapsed().as_secs_f64();
    let (mut baseline, baseline_rate) = Baseline::copy(&storage, objects).await?;
    let description =
        format!("Ingestion of {} objects of {} bytes", thousands(objects as f64), thousands(fill.object_bytes));
    section
        .add(description, fill.objects_per_second, "objects/s", fill.profile)
        .with_baseline("baseline", baseline_rate)
        .value_target(AtLeast(8_000.0))
        .target(AtLeast(if engine == Engine::Sqlite { 3.0 } else { 5.0 }));
    if engine == Engine::Postgres {
        section.add("Building the index of names afterwards", index_seconds, "s", "searches and feeds continue");
    }
    let [ours, theirs] = baseline.sizes().await?;
    section
        .add("Database without history", ours / 1e9, "GB", "rows and indexes, without the write-ahead log")
        .with_baseline("baseline", theirs / 1e9)
        .value_target(AtMost(objects as f64 * OBJECT_DATABASE_BYTES_MAX / 1e9));

    searches::measure(section, &storage, &server, &mut baseline, &workload).await?;
    sorted::measure(section, &server, &mut baseline, workload.pods).await?;
    latency::measure(section, &server, &etcd, &workload).await?;
    let seconds = server.time_list(EVERYTHING, objects).await?;
    section.add("Peak memory during the fill", fill_mib, "MiB", "").value_target(AtMost(MEMORY_MIB_MAX));
    let note = format!("the last list takes {seconds:.1}s");
    section
        .add("Peak memory after all of the above and a list of everything", server.peak_mib()?, "MiB", note)
        .value_target(AtMost(MEMORY_MIB_MAX));
    Ok(baseline_rate)
}

async fn loaded_etcd(workload: &Workload) -> Result<Cluster> {
    let etcd = Cluster::start(production_options()).await?;
    peers::fill(&etcd, &workload.items).await?;
    Ok(etcd)
}
