//! The facts that several checks share, or that a switch needs after its preflight.

use std::time::Duration;

use common_text::UnixMs;
use etcd_sync_core::link::side::{Direction, Side, Sides};
use etcd_sync_core::link::site_names::SiteNames;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_model::findings::comparison::Compared;
use etcd_sync_model::findings::filtered::FilteredFact;
use etcd_sync_model::findings::{Check, Finding, Level, Purpose, Warning, WarningId};
use etcd_sync_model::situation::{Defect, Situation};
use etcd_sync_pair::preflight::reads::FactError;

use crate::checks::flags::Limits;
use crate::checks::revisions::Revisions;
use crate::checks::sources::etcds::{PrimaryFact, StandbyFact};

#[derive(Clone, Debug)]
pub struct Facts {
    pub purpose: Purpose,
    pub limits: Limits,
    /// The time at which the last read finished.
    pub now_ms: UnixMs,
    pub link: String,
    /// The direction of the link, relative to the flags.
    pub direction: Direction,
    /// The overall state of the pair, which selects the remedy of some findings.
    pub situation: Situation,
    pub compared: Compared,
    pub standby: Result<StandbyFact, FactError>,
    pub primary: Result<PrimaryFact, FactError>,
    /// `None` if the lag could not be measured.
    pub lag: Option<LagFact>,
    pub filtered: Result<FilteredFact, FactError>,
    /// Whether each etcd holds Kubernetes data. True if that is unknown.
    pub kubernetes: Sides<bool>,
    /// The scope has plain prefixes, and the standby holds no Kubernetes data.
    pub is_plain: bool,
    /// Whether an API server renews its lease in the standby's etcd. True if the pair needs none.
    pub has_api_server: Result<bool, FactError>,
    pub sites: SiteNames,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LagFact {
    /// The lag at the start of the measurement.
    pub revisions: u64,
    /// The time taken to apply those revisions. `None` if the wait ended first.
    pub caught_up_in: Option<Duration>,
    pub waited: Duration,
}

impl Facts {
    /// A failure that is only a warning before a failover, because it depends on the primary.
    pub(super) fn fail_unless_failover(
        &self,
        check: Check,
        warning: Warning,
        evidence: impl Into<String>,
        fix: impl Into<String>,
    ) -> Finding {
        let level = if self.purpose == Purpose::Failover { Level::Warn } else { Level::Fail };
        Finding::warn(check, warning, evidence, fix).with_level(level)
    }

    /// A finding that follows from the primary being down. A failover expects that, and does not show it.
    pub(super) fn expected_in_failover(
        &self,
        check: Check,
        warning: Warning,
        level: Level,
        evidence: impl Into<String>,
        fix: impl Into<String>,
    ) -> Finding {
        let finding = Finding::warn(check, warning, evidence, fix);
        if self.purpose == Purpose::Failover {
            Finding { is_expected_in_failover: true, ..finding }
        } else {
            finding.with_level(level)
        }
    }

    /// The name of a cluster, or else its role.
    pub fn site(&self, side: Side) -> String {
        self.sites.get(side).clone().unwrap_or_else(|| format!("the {side}"))
    }

    /// The warning about a defect that keeps the pair from being protected.
    pub(super) fn defect(&self, check: Check, id: WarningId, defect: Defect) -> Finding {
        let [primary, standby] = Side::BOTH.map(|side| self.site(side));
        Finding::warn(check, id.about(&[]), defect.evidence(&standby), defect.remedy(&primary, &standby))
    }

    pub(super) fn standby_unreadable(&self, check: Check) -> Vec<Finding> {
        let reason_text = self.standby.as_ref().err().map(FactError::to_string).unwrap_or_default();
        let fix = format!(
            "check {} and the standby's certificates. No switch is possible without the standby's etcd",
            self.endpoints_flag(Side::Standby)
        );
        vec![Finding::fail(check, format!("the standby's etcd cannot be read ({reason_text})"), fix)]
    }

    pub(super) fn primary_down_remedy(&self) -> String {
        self.remedy(format!("check {} and the primary's certificates", self.endpoints_flag(Side::Primary)))
    }

    /// The flag that has the endpoints of the cluster with this role.
    pub(super) fn endpoints_flag(&self, role: Side) -> String {
        self.direction.flag(role, "endpoints")
    }

    /// Returns the remedy for the pair's situation, if the situation has one. Otherwise, returns `specific`. Before a
    /// failover it always returns `specific`, because a failover does not need replication to be fixed first.
    pub(super) fn remedy(&self, specific: impl Into<String>) -> String {
        self.situation.remedy().filter(|_| self.purpose != Purpose::Failover).unwrap_or_else(|| specific.into())
    }

    /// The synchronizer's last contact with the primary.
    pub fn contact_ms(&self) -> Option<UnixMs> {
        Some(self.standby.as_ref().ok()?.primary_contact.as_ref()?.at_ms)
    }

    /// The revisions of both clusters, if they have clients that hold watches. If the primary is down, the checkpoint
    /// supplies its revision.
    pub fn revisions(&self) -> Option<Revisions> {
        let known = || Some(self.checkpoint()?.revision);
        let primary = self.primary.as_ref().ok().map(|primary| primary.revision).or_else(known)?;
        let standby = self.standby.as_ref().ok()?.revision;
        (self.kubernetes.standby || self.is_plain).then_some(Revisions { primary, standby })
    }

    /// Whether clients that hold watches must be restarted after the switch.
    pub fn stale_clients(&self) -> bool {
        self.revisions().is_some_and(|revisions| !revisions.watches_can_resume())
    }

    pub fn checkpoint(&self) -> Option<&Checkpoint> {
        self.standby.as_ref().ok()?.checkpoint.as_ref().ok()?.as_ref()
    }
}
