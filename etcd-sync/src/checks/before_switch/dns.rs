//! Checks the addresses and the TTL of the platform's domain, and whether a switch can change them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use etcd_sync_dns::plan::{
    Answer, Family, Obstacle, QueryResult, Records, ServerKind, Survey, Target, list, without_synthesized,
};
use etcd_sync_model::findings::{Check, Finding, Level, Purpose, WarningId};
use etcd_sync_pair::preflight::reads::read_fact;

use super::context::SwitchContext;
use super::facts::Facts;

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
pub async fn gather(context: &SwitchContext<'_>) -> Option<DnsFact> {
    let dns = context.options.dns?;
    let limit = if context.purpose == Purpose::Failover { FAILOVER_LIMIT } else { LIMIT };
    let survey = read_fact(limit, async { anyhow::Ok(dns.survey(context.purpose).await) }).await;
    let Survey { answers, obstacles } = survey.unwrap_or_else(|why| {
        let result = QueryResult::Failed(why.to_string());
        let answer =
            Answer { server: "of the zone".into(), kind: ServerKind::Authoritative, result, is_optional: false };
        Survey { answers: vec![answer], obstacles: Vec::new() }
    });
    Some(DnsFact { target: dns.target().clone(), from: context.options.primary_addresses(), answers, obstacles })
}

pub fn decide(facts: &Facts, dns: Option<DnsFact>) -> Vec<Finding> {
    let Some(dns) = &dns else {
        return vec![Finding::pass(Check::Dns, "not checked: --domain is not set")];
    };
    // DNS never blocks a failover: the operator can change the record by hand after the promotion.
    let blocking = if facts.purpose == Purpose::Failover { Level::Warn } else { Level::Fail };
    let mut findings: Vec<Finding> =
        dns.obstacles.iter().map(|obstacle| describe_obstacle(dns, obstacle).with_level(blocking)).collect();
    for answer in &dns.answers {
        match &answer.result {
            QueryResult::Failed(_) if answer.is_optional => {}
            QueryResult::Failed(why) => findings.push(query_failure(dns, answer, why, blocking)),
            QueryResult::Records(records) => findings.extend(validate_records(dns, answer, records, blocking)),
        }
    }
    if findings.is_empty() {
        findings.push(summarize(dns));
    }
    findings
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

fn describe_obstacle(dns: &DnsFact, obstacle: &Obstacle) -> Finding {
    let name = &dns.target.name;
    match obstacle {
        Obstacle::Update(error) => Finding::warn(
            Check::Dns,
            WarningId::UpdateFails.about(&[name]),
            format!("a switch cannot update {name}: {error}"),
            "correct that, or omit --dns-server and its key to change the record by hand during the switch",
        ),
        Obstacle::NoResolver => Finding::warn(
            Check::Dns,
            WarningId::NoResolver.about(&[name]),
            format!("no resolver answers, so a switch cannot verify {name}"),
            "set --dns-resolver to a resolver that your users ask",
        ),
    }
}

/// A switch tolerates a silent server of the zone while another one answers.
fn query_failure(dns: &DnsFact, answer: &Answer, why: &str, blocking: Level) -> Finding {
    let evidence = format!("{} {} did not resolve {} ({why})", server_kind(answer), answer.server, dns.target.name);
    let warning = WarningId::QueryFailed.about(&[&server_kind(answer), &answer.server, &dns.target.name, &why]);
    match answer.kind {
        ServerKind::Authoritative => {
            let has_other = dns.answers.iter().any(|other| other.kind == answer.kind && other.records().is_some());
            let fix = "check that it answers, or name the zone's servers with --dns-authoritative";
            Finding::warn(Check::Dns, warning, evidence, fix).with_level(if has_other { Level::Warn } else { blocking })
        }
        ServerKind::Resolver => Finding::warn(
            Check::Dns,
            warning,
            evidence,
            "check that it answers, or choose other resolvers with --dns-resolver",
        ),
    }
}

fn validate_records(dns: &DnsFact, answer: &Answer, records: &Records, blocking: Level) -> Vec<Finding> {
    let check = Check::Dns;
    let by = format!("according to {} {}", server_kind(answer), answer.server);
    let name = &dns.target.name;
    let addresses = &match answer.kind {
        ServerKind::Authoritative => records.addresses.clone(),
        ServerKind::Resolver => without_synthesized(&records.addresses, &dns.from),
    };
    if addresses.is_empty() {
        // A CNAME without addresses is not a failure, because another server may resolve its target.
        let evidence = format!("{name} has no address, {by}");
        let fix = "check that --domain is the name that users connect to";
        let finding = Finding::warn(check, WarningId::NoAddress.about(&[name]), evidence, fix).with_level(blocking);
        return if records.alias.is_some() { Vec::new() } else { vec![finding] };
    }
    let mut findings = Vec::new();
    let all_in = |known: &BTreeSet<IpAddr>| addresses.is_subset(known);
    let at_primary = all_in(&dns.from);
    let at_standby = all_in(&dns.target.addresses);
    if at_standby && !at_primary {
        let evidence = format!("{name} already points at the standby ({}), {by}", list(addresses));
        let warning =
            WarningId::AlreadySwitched.about(&[&name, &list(addresses), &server_kind(answer), &answer.server]);
        let fix = "if no switch is in progress, find out who changed the record";
        findings.push(Finding::warn(check, warning, evidence, fix));
    } else if !at_primary && !dns.from.is_empty() {
        let evidence = format!(
            "{name} points at {}, which is neither the primary's address ({}) nor the standby's ({}), {by}",
            list(addresses),
            list(&dns.from),
            list(&dns.target.addresses)
        );
        let warning = WarningId::OtherAddress.about(&[&name, &list(addresses), &answer.server]);
        let fix = "check --domain and --dns-from, and find out who changed the record";
        findings.push(Finding::warn(check, warning, evidence, fix).with_level(blocking));
    }
    let ttl_s = records.ttl_s();
    if ttl_s > TTL_WARN_S {
        let evidence = format!("{name} has a TTL of {ttl_s} s, {by}");
        let fix = "clients keep the old address for that long. Lower the TTL to 60 s, and let the old TTL expire \
                   before you switch";
        let warning = WarningId::LongTtl.about(&[&name, &ttl_s, &server_kind(answer), &answer.server]);
        findings.push(Finding::warn(check, warning, evidence, fix));
    }
    findings.extend(long_negative_ttl(dns, answer, records));
    findings
}

/// Warns if the switch adds an address family whose absence resolvers may cache for a long time.
fn long_negative_ttl(dns: &DnsFact, answer: &Answer, records: &Records) -> Option<Finding> {
    let added = Family::among(&dns.target.addresses).into_iter().find(|family| !records.families().contains(family))?;
    let ttl_s = records.ttl_of(added);
    let name = &dns.target.name;
    (ttl_s > TTL_WARN_S).then(|| {
        Finding::warn(
            Check::Dns,
            WarningId::LongTtl.about(&[&name, &ttl_s, &server_kind(answer), &answer.server]),
            format!("resolvers may cache for {ttl_s} s that {name} has no {} record", added.record()),
            "the switch adds one, and waits for them. Lower the last number of the zone's SOA record to 60",
        )
    })
}

fn server_kind(answer: &Answer) -> &'static str {
    match answer.kind {
        ServerKind::Authoritative => "the authoritative server",
        ServerKind::Resolver => "the resolver",
    }
}
