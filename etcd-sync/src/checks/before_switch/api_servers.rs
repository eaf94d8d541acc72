//! Checks that the API servers are ready.

use std::time::Duration;

use axum::http::Request;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::{Check, Checked, Level, Purpose, Report, Unreadable, WarningId, read_back};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::situation::Defect;
use etcd_sync_pair::cluster::api_servers::{GRACE_SECONDS, is_running};
use etcd_sync_pair::preflight::sources::api_servers::{ClientResult, query, unusable};

use super::SwitchObservation;
use super::context::SwitchContext;
use super::wording::RETRY;

/// The timeout of the readiness request.
const READY_LIMIT: Duration = Duration::from_secs(5);

/// The outcome of asking an API server whether it is ready.
pub enum ApiServerFact {
    NotConfigured,
    /// No client could be built from the configured files, so the server's state is unknown.
    Unusable(Unreadable),
    Down(Unreadable),
    Answered {
        url: String,
        /// The failing `/readyz` checks. `None` if the server is ready.
        unready: Option<String>,
    },
}

pub async fn read(SwitchContext { clusters, .. }: &SwitchContext<'_>) -> Sides<ApiServerFact> {
    let (primary, standby) = tokio::join!(query_readiness(&clusters.primary), query_readiness(&clusters.standby));
    Sides { primary, standby }
}

/// Asks the standby's etcd whether an API server uses it, which needs no setting. True if the pair needs none.
pub async fn read_lease(context @ SwitchContext { options, pair, .. }: &SwitchContext<'_>) -> Result<bool, ReadError> {
    if context.etcds().await.standby.as_ref().is_ok_and(|standby| !standby.record.needs_api_server()) {
        return Ok(true);
    }
    let read = is_running(&pair.standby, &options.config.scope, options.encryption, GRACE_SECONDS);
    context.read(&[Side::Standby], options.check_timeout(), read).await
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    // A failover is not blocked by an address or a file that only its later steps need.
    let blocking = if seen.purpose == Purpose::Failover { Level::Warn } else { Level::Fail };
    let mut ready = Vec::new();
    for (side, fact) in seen.api_servers.each() {
        if side == Side::Standby && !matches!(fact, ApiServerFact::Answered { .. }) && has_no_lease(seen, report) {
            seen.report_defect(report, blocking, WarningId::NoApiServer, Defect::NoApiServer);
            continue;
        }
        // The primary's API server causes only warnings, because it may be the reason for the switch.
        let worst = if side == Side::Primary { Level::Warn } else { Level::Fail };
        match fact {
            // A primary that is down is assumed to hold Kubernetes data, unless its standby is a plain etcd.
            ApiServerFact::NotConfigured if !seen.kubernetes.get(side) || seen.is_plain && seen.is_primary_down => {}
            ApiServerFact::NotConfigured => {
                let evidence = format!("the address of the {side}'s API server is not set");
                report.warn(WarningId::AddressNotSet.about(&[&side]), evidence, seen.address_remedy(side));
            }
            ApiServerFact::Unusable(cause) => {
                let warning = WarningId::UnusableSettings.about(&[&side, cause]);
                let evidence = format!("the {side}'s API server was not checked ({cause})");
                report.raise(worst.min(blocking), warning, evidence, cause.fix_or(RETRY));
            }
            ApiServerFact::Down(cause) => {
                let warning = WarningId::ServerDown.about(&[&side, cause]);
                let evidence = format!("the {side}'s API server does not answer ({cause})");
                report.raise(worst.min(blocking), warning, evidence, cause.fix_or(RETRY));
            }
            ApiServerFact::Answered { url, unready: Some(failures) } => {
                let evidence = format!("the {side}'s API server {url} is not ready: {failures}");
                let fix = format!("run kubectl get --raw '/readyz?verbose' --server {url}");
                report.raise(worst, WarningId::NotReady.about(&[&side, url, failures]), evidence, fix);
            }
            ApiServerFact::Answered { url, unready: None } => ready.push(format!("the {side}'s ({url})")),
        }
    }
    // The synchronizer records unreadable resources after a copy, and checks them again every minute.
    let recorded = report.require(&seen.standby)?.record.read_back.as_ref();
    if let Some(evidence) = recorded.and_then(read_back::unreadable) {
        report.fail_unless_failover(WarningId::UnreadableResources.about(&[&evidence]), &evidence, read_back::REMEDY);
    }
    if let Some(evidence) = recorded.and_then(read_back::unasked) {
        let fix = "let the synchronizer reach these addresses, or check that each server was restarted with the current \
                   encryption configuration";
        report.warn(WarningId::ServersNotAsked.about(&[&evidence]), &evidence, fix);
    }
    if ready.is_empty() {
        report.otherwise_pass("not checked: neither etcd holds Kubernetes data");
    }
    report.otherwise_pass(format!("ready: {}", ready.join(", ")));
    Ok(())
}

/// Whether the standby is known to have no API server. A failover may promote it, because the operator can start one
/// afterwards. Without a configured address, the lease is the only evidence.
fn has_no_lease(seen: &SwitchObservation, report: &mut Report) -> bool {
    let is_running = report.require_or(&seen.has_api_server, |report, cause| {
        if !cause.is_reported {
            let evidence =
                format!("it is not known whether an API server runs on {} ({cause})", seen.site(Side::Standby));
            report.warn(WarningId::Unfinished.about(&[&Check::ApiServers.name(), cause]), evidence, RETRY);
        }
    });
    matches!(is_running, Ok(false))
}

async fn query_readiness(cluster: &ClientResult) -> ApiServerFact {
    let cluster = match cluster {
        Ok(Some(cluster)) => cluster,
        Ok(None) => return ApiServerFact::NotConfigured,
        Err(error) => return ApiServerFact::Unusable(unusable(error)),
    };
    let ask = async {
        let request = Request::get("/readyz").body(Vec::new()).expect("the path is valid");
        match cluster.client().request_text(request).await {
            Err(kube::Error::Api(status)) if !matches!(status.code, 401 | 403) => {
                Ok(Some(format!("{}: {}", status.code, failing_readyz_checks(&status.message))))
            }
            answer => answer.map(|_| None),
        }
    };
    let answered = |unready| ApiServerFact::Answered { url: cluster.access().url().to_owned(), unready };
    query(cluster, READY_LIMIT, ask).await.map_or_else(ApiServerFact::Down, answered)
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
