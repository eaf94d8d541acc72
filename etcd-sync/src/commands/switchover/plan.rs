//! Decides whether a switchover may start.

use etcd_sync_model::findings::{Check, Finding};

use crate::output::Stop;
use crate::switch::plan::{SwitchRefusal, decide};
use crate::switch::running_writers::WritersRefusal;
use crate::switch::space::SpaceEstimate;

/// The state on which a switchover decides. The fields after `stopped_links` are read only if the checks pass.
#[derive(Default)]
pub struct SwitchoverFacts {
    pub findings: Vec<Finding>,
    /// The preflight's JSON document.
    pub preflight: serde_json::Value,
    /// `--accept-mismatched` is the number of values that differ.
    pub accepts_values: bool,
    /// The other links from this primary that are not streaming.
    pub stopped_links: Vec<String>,
    /// The addresses of the primary's members, if only kube-vip's address answers.
    pub members_behind_kube_vip: Option<Vec<String>>,
    pub lasting_writers: Option<WritersRefusal>,
    /// The description of the pods that the old primary's guards end.
    pub ending_pods: String,
    pub space: Option<SpaceEstimate>,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the pair {0} is not streaming, so the promotion would lose its last writes. Let its synchronizer catch up, or remove \
     it with `etcd-sync unlink {0}`. To accept the loss, pass --accept filtered"
)]
struct LinkNotStreaming(String);

impl SwitchoverFacts {
    /// Refuses a run that would lose data or fail halfway, unless `accepted` names the check. It never asks, because a
    /// planned switch can wait for a remedy.
    pub fn check(&self, accepted: &[String], text: &mut Vec<String>) -> Result<(), Stop> {
        let mut findings = self.findings.clone();
        findings.retain(|finding| finding.check != Check::Values || !self.accepts_values);
        decide::check_switchover_findings(&findings, accepted).or_else(Stop::refuse)?;
        if let Some(link) = self.stopped_links.first().filter(|_| !Check::Filtered.is_in(accepted)) {
            return Stop::refuse(LinkNotStreaming(link.clone()));
        }
        if let Some(members) = self.members_behind_kube_vip.clone().filter(|_| !Check::ClientPort.is_in(accepted)) {
            return Stop::refuse(SwitchRefusal::OnlyThroughKubeVip { members });
        }
        self.lasting_writers.as_ref().map_or(Ok(()), |writers| writers.stop(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_starts_only_if_every_risk_has_its_own_flag() {
        const CHECKS: [Check; 3] = [Check::Lag, Check::Filtered, Check::ClientPort];
        for (risks, flags) in (0..32).flat_map(|risks| (0..16).map(move |flags| (risks, flags))) {
            let has = |bits: u8, bit: usize| bits & (1 << bit) != 0;
            let failed = [(0, Check::Lag), (3, Check::Values), (4, Check::Comparison)].into_iter();
            let failed = failed.filter(|(bit, _)| has(risks, *bit));
            let facts = SwitchoverFacts {
                findings: failed.map(|(_, check)| Finding::fail(check, "seen", "fix it")).collect(),
                stopped_links: Vec::from_iter(has(risks, 1).then(|| "second".to_owned())),
                members_behind_kube_vip: has(risks, 2).then(Vec::new),
                accepts_values: has(flags, 3),
                ..SwitchoverFacts::default()
            };
            // `--accept` does not cover missed keys or different values.
            let mut accepted = vec![Check::Comparison, Check::Values];
            accepted.extend((0..3).filter(|bit| has(flags, *bit)).map(|bit| CHECKS[bit]));
            let accepted = Vec::from_iter(accepted.into_iter().map(|check| check.name().to_owned()));
            let starts = facts.check(&accepted, &mut Vec::new()).is_ok();
            assert_eq!(starts, risks & !flags == 0, "risks {risks:05b}, flags {flags:04b}");
        }
    }
}
