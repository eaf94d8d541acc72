//! The result of the preflight before a switch, and its JSON form.

use std::time::Duration;

use common_text::UnixMs;
use etcd_sync_core::link::site_names::SiteNames;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_model::compare::check::CheckReport;
use etcd_sync_model::findings::comparison::Compared;
use etcd_sync_model::findings::filtered::FilteredFact;
use etcd_sync_model::findings::{Finding, worst};
use etcd_sync_model::journal::{Run, VolumePods};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::cluster::space::SpaceEstimate;
use etcd_sync_pair::compare::exact::Baseline;
use etcd_sync_pair::compare::follow::FollowError;
use serde_json::{Value, json};

use super::SwitchObservation;
use super::lag::LagFact;
use crate::checks::outage::Outage;
use crate::checks::sources::comparison::ComparisonOutcome;
use crate::checks::sources::etcds::{PrimaryFact, StandbyFact};

pub struct Readiness {
    /// Sorted by [`Check`].
    pub findings: Vec<Finding>,
    /// The whole comparison, when one could be made.
    pub report: Option<CheckReport>,
    /// The baseline for updating the comparison incrementally.
    pub base: Result<Baseline, FollowError>,
    pub facts: SwitchFacts,
    /// Set if `etcd-sync preflight` finds the primary down, and the standby may be promoted.
    pub outage: Option<Outage>,
    /// The primary's pods that use waiting volumes.
    volume_pods: VolumePods,
}

/// The part of the observation that a switch needs after its preflight.
pub struct SwitchFacts {
    /// The time at which the last read finished.
    pub now_ms: UnixMs,
    pub link: String,
    pub sites: SiteNames,
    pub compared: Compared,
    pub standby: Result<StandbyFact, ReadError>,
    pub primary: Result<PrimaryFact, ReadError>,
    /// `None` if the lag could not be measured.
    pub lag: Option<LagFact>,
    pub filtered: Result<FilteredFact, ReadError>,
    /// The scope has plain prefixes, and the standby holds no Kubernetes data.
    pub is_plain: bool,
    /// The space that the promotion needs, unless it is negligible or not known.
    pub space: Option<SpaceEstimate>,
    has_watchers: bool,
}

impl SwitchFacts {
    /// The synchronizer's last contact with the primary.
    pub fn contact_ms(&self) -> Option<UnixMs> {
        self.standby.as_ref().ok()?.contact_ms()
    }

    /// Whether clients that hold watches must be restarted after the switch.
    pub fn stale_clients(&self) -> bool {
        let revisions = self.standby.as_ref().ok().and_then(|standby| standby.revisions(self.primary.as_ref().ok()));
        self.has_watchers && revisions.is_some_and(|revisions| !revisions.watches_can_resume())
    }

    pub fn checkpoint(&self) -> Option<&Checkpoint> {
        self.standby.as_ref().ok()?.checkpoint()
    }
}

impl Readiness {
    pub(super) fn new(seen: SwitchObservation, findings: Vec<Finding>) -> Readiness {
        let ComparisonOutcome { compared, report, base, .. } = seen.comparison;
        let facts = SwitchFacts {
            now_ms: seen.now_ms,
            link: seen.link,
            sites: seen.sites,
            compared,
            standby: seen.standby.into_result(),
            primary: seen.primary.into_result(),
            lag: seen.lag,
            filtered: seen.filtered.into_result(),
            is_plain: seen.is_plain,
            space: seen.promotion_space.into_result().ok().flatten(),
            has_watchers: seen.kubernetes.standby || seen.is_plain,
        };
        let volume_pods = seen.volumes.pods.primary.into_result().unwrap_or_else(|_| VolumePods::unknown());
        Readiness { findings, report, base, facts, outage: None, volume_pods }
    }

    /// Stores in a run the results that its final report needs.
    pub fn record_in(&self, run: &mut Run) {
        run.accepted.stale_clients = self.facts.stale_clients();
        run.volume_pods = self.volume_pods.clone().truncated();
        run.without_kubernetes = self.facts.is_plain;
    }

    pub fn json(&self) -> Value {
        let facts = &self.facts;
        let millis = |time: Duration| time.as_millis() as u64;
        let comparison = facts.compared.newest().map(|comparison| {
            json!({
                "now": matches!(facts.compared, Compared::Now(_)),
                "endedMs": comparison.ended_ms,
                "primaryRevision": comparison.revision,
                "keysCompared": comparison.keys,
                "missed": comparison.missed,
                "surplus": comparison.surplus,
                "unproved": comparison.unproved,
                "localMissedKeys": comparison.missed_keys,
                "localSurplusKeys": comparison.surplus_keys,
            })
        });
        let lag = facts.lag.map(|LagFact { revisions, caught_up_in, waited }| {
            json!({"revisions": revisions, "reachedMs": caught_up_in.map(millis), "waitedMs": millis(waited)})
        });
        json!({
            "verdict": worst(&self.findings),
            "link": facts.link,
            "atMs": facts.now_ms,
            "comparisonTookMs": self.report.as_ref().map(|report| report.at.took_ms),
            "findings": self.findings,
            "comparison": comparison,
            "lag": lag,
            "primaryRevision": facts.primary.as_ref().ok().map(|primary| primary.revision),
            "checkpointRevision": facts.checkpoint().map(|checkpoint| checkpoint.revision),
        })
    }
}
