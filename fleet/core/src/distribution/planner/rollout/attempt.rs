//! The change of one cluster, from its start until it has passed or failed.

use serde::{Deserialize, Serialize};

use super::Step;
use super::member::{Health, Member};
use crate::distribution::names::hash;

/// The time that a deployer may need for one observation.
const MIN_REFRESH_TIMEOUT_MS: i64 = 60_000;

/// One started cluster. Times are in Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Attempt {
    /// The version that the cluster may receive.
    revision: String,
    /// The version that it had before.
    previous: String,
    /// The start of the timeout.
    pub started_ms: i64,
    healthy_since_ms: Option<i64>,
    /// The monitor's time when the new objects were ready. Only a later comparison says anything about them.
    link_baseline_ms: Option<u64>,
    /// Whether the cluster has been healthy for the waiting time. It must still be healthy whenever another one starts.
    pub has_passed: bool,
    pub failure: Option<Failure>,
    /// The hash of the versions that the other clusters were to receive at the failure.
    other_versions: String,
}

/// The cause of a stop.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub enum Failure {
    Failed,
    TimedOut,
}

impl Attempt {
    /// Starts the member's wanted version.
    pub fn new(member: &Member, step: &Step) -> Attempt {
        let revision = member.versions.wanted.clone().unwrap_or_default();
        let previous = member.versions.installed.clone();
        Attempt { revision, previous, started_ms: step.now_ms, ..Attempt::default() }
    }

    /// Starts the same version again, without the failure.
    pub fn retried(&self, step: &Step) -> Attempt {
        Attempt {
            revision: self.revision.clone(),
            previous: self.previous.clone(),
            started_ms: step.now_ms,
            ..Attempt::default()
        }
    }

    /// Replaces the version with the member's wanted one.
    pub fn supersede(&mut self, member: &Member, step: &Step) {
        let mut next = Attempt { previous: self.previous.clone(), ..Attempt::new(member, step) };
        if self.is_reverted_alone(member, step) {
            next.failure = self.failure;
            next.other_versions = self.other_versions.clone();
        }
        *self = next;
    }

    /// Updates the attempt from the cluster's health. Returns `None` if a newer change makes it obsolete.
    pub fn observe(mut self, member: &Member, step: &Step) -> Option<Attempt> {
        if self.is_superseded(member) && !member.versions.is_outdated {
            self.supersede(member, step);
        }
        if !self.has_passed {
            self.link_baseline_ms =
                member.link_baseline_ms(self.link_baseline_ms).filter(|_| !self.is_unwritten(member));
        }
        let health = self.health(member);
        let awaits_revert = self.failure.is_some() && self.is_reverted(member);
        if self.is_superseded(member) && !awaits_revert && (self.has_passed || health == Health::Healthy) {
            return None;
        }
        // The previous leader's clock may have been ahead.
        self.started_ms = self.started_ms.min(step.now_ms);
        if health == Health::Healthy {
            self.healthy_since_ms = Some(self.healthy_since_ms.map_or(step.now_ms, |since| since.min(step.now_ms)));
            self.has_passed |= self.awaited_refresh(member, step).is_some_and(|refresh| member.is_refreshed(&refresh));
            if self.has_passed {
                return Some(self);
            }
        } else {
            if self.is_done() && self.failure.is_none() {
                self.started_ms = step.now_ms;
            }
            self.healthy_since_ms = None;
        }
        let failure = match health {
            Health::Failed(_) => Some(Failure::Failed),
            _ => (self.deadline_ms(member, step) <= step.now_ms).then_some(Failure::TimedOut),
        };
        if self.failure.is_none() && failure.is_some() {
            self.failure = failure;
            self.other_versions = step.other_versions(member);
        }
        Some(self)
    }

    pub fn health(&self, member: &Member) -> Health {
        if self.is_unwritten(member) {
            return Health::Pending("deploying".to_owned());
        }
        match (member.health(self.link_baseline_ms.filter(|_| !self.has_passed)), &member.untested) {
            (Health::Healthy, Some(object)) if !self.has_passed => Health::Failed(format!(
                "no cluster of its stage runs {object}; add a cluster that is no standby and has replicas"
            )),
            (health, _) => health,
        }
    }

    /// The end of the waiting time while that runs, and otherwise of the timeout. The observation after the waiting time
    /// has a timeout of its own.
    pub fn deadline_ms(&self, member: &Member, step: &Step) -> i64 {
        let timeout_ms = i64::from(step.strategy.timeout_seconds) * 1000;
        match self.wait_end_ms(member, step) {
            Some(end_ms) if end_ms > step.now_ms => end_ms,
            Some(end_ms) => end_ms + timeout_ms.max(MIN_REFRESH_TIMEOUT_MS),
            None => self.started_ms.max(step.watched_since_ms) + timeout_ms,
        }
    }

    /// The request that the observations must answer, once the waiting time has ended. An unchanged status can also mean
    /// that nobody has looked.
    pub fn awaited_refresh(&self, member: &Member, step: &Step) -> Option<String> {
        let end_ms = self.wait_end_ms(member, step).filter(|&end_ms| end_ms <= step.now_ms && !self.has_passed)?;
        Some(hash(format!("{} {end_ms}", self.revision)))
    }

    fn wait_end_ms(&self, member: &Member, step: &Step) -> Option<i64> {
        Some(self.healthy_since_ms?.max(step.watched_since_ms) + i64::from(step.wait_seconds(member.stage)) * 1000)
    }

    /// Whether the cluster should have another version by now.
    pub fn is_superseded(&self, member: &Member) -> bool {
        member.versions.wanted.as_ref().is_some_and(|wanted| *wanted != self.revision)
    }

    /// Whether the cluster should return to the version that it had.
    pub fn is_reverted(&self, member: &Member) -> bool {
        member.versions.wanted.as_ref() == Some(&self.previous)
    }

    /// Whether the cluster has passed, and is still healthy.
    pub fn is_done(&self) -> bool {
        self.has_passed && self.healthy_since_ms.is_some()
    }

    /// Whether only this failed cluster was set back, as by a Localization. The others would still receive what made it fail.
    fn is_reverted_alone(&self, member: &Member, step: &Step) -> bool {
        self.failure.is_some() && self.is_reverted(member) && self.other_versions == step.other_versions(member)
    }

    /// Whether the cluster still has the version from before this attempt.
    fn is_unwritten(&self, member: &Member) -> bool {
        member.versions.is_outdated && !self.is_superseded(member)
    }
}
