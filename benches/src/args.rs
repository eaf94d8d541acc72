//! The settings of a run, and the parts that it can measure.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::builder::{FalseyValueParser, RangedU64ValueParser};
use clap::{Parser, ValueEnum, value_parser};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::tools;
use etcd_sync_pair::Side;
use serde::{Deserialize, Serialize};

use crate::costs::Network;

/// The number of clusters for which the fleet's targets are set.
pub const CLUSTERS: u16 = 50;

/// The size of the shapes for which the commands' targets are set, in percent.
pub const FULL_SCALE: u8 = 100;

const SEED: u64 = 1;
const KEYS_MIN: u64 = 1_000;
const KEYS_MAX: u64 = 5_000_000;

/// Measures etcd-sync. A missed target is not an error.
#[derive(Clone, Debug, Parser)]
pub struct Args {
    /// Also measure with a million keys
    #[arg(long, env = "BENCH_FULL", value_parser = FalseyValueParser::new())]
    pub full: bool,
    /// Interleaved rounds of each figure and its baseline; the median counts
    #[arg(long, env = "BENCH_ROUNDS", default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
    pub rounds: u8,
    /// Parts to measure, separated by commas
    #[arg(long, env = "BENCH_ONLY", value_delimiter = ',')]
    pub only: Vec<Part>,
    /// Numbers of keys for a trial run, separated by commas
    #[arg(
        long, env = "BENCH_KEYS", value_delimiter = ',',
        value_parser = RangedU64ValueParser::<usize>::new().range(KEYS_MIN..=KEYS_MAX)
    )]
    keys: Vec<usize>,
    /// More flags for `etcd-sync run` in a trial run, separated by spaces
    #[arg(long, env = "BENCH_RUN_FLAGS", default_value = "", allow_hyphen_values = true)]
    run_flags: String,
    /// Clusters in the fleet; any other number than the default makes a trial run
    #[arg(long, env = "BENCH_CLUSTERS", default_value_t = CLUSTERS, value_parser = value_parser!(u16).range(1..=200))]
    pub clusters: u16,
    /// Size of the shapes of the parts `commands` and `catalog-commands`, in percent; less than 100 makes a trial run
    #[arg(long, env = "BENCH_SCALE", default_value_t = FULL_SCALE, value_parser = value_parser!(u8).range(1..=100))]
    pub scale: u8,
    /// Seed of those shapes
    #[arg(long, env = "BENCH_SEED", default_value_t = SEED)]
    pub seed: u64,
    /// Measure those shapes on only this link, which makes a trial run
    #[arg(long, env = "BENCH_LINK")]
    link: Option<Network>,
    /// The etcd-sync of an earlier release, which the parts `first-sync` and `load` also measure
    #[arg(long, env = "BENCH_EARLIER_BIN")]
    earlier_bin: Option<PathBuf>,
    /// Cargo profile of the synchronizer and the monitor, which is stored with the results
    #[arg(long, env = "BENCH_PROFILE", default_value = "release")]
    pub profile: String,
    /// Rewrite the pages from results.json, and measure nothing
    #[arg(long, env = "BENCH_RENDER", value_parser = FalseyValueParser::new())]
    pub render: bool,
    /// Store the results in this copy of the docs directory, even those of a trial run
    #[arg(long, env = "BENCH_DOCS")]
    docs: Option<PathBuf>,
    /// Environment of the measured program.
    #[arg(skip)]
    pub env: Vec<(&'static str, &'static str)>,
    /// The measured synchronizer, unless it is the current one.
    #[arg(skip)]
    program: Option<PathBuf>,
}

/// A group of measurements that can run alone. Parts run in this order.
///
/// The results of the diagnostic parts appear only in results.json, and the next default run removes them. `profile`
/// needs `perf`. With `BENCH_KEYS`, `history` takes the smallest size as its number of revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    Peers,
    FirstSync,
    Check,
    Switch,
    History,
    Recovery,
    Load,
    Links,
    RangeStream,
    Steady,
    Idle,
    Backlog,
    Rewind,
    Snapshot,
    Commands,
    Shapes,
    Ingest,
    Profile,
    Dependents,
    Catalog,
    CatalogCommands,
    Feeds,
    Fleet,
    Planning,
}

impl Args {
    /// The selected parts, in the order in which they run.
    pub fn parts(&self) -> impl Iterator<Item = Part> {
        let is_selected =
            |part: &Part| if self.only.is_empty() { !part.is_diagnostic() } else { self.only.contains(part) };
        Part::value_variants().iter().copied().filter(is_selected)
    }

    /// Numbers of keys for the parts that show how a figure grows, in ascending order.
    pub fn sizes(&self) -> Vec<usize> {
        if self.keys.is_empty() {
            return [10_000, 100_000].into_iter().chain(self.full.then_some(1_000_000)).collect();
        }
        let mut sizes = self.keys.clone();
        sizes.sort_unstable();
        sizes
    }

    /// The smallest and the largest of [`Args::sizes`].
    pub fn size_limits(&self) -> [usize; 2] {
        let sizes = self.sizes();
        [sizes[0], sizes[sizes.len() - 1]]
    }

    /// Number of keys for a part that runs at only one size: the smallest size of a trial run, or else `standard`.
    pub fn keys_or(&self, standard: usize) -> usize {
        self.keys.iter().copied().min().unwrap_or(standard)
    }

    /// The links on which the shapes are measured.
    pub fn networks(&self) -> Vec<Network> {
        self.link.map_or_else(|| Network::value_variants().to_vec(), |network| vec![network])
    }

    /// Whether the results are stored as well as printed.
    pub fn stores_results(&self) -> bool {
        let has_full_size = self.keys.is_empty() && self.clusters == CLUSTERS && self.scale == FULL_SCALE;
        let is_standard = has_full_size && self.run_flags.is_empty() && self.link.is_none();
        self.docs.is_some() || (is_standard && !cfg!(debug_assertions))
    }

    /// The directory with results.json and the benchmark pages.
    pub fn docs(&self) -> PathBuf {
        self.docs.clone().unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs")).join("benchmarks")
    }

    /// The command that repeats this run.
    pub fn command(&self) -> String {
        let settings = [
            (!self.only.is_empty()).then(|| format!("BENCH_ONLY={} ", join_with_commas(&self.only))),
            (!self.keys.is_empty()).then(|| format!("BENCH_KEYS={} ", join_with_commas(&self.keys))),
            (!self.run_flags.is_empty()).then(|| format!("BENCH_RUN_FLAGS='{}' ", self.run_flags)),
            (self.clusters != CLUSTERS).then(|| format!("BENCH_CLUSTERS={} ", self.clusters)),
            (self.scale != FULL_SCALE).then(|| format!("BENCH_SCALE={} ", self.scale)),
            (self.seed != SEED).then(|| format!("BENCH_SEED={} ", self.seed)),
            self.link.map(|network| format!("BENCH_LINK={} ", network.name())),
            self.full.then(|| "BENCH_FULL=1 ".to_owned()),
        ];
        format!("{}BENCH_ROUNDS={} make bench", settings.into_iter().flatten().collect::<String>(), self.rounds)
    }

    /// The same settings, with a variable for the measured program.
    pub fn with_env(&self, name: &'static str, value: &'static str) -> Args {
        Args { env: vec![(name, value)], ..self.clone() }
    }

    /// The same settings for the earlier release, if one is given.
    pub fn for_earlier_release(&self) -> Option<Args> {
        Some(Args { program: Some(self.earlier_bin.clone()?), ..self.clone() })
    }

    /// Starts a synchronizer that reads from this URL.
    pub fn start_daemon(&self, primary: &str, standby: &Cluster, more: &[&str]) -> Result<Daemon> {
        let mut flags = vec![format!("--primary-endpoints={primary}")];
        flags.extend(standby.flags(Side::Standby));
        flags.extend(self.run_flags.split_whitespace().chain(more.iter().copied()).map(str::to_owned));
        Daemon::start_program(&self.program.clone().map_or_else(tools::etcd_sync, Ok)?, &flags, &self.env)
    }
}

impl Part {
    /// The parts that each have a page of their name.
    pub const WITH_OWN_PAGE: [Part; 6] =
        [Part::Commands, Part::Catalog, Part::CatalogCommands, Part::Feeds, Part::Fleet, Part::Planning];

    /// Whether the part appears in docs/benchmarks/README.md.
    pub fn is_on_main_page(self) -> bool {
        !self.is_diagnostic() && !Part::WITH_OWN_PAGE.contains(&self)
    }

    /// Whether the part only explains the default parts' results, and appears on no page.
    pub fn is_diagnostic(self) -> bool {
        matches!(self, Part::Shapes | Part::Ingest | Part::Profile | Part::Dependents)
    }
}

impl fmt::Display for Part {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

fn join_with_commas(values: &[impl ToString]) -> String {
    values.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
