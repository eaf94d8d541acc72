//! Checks the addresses and the TTL of the platform's domain, and whether a switch can change them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use etcd_sync_dns::plan::{Answer, Family, Obstacle, Records, ServerKind, Survey, Target, list, without_synthesized};
use etcd_sync_model::findings::{Check, Checked, Finding, Purpose, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::read::read_within;

use super::SwitchObservation;
use super::context::SwitchContext;

/// The time limit for finding and querying the name servers.
const LIMIT: Duration = Duration::from_secs(45);
/// The same limit while users wait for a failover.
const FAILOVER_LIMIT: Duration = Duration::from_secs(8);
/// The largest TTL that causes no warning.
const TTL_WARN_S: u32 = 300;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsFact {
    /// The domain and the standby's addresses.
    pub target: Target,
    /// The primary's addresses. Empty if they are not configured.
    pub from: BTreeSet<IpAddr>,
    pub answers: Vec<Answer>,
    pub obstacles: Vec<Obstacle>,
}

/// Queries the domain's records, if `--domain` is set.
pub async fn read(context: &SwitchContext<'_>) -> Result<Option<DnsFact>, ReadError> {
    let Some(dns) = context.options.dns else { return Ok(None) };
    let limit = if context.purpose == Purpose::Failover { FAILOVER_LIMIT } else { LIMIT };
    let survey = async { Ok::<_, ReadError>(dns.survey(context.purpose).await) };
    let Survey { answers, obstacles } = read_within(limit, survey).await?;
    Ok(Some(DnsFact { target: dns.target().clone(), from: context.options.primary_addresses(), answers, obstacles }))
}

/// DNS never blocks a failover: the operator can change the record by hand after the promotion.
pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let dns = report.require_or(&seen.dns, |report, cause| {
        let evidence = format!("the name servers did not resolve the domain ({cause})");
        let fix = "check that they answer, or name the zone's servers with --dns-authoritative";
        report.fail_unless_failover(WarningId::QueryFailed.about(&[cause]), evidence, fix);
    })?;
    let Some(dns) = dns else {
        report.pass("not checked: --domain is not set");
        return Ok(());
    };
    let name = &dns.target.name;
    for obstacle in &dns.obstacles {
        match obstacle {
            Obstacle::Update(error) => report.fail_unless_failover(
                WarningId::UpdateFails.about(&[name]),
                format!("a switch cannot update {name}: {error}"),
                "correct that, or omit --dns-server and its key to change the record by hand during the switch",
            ),
            Obstacle::NoResolver => report.fail_unless_failover(
                WarningId::NoResolver.about(&[name]),
                format!("no resolver answers, so a switch cannot verify {name}"),
                "set --dns-resolver to a resolver that your users ask",
            ),
        }
    }
    for answer in &dns.answers {
        match &answer.result {
            Err(_) if answer.is_optional => {}
            Err(why) => report_failure(report, dns, answer, why),
            Ok(records) => validate_records(report, dns, answer, records),
        }
    }
    if report.is_empty() {
        report.add([summarize(dns)]);
    }
    Ok(())
}

/// The finding for answers without a fault.
fn summarize(dns: &DnsFact) -> Finding {
    let name = &dns.target.name;
    let Some(records) = dns.answers.iter().filter_map(Answer::records).find(|records| !records.addresses.is_empty())
    else {
        let evidence = format!("no name server returns an address of {name}");
        let warning = WarningId::NoAddress.about(&[name]);
        return Finding::warn(Check::Dns, warning, evidence, "set --dns-authoritative and --dns-resolver");
    };
    let mut evidence = format!("{name} points at {}, with a TTL of {} s", list(&records.addresses), records.ttl_s());
    for answer in dns.answers.iter().filter(|answer| answer.records().is_none()) {
        evidence += &format!("; {} cannot be queried from here", answer.server);
    }
    Finding::pass(Check::Dns, evidence)
}

/// A switch tolerates a silent server of the zone while another one answers.
fn report_failure(report: &mut Report, dns: &DnsFact, answer: &Answer, why: &str) {
    let evidence = format!("{} {} did not resolve {} ({why})", server_kind(answer), answer.server, dns.target.name);
    let warning = WarningId::QueryFailed.about(&[&server_kind(answer), &answer.server, &dns.target.name, &why]);
    let fix = "check that it answers, or name the zone's servers with --dns-authoritative";
    if answer.kind == ServerKind::Resolver {
        report.warn(warning, evidence, "check that it answers, or choose other resolvers with --dns-resolver");
    } else if dns.answers.iter().any(|other| other.kind == answer.kind && other.records().is_some()) {
        report.warn(warning, evidence, fix);
    } else {
        report.fail_unless_failover(warning, evidence, fix);
    }
}

fn validate_records(report: &mut Report, dns: &DnsFact, answer: &Answer, records: &Records) {
    let by = format!("according to {} {}", server_kind(answer), answer.server);
    let name = &dns.target.name;
    let addresses = &match answer.kind {
        ServerKind::Authoritative => records.addresses.clone(),
        ServerKind::Resolver => without_synthesized(&records.addresses, &dns.from),
    };
    if addresses.is_empty() {
        // A CNAME without addresses is not a failure, because another server may resolve its target.
        if records.alias.is_none() {
            let evidence = format!("{name} has no address, {by}");
            let fix = "check that --domain is the name that users connect to";
            report.fail_unless_failover(WarningId::NoAddress.about(&[name]), evidence, fix);
        }
        return;
    }
    let all_in = |known: &BTreeSet<IpAddr>| addresses.is_subset(known);
    let at_primary = all_in(&dns.from);
    let at_standby = all_in(&dns.target.addresses);
    if at_standby && !at_primary {
        let evidence = format!("{name} already points at the standby ({}), {by}", list(addresses));
        let warning =
            WarningId::AlreadySwitched.about(&[&name, &list(addresses), &server_kind(answer), &answer.server]);
        let fix = "if no switch is in progress, find out who changed the record";
        report.warn(warning, evidence, fix);
    } else if !at_primary && !dns.from.is_empty() {
        let evidence = format!(
            "{name} points at {}, which is neither the primary's address ({}) nor the standby's ({}), {by}",
            list(addresses),
            list(&dns.from),
            list(&dns.target.addresses)
        );
        let warning = WarningId::OtherAddress.about(&[&name, &list(addresses), &answer.server]);
        let fix = "check --domain and --dns-from, and find out who changed the record";
        report.fail_unless_failover(warning, evidence, fix);
    }
    let long_ttl = |ttl_s: u32| WarningId::LongTtl.about(&[name, &ttl_s, &server_kind(answer), &answer.server]);
    let ttl_s = records.ttl_s();
    if ttl_s > TTL_WARN_S {
        let fix = "clients keep the old address for that long. Lower the TTL to 60 s, and let the old TTL expire \
                   before you switch";
        report.warn(long_ttl(ttl_s), format!("{name} has a TTL of {ttl_s} s, {by}"), fix);
    }
    // The switch may add an address family whose absence resolvers cache for a long time.
    let added = Family::among(&dns.target.addresses).into_iter().find(|family| !records.families().contains(family));
    if let Some(added) = added
        && let ttl_s = records.ttl_of(added)
        && ttl_s > TTL_WARN_S
    {
        let evidence = format!("resolvers may cache for {ttl_s} s that {name} has no {} record", added.record());
        let fix = "the switch adds one, and waits for them. Lower the last number of the zone's SOA record to 60";
        report.warn(long_ttl(ttl_s), evidence, fix);
    }
}

fn server_kind(answer: &Answer) -> &'static str {
    match answer.kind {
        ServerKind::Authoritative => "the authoritative server",
        ServerKind::Resolver => "the resolver",
    }
}
