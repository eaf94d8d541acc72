//! `make bench`: measures each figure beside its baseline in the same run. See docs/benchmarks/method.md.

mod args;
mod backlog;
mod catalog;
mod chart;
mod check;
mod commands;
mod costs;
mod dependents;
mod distance;
mod fenced;
mod first_sync;
mod fixtures;
mod fleet;
mod history;
mod idle;
mod load;
mod objects;
mod peers;
mod profile;
mod range_stream;
mod recovery;
mod report;
mod results;
mod rewind;
mod run;
mod snapshot;
mod steady;
mod switch;

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use etcd_sync_benches::measure;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::tools::EtcdVersion;

use crate::args::{Args, Part};
use crate::fixtures::Fixtures;
use crate::report::Section;
use crate::results::{PartResult, Results};

/// Time limit of any one step.
const WAIT: Duration = Duration::from_secs(900);

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    if args.render {
        return Results::update(&args.docs(), |_| {});
    }
    if !args.stores_results() {
        eprintln!("This is a trial run, so its results are only printed.");
    } else if args.only.is_empty() {
        Results::update(&args.docs(), Results::remove_diagnostics)?;
    }
    let machine = measure::machine()?;
    let mut fixtures = Fixtures::default();
    let mut failed = Vec::new();
    for part in args.parts() {
        if let Err(error) = run_part(part, &args, &machine, &mut fixtures).await {
            eprintln!("{part} failed: {error:?}");
            failed.push(part.to_string());
        }
    }
    ensure!(failed.is_empty(), "some parts failed; repeat them with BENCH_ONLY={}", failed.join(","));
    Ok(())
}

/// Measures, prints and stores one part.
async fn run_part(part: Part, args: &Args, machine: &str, fixtures: &mut Fixtures) -> Result<()> {
    // Stop the shared clusters unless this part uses them. An idle etcd still runs Go's garbage collector, which would
    // disturb the measurement.
    if !matches!(part, Part::Check | Part::Switch) {
        fixtures.stop_pairs();
    }
    let etcd = etcd_release(if part == Part::RangeStream { EtcdVersion::V3_7 } else { EtcdVersion::V3_6 })?;
    let started_at = Instant::now();
    let sections = measure_part(part, args, fixtures).await?;
    let result = PartResult {
        command: args.command(),
        rounds: args.rounds,
        seconds: started_at.elapsed().as_secs(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        profile: args.profile.clone(),
        etcd,
        machine: machine.to_owned(),
        sections,
    };
    println!("{part} took {} s\n", result.seconds);
    if args.stores_results() {
        Results::update(&args.docs(), |results| results.insert(part, result))?;
    }
    Ok(())
}

async fn measure_part(part: Part, args: &Args, fixtures: &mut Fixtures) -> Result<Vec<Section>> {
    let section = match part {
        Part::FirstSync => first_sync::sizes(args, fixtures).await,
        Part::Check => check::measure(args, fixtures).await,
        Part::Switch => switch::measure(args, fixtures).await,
        Part::History => history::measure(args).await,
        Part::Recovery => recovery::measure(args).await,
        Part::Peers => first_sync::beside_make_mirror(args).await,
        Part::Load => load::measure(args, fixtures.real_objects(args).await?).await,
        Part::Links => distance::measure(args, fixtures.real_objects(args).await?).await,
        Part::RangeStream => range_stream::measure(args, fixtures.real_objects(args).await?).await,
        Part::Steady => steady::measure(args).await,
        Part::Idle => Box::pin(idle::measure(args)).await,
        Part::Backlog => backlog::measure(args).await,
        Part::Rewind => rewind::measure(args).await,
        Part::Snapshot => snapshot::measure(args).await,
        Part::Commands => Box::pin(commands::measure(args)).await,
        Part::Shapes => first_sync::shapes(args).await,
        Part::Ingest => first_sync::ingest(args).await,
        Part::Profile => profile::measure(args, fixtures.real_objects(args).await?).await,
        Part::Dependents => dependents::measure(args).await,
        Part::Catalog => return catalog::measure(args).await,
        Part::CatalogCommands => Box::pin(commands::measure_catalog(args)).await,
        Part::Feeds => return catalog::measure_feeds(args).await,
        Part::Planning => fleet::planning::measure(args).await,
        Part::Fleet => return fleet::measure(args).await,
    }?;
    print!("{}", section.text());
    Ok(vec![section])
}

fn etcd_release(version: EtcdVersion) -> Result<String> {
    let output = String::from_utf8(Command::new(version.program("etcd")?).arg("--version").output()?.stdout)?;
    let release = output.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    Ok(release.context("etcd did not print its version")?.to_owned())
}

/// One member that syncs its disk, as in production, with room for an uncompacted history.
fn production_options() -> ClusterOptions {
    ClusterOptions {
        no_fsync: false,
        save_cpu: false,
        quota_bytes: Some(16 << 30),
        // For `run::collect_garbage`.
        extra_args: vec!["--enable-pprof".to_owned()],
        ..ClusterOptions::default()
    }
}
