//! Checks that the API servers are ready.

use std::time::Duration;

use axum::http::Request;
use common_text::causes;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::read_back::REMEDY;
use etcd_sync_model::findings::{Check, Finding, Level, Purpose, WarningId};
use etcd_sync_model::situation::Defect;
use etcd_sync_pair::cluster::api_servers::{GRACE_SECONDS, is_running};
use etcd_sync_pair::preflight::FactError;
use etcd_sync_pair::preflight::reads::read_fact;
use etcd_sync_pair::preflight::sources::api_servers::{ClientResult, UNUSABLE_REMEDY, address_flags, remedy};

use super::context::SwitchContext;
use super::facts::Facts;

/// The timeout of the readiness request.
const READY_LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApiServerFact {
    /// No address is configured. Holds the flag that sets it.
    NotConfigured(&'static str),
    /// No client could be built from the configured files, so the server's state is unknown.
    Unusable {
        why: String,
        fix: String,
    },
    Failed {
        why: String,
        fix: String,
    },
    Answered {
        url: String,
        /// The failing `/readyz` checks. `None` if the server is ready.
        unready: Option<String>,
    },
}

pub async fn gather(SwitchContext { clusters, options, .. }: &SwitchContext<'_>) -> Sides<ApiServerFact> {
    let flags = |side| address_flags(options.config.direction, side);
    let (primary, standby) = tokio::join!(
        query_readiness(&clusters.primary, flags(Side::Primary)),
        query_readiness(&clusters.standby, flags(Side::Standby))
    );
    Sides { primary, standby }
}

/// Asks the standby's etcd whether an API server uses it, which needs no setting.
pub async fn gather_lease(context: &SwitchContext<'_>) -> Result<bool, FactError> {
    let SwitchContext { options, pair, .. } = context;
    // Other checks report a standby that cannot be read.
    if !context.etcds().await.standby.as_ref().is_ok_and(|standby| standby.needs_api_server) {
        return Ok(true);
    }
    let read = is_running(&pair.standby, &options.config.scope, options.encryption, GRACE_SECONDS);
    read_fact(options.check_timeout(), read).await
}

pub fn decide(facts: &Facts, api_servers: Sides<ApiServerFact>) -> Vec<Finding> {
    let check = Check::ApiServers;
    let mut findings = Vec::new();
    let mut ready = Vec::new();
    for (side, fact) in api_servers.each() {
        if let Some(finding) = stopped_standby(facts, fact).filter(|_| side == Side::Standby) {
            findings.push(finding);
            continue;
        }
        // A primary that is down is assumed to hold Kubernetes data, unless its standby is a plain etcd.
        let kubernetes = *facts.kubernetes.get(side) && !(facts.is_plain && facts.primary.is_err());
        // A failover is not blocked by an address or a file that only its later steps need.
        let level = if facts.purpose == Purpose::Failover { Level::Warn } else { severity(side) };
        match fact {
            ApiServerFact::NotConfigured(_) if !kubernetes => {}
            ApiServerFact::NotConfigured(flag) => {
                let evidence = format!("the address of the {side}'s API server is not set");
                let warning = WarningId::AddressNotSet.about(&[&side]);
                let fix = format!("set {flag}, with the token and the CA certificate for that server");
                findings.push(Finding::warn(check, warning, evidence, fix));
            }
            ApiServerFact::Unusable { why, fix } => {
                let evidence = format!("the {side}'s API server was not checked ({why})");
                findings.push(
                    Finding::warn(check, WarningId::UnusableSettings.about(&[&side, &why]), evidence, fix)
                        .with_level(level),
                );
            }
            ApiServerFact::Failed { why, fix } => {
                let evidence = format!("the {side}'s API server does not answer ({why})");
                findings.push(
                    Finding::warn(check, WarningId::ServerDown.about(&[&side, &why]), evidence, fix).with_level(level),
                );
            }
            ApiServerFact::Answered { url, unready: Some(failures) } => {
                let evidence = format!("the {side}'s API server {url} is not ready: {failures}");
                let fix = format!("run kubectl get --raw '/readyz?verbose' --server {url}");
                findings.push(
                    Finding::warn(check, WarningId::NotReady.about(&[&side, &url, &failures]), evidence, fix)
                        .with_level(severity(side)),
                );
            }
            ApiServerFact::Answered { url, unready: None } => ready.push(format!("the {side}'s ({url})")),
        }
    }
    // The synchronizer records unreadable resources after a copy, and checks them again every minute.
    if let Some(evidence) = facts.standby.as_ref().ok().and_then(|standby| standby.unreadable.clone()) {
        findings.push(facts.fail_unless_failover(
            check,
            WarningId::UnreadableResources.about(&[&evidence]),
            evidence,
            REMEDY,
        ));
    }
    if let Some(evidence) = facts.standby.as_ref().ok().and_then(|standby| standby.unasked_servers.clone()) {
        let fix = "let the synchronizer reach these addresses, or check that each server was restarted with the current \
                   encryption configuration";
        findings.push(Finding::warn(check, WarningId::ServersNotAsked.about(&[&evidence]), evidence, fix));
    }
    if findings.is_empty() {
        let evidence = if ready.is_empty() {
            "not checked: neither etcd holds Kubernetes data".to_owned()
        } else {
            format!("ready: {}", ready.join(", "))
        };
        findings.push(Finding::pass(check, evidence));
    }
    findings
}

/// The finding for a standby without an API server. A failover may promote it, because the operator can start one
/// afterwards. Without a configured address, the lease is the only evidence.
fn stopped_standby(facts: &Facts, fact: &ApiServerFact) -> Option<Finding> {
    let check = Check::ApiServers;
    match (&facts.has_api_server, fact) {
        (Ok(true), _) | (_, ApiServerFact::Answered { .. }) => None,
        (Ok(false), _) => {
            let level = if facts.purpose == Purpose::Failover { Level::Warn } else { Level::Fail };
            Some(facts.defect(check, WarningId::NoApiServer, Defect::NoApiServer).with_level(level))
        }
        (Err(why), ApiServerFact::NotConfigured(_)) => Some(Finding::warn(
            check,
            WarningId::Unfinished.about(&[&check.name(), why]),
            format!("it is not known whether an API server runs on {} ({why})", facts.site(Side::Standby)),
            "fix the cause, then run the command again",
        )),
        (Err(_), _) => None,
    }
}

/// The level for a broken API server. The primary's is only a warning, because it may be the reason for the switch.
fn severity(side: Side) -> Level {
    match side {
        Side::Primary => Level::Warn,
        Side::Standby => Level::Fail,
    }
}

async fn query_readiness(cluster: &ClientResult, flag: &'static str) -> ApiServerFact {
    let cluster = match cluster {
        Ok(Some(cluster)) => cluster,
        Ok(None) => return ApiServerFact::NotConfigured(flag),
        Err(error) => {
            return ApiServerFact::Unusable { why: error.to_string(), fix: UNUSABLE_REMEDY.to_owned() };
        }
    };
    let client = cluster.client();
    let access = cluster.access();
    let url = access.url().to_owned();
    let failed = |error: anyhow::Error| {
        let fix = remedy(access, &error);
        ApiServerFact::Failed { why: format!("{}: {}", access.url(), causes(error.as_ref())), fix }
    };
    let request = match Request::get("/readyz").body(Vec::new()) {
        Ok(request) => request,
        Err(error) => return failed(error.into()),
    };
    match read_fact(READY_LIMIT, async { Ok::<_, anyhow::Error>(client.request_text(request).await) }).await {
        Err(timeout) => failed(anyhow::anyhow!(timeout)),
        Ok(Ok(_)) => ApiServerFact::Answered { url, unready: None },
        Ok(Err(kube::Error::Api(status))) if !matches!(status.code, 401 | 403) => ApiServerFact::Answered {
            url,
            unready: Some(format!("{}: {}", status.code, failing_readyz_checks(&status.message))),
        },
        Ok(Err(error)) => failed(error.into()),
    }
}

/// Extracts the failing checks, such as `[-]etcd failed: reason withheld`, from a `/readyz` response.
fn failing_readyz_checks(message: &str) -> String {
    let lines: Vec<&str> = message.lines().filter_map(|line| line.trim().strip_prefix("[-]")).collect();
    if lines.is_empty() { message.trim().to_owned() } else { lines.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readyz_response_is_reduced_to_its_failing_checks() {
        let message = "[+]ping ok\n[-]etcd failed: reason withheld\n[+]log ok\nreadyz check failed\n";
        assert_eq!(failing_readyz_checks(message), "etcd failed: reason withheld");
        assert_eq!(failing_readyz_checks(" not ready \n"), "not ready");
    }
}
