//! Switches and verifies a test name in the same way as the domain.

use std::time::{Duration, Instant};

use anyhow::Result;
use common_runtime::Shutdown;
use etcd_sync_dns::flags::DnsChange;
use etcd_sync_dns::plan::{Answer, Propagation, Records, list};
use etcd_sync_dns::{Dns, Switched};
use etcd_sync_model::findings::Level;
use etcd_sync_model::journal::StepStatus;
use etcd_sync_model::journal::redact::redacted_command;

use super::report::{Part, PartName, Trial};
use super::trial::{part, trial, without_api_server};
use crate::switch::Context;
use crate::switch::steps::await_lookup_in_pod;

const NOT_SWITCHED: &str = "the name could not be switched";

const PARTS: [PartName; 4] = [PartName::DnsSwitch, PartName::DnsVerify, PartName::DnsInside, PartName::DnsRemove];

/// Points the test name at the standby, verifies it and deletes it. The name is deleted even after a failure or a
/// signal.
///
/// # Errors
/// The signal handlers cannot be installed.
pub async fn dns(context: &Context<'_>, name: Option<&str>) -> Result<Vec<Part>> {
    let skipped = |reason: &str| Ok(PARTS.map(|part| Part::skipped(part, reason)).to_vec());
    let Ok(dns) = &context.dns else { return skipped("--domain is not set") };
    let Some(name) = name else { return skipped("--drill-name is not set") };
    if dns.is_manual() {
        return skipped("DNS is changed manually (neither --dns-server nor --dns-command is set)");
    }
    let scratch = dns.for_drill(name);
    let began = Instant::now();
    let before = match Box::pin(scratch.check_unused()).await {
        Ok(before) => before,
        Err(reason) => {
            let mut parts = PARTS.map(|part| Part::skipped(part, NOT_SWITCHED)).to_vec();
            parts[0] = part(PartName::DnsSwitch, began, vec![trial(name, Level::Fail, reason.to_string())]);
            return Ok(parts);
        }
    };
    let unproved = unproved_alias(context, dns).await;
    let mut stop = Shutdown::on_signals()?;
    let mut parts = tokio::select! {
        parts = Box::pin(rehearse(context, &scratch, before, began)) => parts,
        () = stop.requested() => {
            let ended = trial(name, Level::Fail, "a signal interrupted the drill");
            vec![part(PartName::DnsSwitch, began, vec![ended])]
        }
    };
    parts[0].trials.extend(unproved);
    // Remove the record in any case, because a signal or a lost response can hide a successful update.
    let began = Instant::now();
    let removed = Box::pin(remove(&scratch, &mut stop)).await;
    parts.push(part(PartName::DnsRemove, began, vec![removed]));
    let missing: Vec<PartName> = PARTS.into_iter().filter(|name| parts.iter().all(|part| part.name != *name)).collect();
    parts.extend(missing.into_iter().map(|name| Part::skipped(name, "the drill was interrupted")));
    Ok(parts)
}

/// Warns if the operator's command must switch an alias. The test name is none, so it does not rehearse that.
async fn unproved_alias(context: &Context<'_>, dns: &Dns) -> Option<Trial> {
    if !matches!(context.procedure.dns.change, DnsChange::Command { .. }) {
        return None;
    }
    // The preflight reports a domain that cannot be read.
    let alias = dns.current_records().await.ok()??.alias?;
    let details = format!(
        "the domain is an alias (CNAME) of {alias}, which the drill cannot rehearse. Check that --dns-command replaces \
         the alias or changes its target, or set --domain {alias}"
    );
    Some(trial(&dns.target().name, Level::Warn, details))
}

async fn rehearse(context: &Context<'_>, scratch: &Dns, before: Records, began: Instant) -> Vec<Part> {
    let switched = create(scratch, before).await;
    let has_failed = switched.level == Level::Fail;
    let mut parts = vec![part(PartName::DnsSwitch, began, vec![switched])];
    if has_failed {
        parts.extend(PARTS[1..3].iter().map(|part| Part::skipped(*part, NOT_SWITCHED)));
        return parts;
    }
    let began = Instant::now();
    let (verified, answers) = verify(scratch).await;
    parts.push(part(PartName::DnsVerify, began, vec![verified]));
    parts.push(if scratch.points_at_target(&answers) {
        look_up_in_pod(context, scratch).await
    } else {
        Part::skipped(PartName::DnsInside, "some name servers do not return the name")
    });
    parts
}

async fn create(scratch: &Dns, before: Records) -> Trial {
    let name = &scratch.target().name;
    match scratch.replace(Some(before)).await {
        Ok(Switched::Updated { after, .. }) => trial(name, Level::Pass, format!("created: {}", list(&after.addresses))),
        Ok(Switched::CommandSucceeded { command }) => {
            trial(name, Level::Pass, format!("{} succeeded", redacted_command(&command)))
        }
        Ok(Switched::AlreadyAtTarget | Switched::Manual(_)) => trial(name, Level::Fail, "the record was not created"),
        Err(error) => trial(name, Level::Fail, error.to_string()),
    }
}

async fn verify(scratch: &Dns) -> (Trial, Vec<Answer>) {
    let target = scratch.target();
    let answers = match scratch.verify(&|_| {}).await {
        Ok(answers) => answers,
        Err(stale) => return (trial(&target.name, Level::Fail, stale.to_string()), stale.answers),
    };
    let (level, advice) = match target.propagation(&answers) {
        Propagation::Complete => (Level::Pass, ""),
        Propagation::SomeUnreachable => (Level::Warn, ""),
        Propagation::Incomplete if scratch.is_only_in_view_of_key().await => (
            Level::Fail,
            " The key updates one view of the zone, and that resolver seems to see another. Use the key of your users' \
             view, or set --dns-resolver to their resolvers.",
        ),
        Propagation::Incomplete => (
            Level::Warn,
            " The zone's servers have the name, and a cached answer for it does not affect the domain. To test that \
             resolver, repeat the drill with another --drill-name.",
        ),
    };
    (trial(&target.name, level, scratch.report(&answers).summary_with_servers() + advice), answers)
}

async fn look_up_in_pod(context: &Context<'_>, scratch: &Dns) -> Part {
    let began = Instant::now();
    let name = &scratch.target().name;
    let Ok(cluster) = &context.standby else {
        return without_api_server(context, PartName::DnsInside);
    };
    let Some(pod) = context.lookup_pod() else {
        return Part::skipped(PartName::DnsInside, "--lookup-pod is not set");
    };
    let looked_up = match await_lookup_in_pod(scratch, cluster, pod).await {
        Ok(outcome) => {
            let level = match outcome.status {
                StepStatus::Done | StepStatus::Skipped => Level::Pass,
                StepStatus::Warned => Level::Warn,
                StepStatus::Failed => Level::Fail,
            };
            trial(name, level, outcome.message)
        }
        Err(error) => trial(name, Level::Fail, format!("{error:#}")),
    };
    part(PartName::DnsInside, began, vec![looked_up])
}

/// Deletes the name, and waits until the zone's servers have dropped it. After a signal, it asks them only once.
async fn remove(scratch: &Dns, stop: &mut Shutdown) -> Trial {
    let name = &scratch.target().name;
    let unknown = |why: &str| {
        let details = format!("the test record may still exist: {why}. Check with dig, and remove it by hand");
        trial(name, Level::Warn, details)
    };
    if let Err(error) = scratch.remove().await {
        return unknown(&error.to_string());
    }
    let answers = tokio::select! {
        answers = scratch.await_zone(scratch.verify_timeout(), Records::is_empty) => answers,
        () = stop.requested() => scratch.await_zone(Duration::ZERO, Records::is_empty).await,
    };
    if answers.iter().all(|answer| answer.records().is_none()) {
        return unknown("no server of the zone answers");
    }
    let with_record = answers.iter().filter(|answer| answer.records().is_some_and(|records| !records.is_empty()));
    let servers: Vec<&str> = with_record.map(|answer| answer.server.as_str()).collect();
    if servers.is_empty() {
        return trial(name, Level::Pass, "the test record was removed");
    }
    let details = format!(
        "the test record {name} is still on {}. Remove it by hand before the next drill. A --dns-command must handle \
         the action remove",
        servers.join(", ")
    );
    trial(name, Level::Warn, details)
}
