//! Checks that a synchronizer is the leader and is streaming.

use common_text::count;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::Phase;
use etcd_sync_model::findings::{Check, Finding, Level, WarningId};

use super::facts::Facts;

pub fn decide(facts: &Facts) -> Vec<Finding> {
    let check = Check::Synchronizer;
    let Ok(standby) = &facts.standby else { return facts.standby_unreadable(check) };
    let mut findings = Vec::new();
    match &standby.checkpoint {
        Err(why) => findings.push(Finding::fail(check, why.to_string(), "run `etcd-sync status`")),
        Ok(None) => findings.push(Finding::fail(
            check,
            format!("the pair {} has never synchronized anything", facts.link),
            format!(
                "check --link and {}, or install the synchronizer and wait for its first sync",
                facts.endpoints_flag(Side::Standby)
            ),
        )),
        Ok(Some(checkpoint)) if checkpoint.phase != Phase::Streaming => findings.push(Finding::fail(
            check,
            format!(
                "{} is in progress, so the standby is not consistent with any single revision of the primary",
                checkpoint.phase.name()
            ),
            "wait until `etcd-sync status` says streaming",
        )),
        Ok(Some(_)) => {}
    }
    // Replication is impossible while the primary is down, so neither a pause nor a missing leader stops a failover.
    if let Some(paused) = &standby.paused {
        let evidence = format!("replication is paused: {paused}");
        let warning = WarningId::ReplicationPaused.about(&[&paused]);
        findings.push(facts.fail_unless_failover(check, warning, evidence, facts.remedy("see `etcd-sync status`")));
    }
    match &standby.leader {
        None => findings.push(facts.expected_in_failover(
            check,
            WarningId::NoLeader.about(&[]),
            Level::Fail,
            "no synchronizer is running",
            "start it. To find its pods: kubectl get pods --all-namespaces --selector app=etcd-sync",
        )),
        Some((holder, epoch)) if findings.is_empty() => {
            let others = match standby.followers.len() {
                0 => "no other replica is ready to take over".to_owned(),
                1 => format!("{} is ready to take over", standby.followers[0]),
                count => format!("{count} replicas are ready to take over"),
            };
            findings.push(Finding::pass(
                check,
                format!("{holder} is the leader (epoch {epoch}) and is streaming; {others}"),
            ));
        }
        Some(_) => {}
    }
    if standby.saved > 0 {
        let evidence = format!("the standby has saved {} that it deleted or overwrote", count(standby.saved, "value"));
        let warning = WarningId::SavedValues.about(&[&count(standby.saved, "value")]);
        let fix = "review them with `etcd-sync restore --saved --dry-run`, then restore them or pass --discard";
        findings.push(Finding::warn(check, warning, evidence, fix));
    }
    if !standby.receiving_links.is_empty() {
        let links = standby.receiving_links.join(", ");
        let evidence = format!("a promotion would also end these pairs, whose primaries are still serving: {links}");
        let fix = "to end them too, stop their primaries, then pass --accept synchronizer";
        findings.push(Finding::fail(check, evidence, fix));
    }
    findings
}
