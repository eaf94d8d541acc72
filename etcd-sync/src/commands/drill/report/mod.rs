//! The results and the report of `etcd-sync drill`.

mod kinds;
#[cfg(test)]
mod tests;
mod text;

use common_text::UnixMs;
use etcd_sync_core::named_enum;
use etcd_sync_model::findings::{Finding, Level};
use serde::Serialize;

pub use kinds::{KindCount, KindFinding, is_resource, trials_of_kinds};

/// The result of a drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Drill {
    pub link: String,
    /// User and host.
    pub by: String,
    pub at_ms: UnixMs,
    pub parts: Vec<Part>,
    /// The steps that a switchover would run.
    pub plan: Vec<String>,
    /// The steps that a failover would run.
    pub failover_plan: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Part {
    pub name: PartName,
    pub took_ms: u64,
    /// Empty if the part was skipped.
    pub trials: Vec<Trial>,
    /// The reason, if the part was skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipped: Option<String>,
    /// A switch of this pair has such a part. Otherwise it is skipped, and does not count.
    pub applies: bool,
}

named_enum! {
    /// The parts of a drill, in their order.
    PartName::name {
        Preflight = "preflight",
        /// Lists every synchronized kind through the standby's API server.
        Kinds = "kinds",
        /// Starts trial pods for the workloads.
        Pods = "pods",
        /// Switches a test name in the same way as the domain.
        DnsSwitch = "dns-switch",
        /// Verifies the test name at all name servers and resolvers.
        DnsVerify = "dns-verify",
        /// Resolves the test name from inside the standby.
        DnsInside = "dns-inside",
        /// Deletes the test name.
        DnsRemove = "dns-remove",
        /// Finds the pods that a switch would restart.
        Restart = "restart",
        /// Reads the inputs of a failover.
        Failover = "failover",
    }
}

/// One test within a part of a drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Trial {
    pub name: String,
    pub level: Level,
    /// The observation, and the remedy if there is one.
    #[serde(rename = "what")]
    pub details: String,
}

impl Part {
    pub fn skipped(name: PartName, why: impl Into<String>) -> Part {
        Part { name, took_ms: 0, trials: Vec::new(), skipped: Some(why.into()), applies: true }
    }

    pub fn not_applicable(name: PartName, why: impl Into<String>) -> Part {
        Part { applies: false, ..Part::skipped(name, why) }
    }
}

impl From<&Finding> for Trial {
    fn from(finding: &Finding) -> Trial {
        Trial { name: finding.check.name().into(), level: finding.level, details: finding.text() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DrillResult {
    /// Everything was tried, and nothing failed.
    Ready,
    /// Nothing failed, but parts were skipped: their result is not known.
    ReadyInPart,
    NotReady,
}

impl Drill {
    /// Whether no trial failed. Unlike [`Drill::verdict`], this ignores skipped parts.
    pub fn ready(&self) -> bool {
        self.trials().all(|trial| trial.level != Level::Fail)
    }

    /// Whether a switch may be expected to work.
    pub fn verdict(&self) -> DrillResult {
        match (self.ready(), self.not_rehearsed()) {
            (false, _) => DrillResult::NotReady,
            (true, 0) => DrillResult::Ready,
            (true, _) => DrillResult::ReadyInPart,
        }
    }

    /// How many parts apply, but were skipped.
    pub fn not_rehearsed(&self) -> usize {
        self.applicable_parts().filter(|part| part.skipped.is_some()).count()
    }

    /// The percentage of passed trials, rounded down. A warning counts as half, and a skipped part that applies as zero.
    pub fn score(&self) -> u64 {
        let points = |level| match level {
            Level::Pass => 2,
            Level::Warn => 1,
            Level::Fail => 0,
        };
        let (won, most) = self.trials().fold((0, 0), |(won, most), trial| (won + points(trial.level), most + 2));
        let rehearsed = self.parts.iter().filter(|part| part.skipped.is_none()).count() as u64;
        (won * 100_u64 * rehearsed).checked_div(most * self.applicable_parts().count() as u64).unwrap_or(0)
    }

    pub fn took_ms(&self) -> u64 {
        self.parts.iter().map(|part| part.took_ms).sum()
    }

    fn applicable_parts(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| part.applies)
    }

    fn trials(&self) -> impl Iterator<Item = &Trial> {
        self.parts.iter().flat_map(|part| &part.trials)
    }
}
