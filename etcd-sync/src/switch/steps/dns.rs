//! The steps that point the domain at the new primary and verify the change.

use std::time::{Duration, Instant};

use anyhow::Result;
use common_kube::{Cluster, Error};
use common_text::count;
use etcd_sync_dns::flags::DnsChange;
use etcd_sync_dns::plan::{list, without_synthesized};
use etcd_sync_dns::{Dns, DnsError, Switched};
use etcd_sync_model::journal::redact::redacted_command;
use etcd_sync_model::journal::{Action, Details, SkipReason, Step, StepOutcome};
use serde_json::json;
use tracing::info;

use crate::kubernetes::lookup::plan::{LookupFailure, PodRef};
use crate::kubernetes::lookup::{self, LookupError};
use crate::kubernetes::restart::restart_coredns;
use crate::output::instruct;
use crate::output::site::Site;
use crate::switch::Context;
use crate::switch::journal::Journal;

/// The pause between two lookups inside the cluster.
const PAUSE: Duration = Duration::from_secs(2);

/// CoreDNS is restarted at this interval while it returns the old addresses.
const COREDNS_RESTART_INTERVAL: Duration = Duration::from_secs(10);

/// How long CoreDNS may take to be ready again.
const COREDNS_TIMEOUT: Duration = Duration::from_secs(120);

/// The action of [`Step::DnsSwitch`], [`Step::DnsVerify`] or [`Step::DnsInside`].
pub fn plan(context: &Context<'_>, step: Step) -> Result<Action, SkipReason> {
    let target = context.dns.as_ref().map_err(SkipReason::clone)?.target();
    let domain = target.name.clone();
    let addresses = target.addresses.iter().map(ToString::to_string).collect();
    Ok(match (step, &context.procedure.dns.change) {
        (Step::DnsVerify, _) => Action::VerifyDns { addresses },
        (Step::DnsInside, _) => Action::ResolveInPod { domain, pod: lookup_inputs(context)?.2.to_string() },
        (_, DnsChange::Update { server, .. }) => Action::UpdateDns { domain, addresses, server: server.to_string() },
        (_, DnsChange::Command { command, .. }) => {
            Action::SwitchDns { domain, addresses, command: Some(redacted_command(command)) }
        }
        (_, DnsChange::Manual) => Action::SwitchDns { domain, addresses, command: None },
    })
}

/// Points the domain at the target, unless it does already.
pub async fn dns_switch(context: &Context<'_>, dns: &Dns, journal: &mut Journal) -> Result<StepOutcome> {
    let dns = dns.with_run(&journal.run().id);
    let target = dns.target();
    // Record the old addresses for `undo` and a switch back, unless an interrupted attempt has already changed them.
    if let Ok(Some(now)) = dns.current_records().await
        && now.addresses != target.addresses
    {
        journal.note(json!({ "was": now.addresses })).await?;
    }
    let switched = match dns.switch().await {
        Ok(switched) => switched,
        // The operator may have made the change elsewhere, after an earlier attempt failed. A failed command may
        // have more to do than the zone shows.
        Err(error) if !matches!(error, DnsError::Command(_)) && dns.is_switched().await => Switched::AlreadyAtTarget,
        Err(error) => {
            instruct(&dns.describe(None).text());
            let details = match error {
                DnsError::Command(_) => Details::CommandFailed,
                _ => Details::MessageOnly,
            };
            let message = format!(
                "{error}. To send users to {} now, point {} at {} by hand",
                Site::standby(context.config).or("this cluster"),
                target.name,
                list(&target.addresses)
            );
            return Ok(StepOutcome::failed(details, message));
        }
    };
    // The read above may have failed.
    if let Switched::Updated { before, .. } = &switched
        && journal.run().previous_addresses().is_none()
    {
        journal.note(json!({ "was": before.addresses })).await?;
    }
    Ok(match switched {
        Switched::AlreadyAtTarget => {
            let message = format!("already set: {target}");
            let details = Details::DnsAlreadySet { addresses: target.addresses.clone() };
            StepOutcome::done(details, message)
        }
        Switched::Updated { before, after } => {
            let message =
                format!("{} changed from {} to {}", target.name, list(&before.addresses), list(&after.addresses));
            StepOutcome::done(Details::DnsUpdated { before: before.addresses, after: after.addresses }, message)
        }
        Switched::CommandSucceeded { command } => {
            let message = format!("{} succeeded", redacted_command(&command));
            StepOutcome::done(Details::CommandSucceeded, message)
        }
        Switched::Manual(text) => {
            instruct(&text);
            StepOutcome::done(Details::DnsManual, "make the change shown above; the next step waits for it")
        }
    })
}

/// Waits until all name servers and reachable resolvers return the new addresses.
pub async fn dns_verify(dns: &Dns) -> StepOutcome {
    let progress = |answers: &[_]| {
        if !dns.points_at_target(answers) {
            info!("{}", dns.report(answers).summary_with_servers());
        }
    };
    match dns.verify(&progress).await {
        Ok(answers) if dns.target().propagation(&answers) == etcd_sync_dns::plan::Propagation::Complete => {
            StepOutcome::done(Details::DnsChecked { complete: true }, dns.report(&answers).summary_with_servers())
        }
        Ok(answers) => {
            let details = Details::DnsChecked { complete: false };
            StepOutcome::warned(details, dns.report(&answers).summary_with_servers())
        }
        Err(stale) => StepOutcome::failed(Details::DnsChecked { complete: false }, stale.to_string()),
    }
}

/// Waits until a pod resolves the new addresses.
pub async fn dns_inside(context: &Context<'_>) -> Result<StepOutcome> {
    match lookup_inputs(context) {
        Ok((dns, cluster, pod)) => await_lookup_in_pod(dns, cluster, pod).await,
        Err(reason) => Ok(reason.into()),
    }
}

/// Repeats a lookup in a pod until it returns the new addresses. Restarts CoreDNS in between, except in a drill.
pub async fn await_lookup_in_pod(dns: &Dns, cluster: &Cluster, pod: &PodRef) -> Result<StepOutcome> {
    let target = dns.target();
    let began = Instant::now();
    let mut restarted_at = Instant::now();
    let mut restarts = 0;
    loop {
        let resolved = match lookup::nslookup(cluster, pod, &target.name).await {
            Ok(lookup) => {
                let addresses = &lookup.response.addresses;
                if without_synthesized(addresses, &target.addresses) == target.addresses {
                    let again = if restarts > 0 {
                        format!(", after restarting CoreDNS {}", count(restarts, "time"))
                    } else {
                        String::new()
                    };
                    let message = format!("{} in {} has the new address{again}", target.name, lookup.pod);
                    let details = Details::ResolvedInPod { pod: lookup.pod, coredns_restarts: restarts };
                    return Ok(StepOutcome::done(details, message));
                }
                let is_negative = addresses.is_empty() && lookup.response.trouble == Some(LookupFailure::NoSuchName);
                if dns.is_drill() && is_negative {
                    return explain_missing_drill_name(dns, cluster, pod).await;
                }
                list(addresses)
            }
            Err(LookupError::NoPod { .. }) => {
                let message =
                    format!("no ready pod {pod} for the lookup. Pass another --lookup-pod, or run nslookup in any pod");
                return Ok(StepOutcome::warned(Details::NoPod, message));
            }
            // A retry cannot fix a missing permission.
            Err(LookupError::Api(error @ Error::Forbidden { .. })) => {
                return Ok(StepOutcome::failed(Details::PermissionDenied, error.to_string()));
            }
            Err(error) => error.to_string(),
        };
        if began.elapsed() >= dns.verify_timeout() {
            let message = format!(
                "inside the cluster, {} is still {resolved} after {} of CoreDNS. Check the upstream \
                 servers of CoreDNS (kubectl -n kube-system get configmap coredns)",
                target.name,
                count(restarts, "restart")
            );
            return Ok(StepOutcome::failed(Details::NotResolvedInPod { coredns_restarts: restarts }, message));
        }
        if !dns.is_drill() && restarted_at.elapsed() >= COREDNS_RESTART_INTERVAL {
            info!("inside the cluster {} is {resolved}: restarting CoreDNS", target.name);
            restarts += u64::from(restart_coredns(cluster, COREDNS_TIMEOUT).await);
            restarted_at = Instant::now();
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A pod that lacks the drill's name has a cached answer only if it can resolve the domain.
async fn explain_missing_drill_name(dns: &Dns, cluster: &Cluster, pod: &PodRef) -> Result<StepOutcome> {
    let domain = dns.domain();
    let lookup = lookup::nslookup(cluster, pod, domain).await?;
    Ok(if lookup.response.addresses.is_empty() {
        let message = format!(
            "{} resolves neither this name nor {domain}. Check the upstream servers of CoreDNS (kubectl -n \
                 kube-system get configmap coredns)",
            lookup.pod
        );
        StepOutcome::failed(Details::NotResolvedInPod { coredns_restarts: 0 }, message)
    } else {
        let message = format!(
            "{} resolves {domain}, but not this name. Its resolver may have cached that the name is missing, \
                 which does not affect the domain. To check, repeat the drill with another --drill-name",
            lookup.pod
        );
        StepOutcome::warned(Details::NotResolvedInPod { coredns_restarts: 0 }, message)
    })
}

fn lookup_inputs<'a>(context: &'a Context<'_>) -> Result<(&'a Dns, &'a Cluster, &'a PodRef), SkipReason> {
    let dns = context.dns.as_ref().map_err(SkipReason::clone)?;
    let cluster = context.standby.as_ref().map_err(SkipReason::clone)?;
    Ok((dns, cluster, context.lookup_pod().ok_or(SkipReason::NoLookupPod)?))
}
