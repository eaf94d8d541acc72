//! The costs of commands on the usual and the large shape, their targets, and their table in Markdown.

use clap::ValueEnum;
use etcd_sync_benches::table::{mib, thousands};
use serde::{Deserialize, Serialize};

const HEADER: &str = "Each cell has the usual shape, the large shape, and the raw client on the large shape.\n\n\
    | Job | Link | Seconds | Requests | Round trips | MB from the primary | MB from the standby | Peak MiB | Missed targets |\n\
    |---|---|---|---|---|---|---|---|---|\n";

const SUMMARY_HEADER: &str = "The figures are those of the large shape. The second time is that of the raw client. \
    Jobs below 0.1 s that miss no target are omitted.\n\n\
    | Job | Seconds on loopback | Seconds on the slow link | Peak MiB | Missed on loopback | Missed on the slow link |\n\
    |---|---|---|---|---|---|\n";

const MEMORY_BYTES_MAX: u64 = 128 << 20;

/// The factors by which the large shape may cost more than the usual shape.
const LINEAR_GROWTH_MAX: f64 = 11.0;
const CONSTANT_GROWTH_MAX: f64 = 1.2;

/// The factors by which a job may cost more than the raw client.
const PRIMARY_BYTES_TO_RAW_MAX: f64 = 1.2;
const TIME_TO_RAW_MAX: f64 = 1.5;

/// A target is not missed by less than this. It covers the pair's own record, and the synchronizer's and monitor's polls.
const TOLERANCE: Cost =
    Cost { seconds: 0.1, requests: 50.0, round_trips: 3.0, primary_bytes: 100_000.0, standby_bytes: 0.0 };

/// One job on one link.
#[derive(Serialize, Deserialize)]
pub struct Row {
    pub job: String,
    pub network: Network,
    pub growth: Growth,
    pub usual: Measurement,
    pub large: Measurement,
    /// The raw client's cost on the large shape.
    pub raw: Cost,
}

/// The link to the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, ValueEnum, Serialize, Deserialize)]
pub enum Network {
    Loopback,
    Slow,
}

/// The target for a job's time and requests on the large shape.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Growth {
    /// In proportion to the usual shape.
    Linear,
    /// The same as on the usual shape.
    Constant,
    /// Like `Linear`, and the time is close to the raw client's.
    NearRaw,
}

/// One run of a job.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Measurement {
    pub outcome: Outcome,
    pub cost: Cost,
    /// Peak memory of the program. A phase of a command has none.
    pub rss_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Completed,
    Failed,
    TimedOut,
}

/// Time and traffic, or the state of their counters at one moment.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Cost {
    pub seconds: f64,
    /// Requests to both clusters.
    pub requests: f64,
    /// Sequential round trips over the slow link.
    pub round_trips: f64,
    /// Bytes that each cluster has sent, before compression.
    pub primary_bytes: f64,
    pub standby_bytes: f64,
}

impl Network {
    pub fn name(self) -> &'static str {
        match self {
            Network::Loopback => "loopback",
            Network::Slow => "slow",
        }
    }
}

impl Measurement {
    /// Prints the figures at once, so that a run that is cut off still has results.
    pub fn log(self, job: &str, network: Network, client: &str) {
        let Cost { seconds, requests, round_trips, primary_bytes, standby_bytes } = self.cost;
        let memory = self.rss_bytes.map(|bytes| format!(", {} MiB", mib(bytes as f64))).unwrap_or_default();
        eprintln!(
            "{job} ({}, {client}): {:?} in {seconds:.2} s, {requests} requests, {round_trips} round trips, \
             {:.2} MB from the primary, {:.2} MB from the standby{memory}",
            network.name(),
            self.outcome,
            primary_bytes / 1e6,
            standby_bytes / 1e6,
        );
    }
}

impl Cost {
    /// The cost since an earlier reading of the counters.
    pub fn since(self, earlier: Cost) -> Cost {
        Cost {
            seconds: self.seconds - earlier.seconds,
            requests: self.requests - earlier.requests,
            round_trips: self.round_trips - earlier.round_trips,
            primary_bytes: self.primary_bytes - earlier.primary_bytes,
            standby_bytes: self.standby_bytes - earlier.standby_bytes,
        }
    }
}

/// The table of all figures, with a row for each job and link.
pub fn table(rows: &[Row]) -> String {
    format!("{HEADER}{}", String::from_iter(rows.iter().map(Row::line)))
}

/// The table for a page, with a row for each job.
pub fn summary(rows: &[Row]) -> String {
    let jobs = rows.chunk_by(|first, second| first.job == second.job);
    let lines = jobs.filter(|job| job.iter().any(Row::is_notable)).map(summary_line);
    format!("{SUMMARY_HEADER}{}", String::from_iter(lines))
}

/// Combines the rows of one job.
fn summary_line(rows: &[Row]) -> String {
    let cell = |network: Network, text: fn(&Row) -> String| {
        rows.iter().find(|row| row.network == network).map(text).unwrap_or_default()
    };
    let memory = rows.iter().filter_map(|row| row.large.rss_bytes).max();
    let cells = [
        rows[0].job.clone(),
        cell(Network::Loopback, Row::seconds_beside_raw),
        cell(Network::Slow, Row::seconds_beside_raw),
        memory.map(|bytes| mib(bytes as f64)).unwrap_or_default(),
        cell(Network::Loopback, Row::problems),
        cell(Network::Slow, Row::problems),
    ];
    format!("| {} |\n", cells.join(" | "))
}

impl Row {
    fn line(&self) -> String {
        let cell = |text: fn(Cost) -> String| [self.usual.cost, self.large.cost, self.raw].map(text).join(" / ");
        let memory = [self.usual, self.large].into_iter().filter_map(|run| Some(mib(run.rss_bytes? as f64)));
        let round_trips = match self.network {
            Network::Loopback => String::new(),
            Network::Slow => cell(|cost| thousands(cost.round_trips)),
        };
        let cells = [
            self.job.clone(),
            self.network.name().to_owned(),
            cell(|cost| format!("{:.2}", cost.seconds)),
            cell(|cost| thousands(cost.requests)),
            round_trips,
            cell(|cost| format!("{:.2}", cost.primary_bytes / 1e6)),
            cell(|cost| format!("{:.2}", cost.standby_bytes / 1e6)),
            Vec::from_iter(memory).join(" / "),
            self.problems(),
        ];
        format!("| {} |\n", cells.join(" | "))
    }

    fn is_notable(&self) -> bool {
        self.large.cost.seconds >= TOLERANCE.seconds || !self.problems().is_empty()
    }

    fn seconds_beside_raw(&self) -> String {
        format!("{:.2} / {:.2}", self.large.cost.seconds, self.raw.seconds)
    }

    /// Names the job's failures, or else its missed targets.
    fn problems(&self) -> String {
        let failures = self.failures();
        let problems = if failures.is_empty() { self.missed_targets() } else { failures };
        problems.join("; ")
    }

    fn failures(&self) -> Vec<String> {
        let failure = |(shape, run): (&str, Measurement)| match run.outcome {
            Outcome::Completed => None,
            Outcome::Failed => Some(format!("**failed** on the {shape} shape")),
            Outcome::TimedOut => Some(format!("**timed out** on the {shape} shape")),
        };
        [("usual", self.usual), ("large", self.large)].into_iter().filter_map(failure).collect()
    }

    fn missed_targets(&self) -> Vec<String> {
        let usual = self.usual.cost;
        let growth_max = if self.growth == Growth::Constant { CONSTANT_GROWTH_MAX } else { LINEAR_GROWTH_MAX };
        let with_pages = Cost { round_trips: usual.round_trips + self.raw.round_trips, ..usual };
        let missed = [
            self.excess("time to usual", |cost| cost.seconds, usual, growth_max),
            self.excess("time to raw", |cost| cost.seconds, self.raw, TIME_TO_RAW_MAX)
                .filter(|_| self.growth == Growth::NearRaw),
            self.excess("requests to usual", |cost| cost.requests, usual, growth_max),
            self.excess("round trips", |cost| cost.round_trips, with_pages, 1.0),
            self.excess("bytes to raw", |cost| cost.primary_bytes, self.raw, PRIMARY_BYTES_TO_RAW_MAX),
            self.large.rss_bytes.filter(|&bytes| bytes > MEMORY_BYTES_MAX).map(|_| "memory".to_owned()),
        ];
        missed.into_iter().flatten().collect()
    }

    /// Describes a figure of the large shape, if its ratio to `base` misses the target.
    fn excess(&self, what: &str, figure: fn(Cost) -> f64, base: Cost, ratio_max: f64) -> Option<String> {
        let value = figure(self.large.cost);
        let ratio = value / figure(base);
        let text = if ratio.is_finite() { format!("{what} {ratio:.1} > {ratio_max}") } else { what.to_owned() };
        (value > figure(base) * ratio_max + figure(TOLERANCE)).then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_names_its_missed_targets_unless_the_job_failed() {
        let run = |seconds, primary_bytes| Measurement {
            outcome: Outcome::Completed,
            cost: Cost { seconds, primary_bytes, ..Cost::default() },
            rss_bytes: Some(MEMORY_BYTES_MAX),
        };
        let mut row = Row {
            job: "A".to_owned(),
            network: Network::Slow,
            growth: Growth::Linear,
            usual: run(1.0, 1e6),
            large: run(10.0, 10e6),
            raw: run(5.0, 9e6).cost,
        };
        assert!(row.missed_targets().is_empty());
        row.growth = Growth::NearRaw;
        row.raw.primary_bytes = 1e6;
        assert_eq!(row.missed_targets(), ["time to raw 2.0 > 1.5", "bytes to raw 10.0 > 1.2"]);
        row.large.outcome = Outcome::TimedOut;
        assert!(row.line().ends_with("| **timed out** on the large shape |\n"));
        assert!(summary(&[row]).ends_with("| A |  | 10.00 / 5.00 | 128.0 |  | **timed out** on the large shape |\n"));
    }
}
