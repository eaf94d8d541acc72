//! `make bench`: every figure beside its peer in the same run, with its target and what bounds it. See docs/benchmarks.md.

mod backlog;
mod catalog;
mod check;
mod dependents;
mod distance;
mod fenced;
mod first_sync;
mod fleet;
mod objects;
mod peers;
mod profile;
mod report;
mod steady;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::{Parser, ValueEnum};
use etcd_sync_benches::measure;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::tools::EtcdVersion;
use etcd_sync_store::Side;

use crate::report::Report;

/// Longest run of anything.
const WAIT: Duration = Duration::from_secs(900);

/// Measures etcd-sync; never fails on a figure.
#[derive(Clone, Debug, Parser)]
pub struct Args {
    /// Also with a million keys
    #[arg(long, env = "BENCH_FULL", value_parser = clap::builder::FalseyValueParser::new())]
    full: bool,
    /// Rounds of each figure and its peer, in turns; the median counts
    #[arg(long, env = "BENCH_ROUNDS", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Only these parts, comma separated; of the documents, only the catalog's and the fleet's results are written then
    #[arg(long, env = "BENCH_ONLY", value_delimiter = ',')]
    only: Vec<Part>,
    /// More flags for `etcd-sync run`, separated by spaces
    #[arg(long, env = "BENCH_RUN_FLAGS", default_value = "", allow_hyphen_values = true)]
    run_flags: String,
    /// Clusters in the fleet; its results are written only with the default
    #[arg(long, env = "BENCH_CLUSTERS", default_value_t = fleet::CLUSTERS, value_parser = clap::value_parser!(u16).range(1..=200))]
    clusters: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Part {
    FirstSync,
    Peers,
    Dependents,
    Steady,
    Backlog,
    Check,
    Links,
    Profile,
    Catalog,
    Fleet,
}

#[tokio::main]
async fn main() -> Result<()> {
    let (args, began, machine) = (Args::parse(), Instant::now(), measure::machine()?);
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    let parts = if args.only.is_empty() { Part::value_variants() } else { &args.only };
    let mut sections = Vec::new();
    for part in parts {
        let section = match part {
            Part::FirstSync => first_sync::measure(&args).await,
            Part::Peers => first_sync::beside_others(&args).await,
            Part::Dependents => dependents::measure(&args).await,
            Part::Steady => steady::measure(&args).await,
            Part::Backlog => backlog::measure(&args).await,
            Part::Check => check::measure(&args).await,
            Part::Links => distance::measure(&args).await,
            Part::Profile => profile::measure(&args).await,
            Part::Catalog | Part::Fleet => continue,
        }?;
        print!("{}", section.text());
        sections.push(section);
    }
    if !sections.is_empty() {
        let about = args.about("", began, &machine)?;
        println!("{about}");
        if args.only.is_empty() && args.run_flags.is_empty() {
            Report { about, sections }.write(&docs)?;
        }
    }
    for part in parts {
        let began = Instant::now();
        let (name, sections, is_standard) = match part {
            Part::Catalog => ("catalog", catalog::measure(&args).await?, true),
            Part::Fleet => ("fleet", fleet::measure(&args).await?, args.clusters == fleet::CLUSTERS),
            _ => continue,
        };
        let about = args.about(&format!("BENCH_ONLY={name} "), began, &machine)?;
        println!("{about}");
        if is_standard && args.run_flags.is_empty() {
            Report { about, sections }.write_part(&docs, name)?;
        }
    }
    Ok(())
}

impl Args {
    /// The command, the duration, the versions and the machine of a run.
    fn about(&self, only: &str, began: Instant, machine: &str) -> Result<String> {
        let etcd = std::process::Command::new(EtcdVersion::V3_6.program("etcd")?).arg("--version").output()?.stdout;
        Ok(format!(
            "`{only}{}BENCH_ROUNDS={} make bench`, {} minutes. etcd-sync {}, {}. {machine}.",
            if self.full { "BENCH_FULL=1 " } else { "" },
            self.rounds,
            began.elapsed().as_secs().div_ceil(60),
            env!("CARGO_PKG_VERSION"),
            String::from_utf8_lossy(&etcd).lines().next().unwrap_or_default(),
        ))
    }

    /// Starts a synchronizer that reads from this URL.
    fn daemon(&self, primary: &str, standby: &Cluster, more: &[&str]) -> Result<Daemon> {
        let mut flags = vec![format!("--primary-endpoints={primary}")];
        flags.extend(standby.flags(Side::Standby));
        flags.extend(self.run_flags.split_whitespace().chain(more.iter().copied()).map(str::to_owned));
        Daemon::start(&flags, &[])
    }
}

/// One member that syncs its disk, as in production, with room for a history that nobody compacts.
fn real() -> ClusterOptions {
    ClusterOptions { no_fsync: false, save_cpu: false, quota_bytes: Some(16 << 30), ..ClusterOptions::default() }
}
