//! Whether the standby has all keys: the one finding that must stop everything.

use common_text::{count, first};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::too_large;

use super::{Compared, Comparison, Facts, For, Last};
use crate::preflight::{Check, Finding, Level};
use crate::verdict::when;

/// Keys named in one finding; the report has all of them.
const NAMED_MAX: usize = 5;

/// Where Machine objects lie, whatever the prefix.
pub(crate) const MACHINES: &str = "/platform.tkestack.io/machines/";

impl Compared {
    /// The revisions of the primary and the standby at which all keys and values were equal, if they were just now.
    pub fn equal_at(&self) -> Option<(Revision, Revision)> {
        match self {
            Compared::Now(Comparison {
                mismatched: 0,
                unproved: 0,
                missed: 0,
                moments: 1,
                revision,
                standby_revision,
                ..
            }) => Some((*revision, *standby_revision)),
            Compared::Now(_) | Compared::Not { .. } => None,
        }
    }
}

pub fn judge(facts: &Facts) -> Vec<Finding> {
    match &facts.compared {
        Compared::Now(comparison) => found(comparison, "", facts),
        Compared::Not { why, last: Last::Known(comparison) } => {
            let ended =
                comparison.ended_ms.map_or_else(String::new, |ended| format!(", {}", when(ended, facts.contact_ms())));
            let prefix = format!("by the monitor's last comparison{ended}: ");
            let found = found(comparison, &prefix, facts);
            // Before a failover it is all that can be known.
            let counts = |finding: &Finding| finding.level == Level::Fail || facts.purpose == For::Failover;
            let mut findings: Vec<Finding> = found.into_iter().filter(counts).collect();
            findings.push(facts.silent(
                Check::Comparison,
                Level::Fail,
                format!("nothing can be compared now ({why}); {prefix}{}", sum(comparison)),
                "what the primary took after that moment is not known; see the lag",
            ));
            findings
        }
        Compared::Not { why, last } => {
            let monitor = match last {
                Last::Unknown(why) => format!("; the monitor does not know it either ({why})"),
                _ => String::new(),
            };
            // That the primary is gone needs no reason in a failover.
            let is_gone = facts.purpose == For::Failover && facts.primary.is_err();
            let why = if is_gone { String::new() } else { format!(" ({why})") };
            let fix = match last {
                Last::NotAsked if is_gone => "--monitor URL gives the keys missed at the last comparison",
                Last::NotAsked => {
                    "fix that; if the primary is gone, --monitor URL gives the keys missed at the last comparison"
                }
                _ => "fix that, and run this again",
            };
            let evidence = format!("it is not known whether keys are missed{why}{monitor}");
            vec![facts.untold(Check::Comparison, Level::Fail, evidence, fix)]
        }
    }
}

fn found(comparison: &Comparison, prefix: &str, facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    if comparison.missed > 0 {
        let keys = first(&comparison.missed_keys, comparison.missed, NAMED_MAX);
        let are = if comparison.missed == 1 { "is" } else { "are" };
        let evidence =
            format!("{prefix}{} of the primary {are} missed on the standby: {keys}", count(comparison.missed, "key"));
        findings.push(Finding::fail(Check::Comparison, evidence, missed_fix(comparison, facts)));
    }
    if comparison.unproved > 0 {
        let evidence = format!("{prefix}{} were not examined", count(comparison.unproved, "difference"));
        findings.push(Finding::fail(Check::Comparison, evidence, "see `etcd-sync check`, and give it more --timeout"));
    }
    if let Compared::Now(Comparison { mismatched: 0, .. }) = &facts.compared {
        findings.push(Finding::pass(Check::Values, "all are as on the primary, but for statuses"));
    }
    if comparison.mismatched > 0 {
        let keys = first(&comparison.mismatched_keys, comparison.mismatched, NAMED_MAX);
        let evidence = format!("{prefix}different on the standby: {} ({keys})", count(comparison.mismatched, "value"));
        findings.push(Finding::fail(
            Check::Values,
            evidence,
            format!(
                "see `etcd-sync check --deep`: they would be the truth after the switch; if they may, give --accept-mismatched {}",
                comparison.mismatched
            ),
        ));
    }
    if comparison.surplus > 0 {
        let keys = first(&comparison.surplus_keys, comparison.surplus, NAMED_MAX);
        let evidence = format!("{prefix}only the standby has {}: {keys}", count(comparison.surplus, "key"));
        let fix = "they will be live after the switch: keep what is meant to be there, remove the rest with `etcd-sync prune`";
        findings.push(Finding::warn(Check::Comparison, evidence, fix));
    }
    if comparison.missed + comparison.unproved == 0 {
        findings.insert(0, Finding::pass(Check::Comparison, format!("{prefix}{}", sum(comparison))));
    }
    findings
}

fn sum(comparison: &Comparison) -> String {
    let Comparison { keys, revision, missed, .. } = comparison;
    match missed {
        0 => format!("nothing is missed, {} compared at the primary's revision {revision}", count(*keys, "key")),
        _ => format!("{} missed at the primary's revision {revision}", count(*missed, "key")),
    }
}

fn missed_fix(comparison: &Comparison, facts: &Facts) -> String {
    let mut fix = String::from("do not switch: the garbage collector would delete whatever the missed objects own. ");
    if comparison.missed_keys.iter().any(|key| key.contains(MACHINES)) {
        fix.push_str("MACHINES ARE AMONG THEM: their virtual machines would be destroyed. ");
    }
    if let Some((key, bytes)) = &comparison.too_large {
        fix.push_str(&format!(
            "{key} is {}: its value has {bytes} bytes; {}. ",
            too_large::REASON,
            too_large::remedy(*bytes)
        ));
        if comparison.missed == 1 {
            return fix.trim_end_matches(". ").to_owned();
        }
        fix.push_str("The others: ");
    }
    fix.push_str(match (&facts.compared, comparison.synchronizer) {
        (Compared::Not { .. }, _) => "See whether the primary can be brought back",
        (_, true) => {
            "The synchronizer puts them back within seconds; if they stay, restart it (kubectl delete pod \
             --all-namespaces --selector app=etcd-sync; under systemd: systemctl restart etcd-sync)"
        }
        (_, false) => "No synchronizer is running: start it, and it puts them back",
    });
    fix
}
