//! Messages and remedies that several checks share.

use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Level, Purpose, Report, Unread, WarningId};
use etcd_sync_model::situation::Defect;
use etcd_sync_pair::preflight::sources::api_servers::address_flags;

use super::SwitchObservation;
use crate::checks::sources::etcds::StandbyFact;

pub const RETRY: &str = "fix the cause, then run the command again";

impl SwitchObservation {
    /// The name of a cluster, or else its role.
    pub(super) fn site(&self, side: Side) -> String {
        self.sites.get(side).clone().unwrap_or_else(|| format!("the {side}"))
    }

    /// Reports a defect that keeps the pair from being protected.
    pub(super) fn report_defect(&self, report: &mut Report, level: Level, id: WarningId, defect: Defect) {
        let [primary, standby] = Side::BOTH.map(|side| self.site(side));
        report.raise(level, id.about(&[]), defect.evidence(&standby), defect.remedy(&primary, &standby));
    }

    /// Returns the standby's state. Without it, the check fails even in a failover.
    pub(super) fn standby_or_fail(&self, report: &mut Report) -> Result<&StandbyFact, Unread> {
        report.require_or(&self.standby, |report, cause| {
            let flag = self.endpoints_flag(Side::Standby);
            let fix = format!(
                "check {flag} and the standby's certificates. No switch is possible without the standby's etcd"
            );
            report.fail(format!("the standby's etcd cannot be read ({cause})"), fix);
        })
    }

    pub(super) fn primary_down_remedy(&self) -> String {
        self.remedy(format!("check {} and the primary's certificates", self.endpoints_flag(Side::Primary)))
    }

    pub(super) fn address_remedy(&self, side: Side) -> String {
        format!("set {}, with the token and the CA certificate for that server", address_flags(self.direction, side))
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
}
