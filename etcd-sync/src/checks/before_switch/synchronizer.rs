//! Checks that a synchronizer is the leader and is streaming.

use common_text::count;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Condition, Phase};
use etcd_sync_model::findings::{Checked, Level, Report, WarningId};
use etcd_sync_model::snapshot::Candidate;

use super::SwitchObservation;
use crate::checks::sources::etcds::StandbyFact;

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let StandbyFact { record, receiving_links, saved, .. } = seen.standby_or_fail(report)?;
    match record.checkpoint.get().map(|checkpoint| checkpoint.map(|checkpoint| checkpoint.phase)) {
        Err(why) => report.fail(why.to_string(), "run `etcd-sync status`"),
        Ok(None) => {
            let flag = seen.endpoints_flag(Side::Standby);
            let fix = format!("check --link and {flag}, or install the synchronizer and wait for its first sync");
            report.fail(format!("the pair {} has never synchronized anything", seen.link), fix);
        }
        Ok(Some(Phase::Streaming)) => {}
        Ok(Some(phase)) => {
            let phase = phase.name();
            report.fail(
                format!(
                    "{phase} is in progress, so the standby is not consistent with any single revision of the primary"
                ),
                "wait until `etcd-sync status` says streaming",
            );
        }
    }
    // Replication is impossible while the primary is down, so neither a pause nor a missing leader stops a failover.
    if let Some(Condition { paused, .. }) = &record.condition {
        let warning = WarningId::ReplicationPaused.about(&[paused]);
        let evidence = format!("replication is paused: {paused}");
        report.fail_unless_failover(warning, evidence, seen.remedy("see `etcd-sync status`"));
    }
    if let [Candidate { holder, epoch, .. }, followers @ ..] = &record.candidates[..] {
        let others = match followers {
            [] => "no other replica is ready to take over".to_owned(),
            [only] => format!("{} is ready to take over", only.holder),
            _ => format!("{} replicas are ready to take over", followers.len()),
        };
        report.otherwise_pass(format!("{holder} is the leader (epoch {epoch}) and is streaming; {others}"));
    } else {
        let fix = "start it. To find its pods: kubectl get pods --all-namespaces --selector app=etcd-sync";
        report.expected_in_failover(Level::Fail, WarningId::NoLeader.about(&[]), "no synchronizer is running", fix);
    }
    if *saved > 0 {
        let values = count(*saved, "value");
        let evidence = format!("the standby has saved {values} that it deleted or overwrote");
        let fix = "review them with `etcd-sync restore --saved --dry-run`, then restore them or pass --discard";
        report.warn(WarningId::SavedValues.about(&[&values]), evidence, fix);
    }
    if !receiving_links.is_empty() {
        let links = receiving_links.join(", ");
        let evidence = format!("a promotion would also end these pairs, whose primaries are still serving: {links}");
        report.fail(evidence, "to end them too, stop their primaries, then pass --accept synchronizer");
    }
    Ok(())
}
