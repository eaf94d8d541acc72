//! The synchronizer's first sync with and without a catalog of the same pair.

use anyhow::Result;
use etcd_sync_benches::measure::usage;
use etcd_sync_harness::catalog::{Catalog, PRIMARY, STANDBY};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_pair::Side;

use super::server::{Engine, Storage};
use super::workload;
use crate::report::Section;
use crate::report::Target::AtMost;
use crate::run::{Run, copy};
use crate::{Args, WAIT, peers, production_options};

const KEYS: usize = 100_000;
/// Minimum number of rounds, because fewer cannot show a difference of a few percent.
const ROUNDS_MIN: u8 = 3;

/// Compares first syncs with and without a catalog. The catalog stores the standby's new objects, and postpones reading
/// the primary.
pub async fn measure(section: &mut Section, args: &Args, engine: Engine) -> Result<()> {
    let primary = Cluster::start(production_options()).await?;
    peers::fill(&primary, &workload::config_maps(KEYS)).await?;
    let mut alone = Vec::new();
    let mut beside = Vec::new();
    for _ in 0..args.rounds.max(ROUNDS_MIN) {
        alone.push(first_sync(args, &primary, None).await?);
        beside.push(first_sync(args, &primary, Some(&Storage::new(engine).await?)).await?);
    }
    let [alone, beside] = [alone, beside].map(Run::median);
    let note = format!(
        "{:.1}s of CPU in the catalog; {:.1}s in the two etcds, and {:.1}s without a catalog",
        beside.cpu[2],
        beside.cpu[0] + beside.cpu[1],
        alone.cpu[0] + alone.cpu[1]
    );
    section
        .add("First sync of 100,000 ConfigMaps beside a catalog", beside.wall, "s", note)
        .with_baseline("alone", alone.wall)
        .target(AtMost(1.05));
    Ok(())
}

/// Times a first sync. In the result, `cpu[2]` is the catalog's CPU time.
async fn first_sync(args: &Args, primary: &Cluster, storage: Option<&Storage>) -> Result<Run> {
    let mut catalog_cpu = 0.0;
    let run = copy(primary, async |standby| {
        let daemon = args.start_daemon(&primary.endpoint(0), standby, &[])?;
        daemon.wait_line("first sync begins", WAIT).await?;
        let names = ["--primary-name", PRIMARY, "--standby-name", STANDBY].map(str::to_owned).to_vec();
        let flags = [primary.flags(Side::Primary), standby.flags(Side::Standby), names].concat();
        let catalog =
            storage.map(|storage| Catalog::start(storage.database.clone(), "run", &flags, &[])).transpose()?;
        daemon.wait_line("Start Sync update", WAIT).await?;
        if let Some(catalog) = &catalog {
            catalog_cpu = usage(catalog.process.id())?.cpu.as_secs_f64();
        }
        Ok(())
    })
    .await?;
    Ok(Run { cpu: [run.cpu[0], run.cpu[1], catalog_cpu], ..run })
}
