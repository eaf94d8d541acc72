mod copy;
mod fixture;
mod unreadable;

use std::time::Duration;

use common_text::UnixMs;
use common_text::style::Palette;
use etcd_sync_config::certificates::CertificateError;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::members::Agreement;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::{Condition, Phase};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_dns::plan::{Answer, Records, ServerKind};
use etcd_sync_model::findings::comparison::{Compared, Comparison, LastComparison};
use etcd_sync_model::findings::filtered::Cause;
use etcd_sync_model::findings::{Check, Finding, Level, Observed, Purpose, Unreadable, worst};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::preflight::reviewed::apply_reviews;

use self::fixture::{NOW_S, answer, certificate, checkpoint, contact_ago, entry, healthy};
use super::api_servers::ApiServerFact;
use super::failover::FailoverFact;
use super::headroom::HistoryFact;
use super::lag::LagFact;
use super::machines::MachinesFact;
use super::outside::OutsideFact;
use super::reverse::{ApiRights, ReverseFact};
use super::{SwitchObservation, check_all};
use crate::checks::sources::connections::{CertificateFact, CertificateUse, ClockFact};
use crate::checks::sources::etcds::{PrimaryFact, StandbyFact};
use crate::kubernetes::machines::Machine;
use crate::output::findings::text;

fn known<T>(value: T) -> Observed<T> {
    Ok::<_, ReadError>(value).into()
}

fn unreadable<T>(why: &str) -> Observed<T> {
    Err(ReadError::Failed(why.into())).into()
}

fn stop_primary(case: &mut SwitchObservation, why: &str) {
    case.primary = Err(Unreadable::reported(ReadError::Failed(why.into()))).into();
    case.is_primary_down = true;
}

/// The worst level of one check, and the texts of its findings at that level.
fn worst_finding(case: &SwitchObservation, check: Check) -> (Level, String) {
    let findings: Vec<Finding> = check_all(case).into_iter().filter(|finding| finding.check == check).collect();
    assert!(!findings.is_empty(), "{check:?} has no finding");
    let lacks_fix = |finding: &&Finding| finding.fix.is_none() != (finding.level == Level::Pass);
    assert_eq!(findings.iter().find(lacks_fix), None, "exactly the warnings and failures have a remedy");
    let level = worst(&findings);
    let texts = findings.iter().filter(|finding| finding.level == level).map(Finding::text);
    (level, texts.collect::<Vec<_>>().join(" | "))
}

#[track_caller]
fn assert_found(case: &SwitchObservation, check: Check, level: Level, parts: &[&str]) {
    let (got, text) = worst_finding(case, check);
    assert_eq!(got, level, "{text}");
    for part in parts {
        assert!(text.contains(part), "no {part:?} in: {text}");
    }
}

fn with(change: impl FnOnce(&mut SwitchObservation)) -> SwitchObservation {
    let mut case = healthy();
    change(&mut case);
    case
}

fn comparison_with_missing_keys(keys: &[&str], ended_ms: Option<u64>) -> Comparison {
    Comparison {
        keys: 100,
        revision: PrimaryRevision(9),
        synchronizer: true,
        missed: keys.len() as u64,
        missed_keys: keys.iter().map(|key| (*key).to_owned()).collect(),
        ended_ms: ended_ms.map(UnixMs),
        ..Comparison::default()
    }
}

#[test]
fn healthy_pair_passes_every_check() {
    let findings = check_all(&healthy());
    assert_eq!(worst(&findings), Level::Pass, "{findings:#?}");
    // The integration test `healthy_pair_passes_all_checks` has the text of the other checks.
    let names = "check values synchronizer lag headroom role revisions members api-servers certificates clocks machines \
                 outside conflicts filtered users dns client-port";
    let named = |name| findings.iter().filter(move |finding| finding.check.name() == name).cloned();
    let findings = Vec::from_iter(names.split(' ').flat_map(named));
    let expected = "\
pass  check          no key is missed (18204 keys compared at the primary's
                     revision 48211)
pass  values         all values match the primary's, apart from status fields
pass  synchronizer   etcd-sync-7d9f-x2k8p is the leader (epoch 51002) and is
                     streaming; etcd-sync-7d9f-m4q1z is ready to take over
pass  lag            the standby was 3 revisions behind, and caught up within
                     0.4 s
pass  headroom       the primary keeps 6120 revisions before the checkpoint (8m
                     32s at the current write rate)
pass  role           role: standby (pair default), synchronized from this
                     primary
pass  revisions      clients can resume their watches after a switch (standby
                     revision 1000000051940, primary 48214)
pass  members        the primary has one member, the standby has one member
pass  api-servers    ready: the primary's (https://10.0.0.10:6443), the
                     standby's (https://10.1.0.10:6443)
pass  certificates   all 2 certificates are valid. The next one expires on
                     2027-04-15T08:00:00Z (in 90 days): etcd https://e:2379
pass  clocks         the clocks of 2 servers agree with this machine's
pass  machines       all Machines are running (2 on both clusters together)
pass  outside        no live object is known to have effects outside the
                     clusters
pass  conflicts      no conflicts were found
pass  filtered       no user data is filtered by its key, its lease or your
                     rules
pass  users          authentication is off in both etcds
pass  dns            acp.example.com points at 10.0.0.10, with a TTL of 60 s
pass  client-port    primary 10.0.0.10:2379: open, standby 10.1.0.1:2379: open

Everything passed.
";
    assert_eq!(text(&findings, Palette::PLAIN), expected);
}

#[test]
fn comparison_check_fails_on_missing_keys_and_points_out_machine_objects() {
    let case = with(|case| {
        case.comparison.compared = Compared::Now(comparison_with_missing_keys(&["/registry/configmaps/apps/c7"], None))
    });
    assert_found(
        &case,
        Check::Comparison,
        Level::Fail,
        &["1 key of the primary is missed", "apps/c7", "Do not switch", "app=etcd-sync"],
    );
    assert!(!worst_finding(&case, Check::Comparison).1.contains("MACHINES"));
    let machine = "/registry/platform.tkestack.io/machines/m1";
    let case = with(|case| {
        case.comparison.compared =
            Compared::Now(comparison_with_missing_keys(&["/a", "/b", "/c", "/d", "/e", machine], None))
    });
    assert_found(&case, Check::Comparison, Level::Fail, &["6 keys of", "/e and 1 more", "MACHINES ARE AMONG THEM"]);
}

#[test]
fn comparison_check_warns_on_standby_only_keys_and_fails_on_unverified_differences() {
    let surplus = Comparison { surplus: 1, surplus_keys: vec!["/x".into()], ..comparison_with_missing_keys(&[], None) };
    let case = with(|case| case.comparison.compared = Compared::Now(surplus));
    assert_found(&case, Check::Comparison, Level::Warn, &["only the standby has 1 key: /x", "prune"]);
    let case = with(|case| {
        case.comparison.compared = Compared::Now(Comparison { unproved: 3, ..comparison_with_missing_keys(&[], None) })
    });
    assert_found(&case, Check::Comparison, Level::Fail, &["3 differences were not examined"]);
}

#[test]
fn failed_comparison_falls_back_to_the_monitors_result() {
    let failed_comparison = |last| Compared::Failed { why: "no route to host".into(), last };
    let ended = Some(NOW_S as u64 * 1_000 - 185_000);
    for (purpose, level) in [(Purpose::Standalone, Level::Fail), (Purpose::Failover, Level::Warn)] {
        let contact = contact_ago(9, 165_000);
        let case = |last| {
            with(|case| {
                case.comparison.compared = failed_comparison(last);
                case.purpose = purpose;
                case.contact_ms = Some(contact.at_ms);
            })
        };
        assert_found(
            &case(LastComparison::NoMonitor),
            Check::Comparison,
            level,
            &["no route to host", "--monitor URL"],
        );
        let unknown = case(LastComparison::Unavailable("it has none".into()));
        assert_found(&unknown, Check::Comparison, level, &["has no result either (it has none)"]);
        let known = case(LastComparison::Available(comparison_with_missing_keys(&[], ended)));
        assert_found(
            &known,
            Check::Comparison,
            level,
            &["comparison, 20.0 s before the last contact with the primary: no key is missed (100"],
        );
        let known = case(LastComparison::Available(comparison_with_missing_keys(&["/lost"], ended)));
        assert_found(&known, Check::Comparison, Level::Fail, &["1 key of the primary is missed on the standby: /lost"]);
    }
}

#[test]
fn synchronizer_check_fails_unless_a_leader_streams() {
    let standby = |change: fn(&mut StandbyFact)| with(|case| change(case.standby.get_mut().unwrap()));
    let check = Check::Synchronizer;
    assert_found(&standby(|fact| fact.record.candidates.clear()), check, Level::Fail, &["no synchronizer is running"]);
    let paused = standby(|fact| {
        let paused = "the primary is empty".into();
        fact.record.condition =
            Some(Condition { reason: Default::default(), paused, since_ms: UnixMs::ZERO, holder: "a".into() });
    });
    assert_found(&paused, check, Level::Fail, &["replication is paused: the primary is empty", "etcd-sync status"]);
    let copying = standby(|fact| fact.record.checkpoint = checkpoint(Phase::Resync));
    assert_found(&copying, check, Level::Fail, &["resync is in progress"]);
    assert_found(
        &standby(|fact| fact.record.checkpoint = Fact::No),
        check,
        Level::Fail,
        &["the pair default has never"],
    );
    let without_followers = standby(|fact| fact.record.candidates.truncate(1));
    assert_found(&without_followers, check, Level::Pass, &["no other replica"]);
}

#[test]
fn lag_check_fails_unless_the_standby_catches_up_in_time() {
    let lag = |revisions, reached: Option<u64>, waited: u64| {
        let fact = LagFact {
            revisions,
            caught_up_in: reached.map(Duration::from_millis),
            waited: Duration::from_millis(waited),
        };
        with(|case| case.lag = Some(fact))
    };
    let check = Check::Lag;
    let stuck = lag(5, None, 10_000);
    assert_found(
        &stuck,
        check,
        Level::Fail,
        &["5 revisions behind, and did not catch up", "within 10.0 s", "--max-lag"],
    );
    assert_found(&lag(5, None, 0), check, Level::Fail, &["no synchronizer is running"]);
    assert_found(&lag(5, Some(11_000), 11_000), check, Level::Fail, &["within 11.0 s"]);
    assert_found(&lag(2_000, Some(900), 900), check, Level::Warn, &["2000 revisions", "many writes"]);
    assert_found(&lag(0, Some(0), 0), check, Level::Pass, &["is caught up"]);
    assert_found(&with(|case| case.lag = None), check, Level::Fail, &["cannot be measured"]);
}

#[test]
fn unreachable_primary_fails_except_before_a_failover() {
    let silent = |purpose| {
        with(|case| {
            case.purpose = purpose;
            stop_primary(case, "no answer within 5s");
            case.lag = None;
            case.history = Err(ReadError::Unreachable(Side::Primary)).into();
            let seen = contact_ago(48_220, 60_000);
            case.standby.get_mut().unwrap().record.primary_contact = Some(seen);
        })
    };
    for check in [Check::Lag, Check::Role] {
        assert_found(&silent(Purpose::Standalone), check, Level::Fail, &["no answer within 5s", "--primary-endpoints"]);
        assert_found(&silent(Purpose::Failover), check, Level::Warn, &["no answer within 5s"]);
    }
    let known =
        ["up to revision 48211 (checkpoint written 1.5 s ago). The primary was 9 revisions ahead of that 1m ago"];
    assert_found(&silent(Purpose::Failover), Check::Lag, Level::Warn, &known);
    assert_found(&silent(Purpose::Standalone), Check::Headroom, Level::Warn, &["the primary does not answer"]);
}

#[test]
fn unreachable_standby_fails_even_before_a_failover() {
    for purpose in [Purpose::Standalone, Purpose::Failover] {
        let case = with(|case| (case.standby, case.purpose) = (unreadable("refused"), purpose));
        for check in [Check::Synchronizer, Check::Lag, Check::Role] {
            assert_found(&case, check, Level::Fail, &["refused", "--standby-endpoints"]);
        }
    }
}

#[test]
fn low_headroom_warns_and_a_compacted_checkpoint_fails() {
    let history = |gone, time: u64| {
        let fact = HistoryFact { is_compacted: gone, revisions: 40, time: Some(Duration::from_secs(time)) };
        with(|case| case.history = known(fact))
    };
    assert_found(&history(false, 59), Check::Headroom, Level::Warn, &["in 59.0 s (40 revisions)"]);
    assert_found(&history(false, 60), Check::Headroom, Level::Pass, &["40 revisions"]);
    assert_found(&history(true, 60), Check::Headroom, Level::Fail, &["compacted"]);
}

#[test]
fn wrong_role_or_cluster_id_fails() {
    let check = Check::Role;
    let standby = |role: Option<&str>| with(|case| case.standby.get_mut().unwrap().record.role_entry = role.map(entry));
    for (role, part) in [
        (None, "has no role"),
        (Some("primary"), "already promoted"),
        (Some("demoted:r1"), "marked as a demoted primary by run r1"),
        (Some("odd"), "\"odd\""),
    ] {
        assert_found(&standby(role), check, Level::Fail, &[part]);
    }
    let primary = |change: fn(&mut PrimaryFact)| with(|case| change(case.primary.get_mut().unwrap()));
    assert_found(&primary(|fact| fact.cluster = ClusterId(0xb2)), check, Level::Fail, &["the same etcd cluster"]);
    assert_found(
        &primary(|fact| fact.cluster = ClusterId(0xc3)),
        check,
        Level::Fail,
        &["cluster c3", "from cluster a1"],
    );
    assert_found(
        &primary(|fact| fact.standby_of = vec!["x".into()]),
        check,
        Level::Fail,
        &["itself a standby (pair x)"],
    );
    let expected = ["may not watch all synchronized prefixes", "of the prefix /a/"];
    assert_found(
        &primary(|fact| fact.watch_denial = Some("it denies a watch of the prefix /a/".into())),
        check,
        Level::Fail,
        &expected,
    );
    let mut demoted = primary(|fact| fact.role = Role::Demoted { token: "r1".into() });
    assert_found(&demoted, check, Level::Fail, &["marked as demoted by another run (r1)"]);
    demoted.standby.get_mut().unwrap().record.open_run = Some(entry("r1"));
    assert_eq!(worst_finding(&demoted, check).0, Level::Pass);
    assert_eq!(worst_finding(&primary(|fact| fact.role = Role::Primary), check).0, Level::Pass);
}

#[test]
fn broken_api_server_fails_on_the_standby_and_warns_on_the_primary() {
    let failed = || ApiServerFact::Down(Unreadable::with_fix(ReadError::Failed("https://x: refused".into()), "fix it"));
    let check = Check::ApiServers;
    assert_found(&with(|case| case.api_servers.standby = failed()), check, Level::Fail, &["the standby's", "refused"]);
    assert_found(&with(|case| case.api_servers.primary = failed()), check, Level::Warn, &["the primary's", "Fix it"]);
    let unready = ApiServerFact::Answered { url: "https://x".into(), unready: Some("500: etcd failed".into()) };
    assert_found(&with(|case| case.api_servers.standby = unready), check, Level::Fail, &["not ready: 500", "/readyz"]);
    let unconfigured = |kubernetes| {
        with(|case| {
            case.kubernetes = Sides { primary: kubernetes, standby: kubernetes };
            case.api_servers.primary = ApiServerFact::NotConfigured;
            case.api_servers.standby = ApiServerFact::NotConfigured;
        })
    };
    assert_found(&unconfigured(true), check, Level::Warn, &["--primary-api-server", "--standby-api-server"]);
    assert_found(&unconfigured(false), check, Level::Pass, &["neither etcd holds Kubernetes"]);
}

#[test]
fn expired_certificates_fail_and_expiring_ones_warn() {
    let one =
        |days, usage| with(|case| case.certificates = vec![CertificateFact { usage, ..certificate("--x f", days) }]);
    let check = Check::Certificates;
    let identity = CertificateUse::Identity;
    assert_found(
        &one(-2, identity),
        check,
        Level::Fail,
        &["--x f expired on 2027-01-13T08:00:00Z (2 days ago", "CN=etcd"],
    );
    assert_found(&one(29, identity), check, Level::Warn, &["--x f expires on 2027-02-13", "in 29 days"]);
    assert_found(&one(31, identity), check, Level::Pass, &["--x f"]);
    let leftover = CertificateUse::Authority { others_valid: true };
    assert_found(&one(-2, leftover), check, Level::Warn, &["Other certificates in that file are valid"]);
    assert_found(&one(-2, CertificateUse::Authority { others_valid: false }), check, Level::Fail, &["Renew"]);
    let early = with(|case| case.certificates[0].found.as_mut().unwrap().not_before_s = NOW_S + 60);
    assert_found(&early, check, Level::Fail, &["not valid before"]);
    let broken = with(|case| case.certificates[0].found = Err(CertificateError::Encoding("not PEM".into())));
    assert_found(&broken, check, Level::Warn, &["not PEM"]);
    assert_found(&with(|case| case.certificates.clear()), check, Level::Pass, &["no TLS"]);
}

#[test]
fn clock_skew_counts_only_beyond_the_measurement_error() {
    let clock = |ahead_ms, accuracy_ms| {
        with(|case| case.connections.clocks = vec![ClockFact { server: "etcd e".into(), ahead_ms, accuracy_ms }])
    };
    let check = Check::Clocks;
    assert_found(&clock(2_400, 520), check, Level::Pass, &["the clock of etcd e agrees"]);
    assert_found(&clock(2_600, 520), check, Level::Warn, &["etcd e is 2.6 s ahead of"]);
    assert_found(&clock(-61_000, 500), check, Level::Fail, &["1m 1s behind", "NTP"]);
    assert_found(&with(|case| case.connections.clocks.clear()), check, Level::Pass, &["no other machine"]);
}

#[test]
fn inconsistent_etcd_members_block_switchover_but_not_failover() {
    let disagreement = || Agreement::Disagree { majority: vec!["a".into(), "b".into()], outliers: vec!["c".into()] };
    let case = with(|case| case.agreements.standby = known(disagreement()));
    let (level, text) = worst_finding(&case, Check::Members);
    assert_eq!(level, Level::Fail);
    assert!(
        text.contains("the standby's etcd") && text.contains("c differs") && text.contains("member remove"),
        "{text}"
    );
    let case = with(|case| (case.agreements.standby, case.purpose) = (known(disagreement()), Purpose::Failover));
    assert_eq!(worst_finding(&case, Check::Members).0, Level::Warn);
    // Members behind a load balancer cause no warning.
    let case = with(|case| case.agreements.primary = known(Agreement::NotCompared("load balancer".into())));
    assert_eq!(worst(&check_all(&case)), Level::Pass);
}

#[test]
fn preflight_lists_resources_with_external_effects_and_warns_about_unclassified_ones() {
    let text_of = |outside: Result<OutsideFact, ReadError>| {
        let is_known = outside.as_ref().is_ok_and(|fact| fact.without_profile.is_empty());
        let case = with(|case| case.outside = outside.into());
        assert_eq!(worst(&check_all(&case)), if is_known { Level::Pass } else { Level::Warn });
        worst_finding(&case, Check::Outside).1
    };
    let counts = ["cronjobs.batch", "services of type LoadBalancer"].map(|name| (name.to_owned(), 3));
    let expected_text = "cronjobs.batch (3), services of type LoadBalancer (3) are live, so a controller that runs and is not held can \
         act on them. Hold it with --hold-controller, or do not let its namespace run";
    assert_eq!(text_of(Ok(OutsideFact { acting: counts.into(), ..OutsideFact::default() })), expected_text);
    assert!(text_of(Ok(OutsideFact::default())).starts_with("no live object"));
    let unknown = OutsideFact { without_profile: vec!["widgets.example.com".into()], ..OutsideFact::default() };
    assert!(text_of(Ok(unknown)).starts_with("widgets.example.com have no profile"));
    assert!(text_of(Err(ReadError::Failed("no answer".into()))).contains("not known"));
}

#[test]
fn machine_that_is_not_running_fails_the_check() {
    let primary = |fact| with(|case| case.machines.primary = fact);
    let check = Check::Machines;
    let machine = |name: &str, phase: &str| Machine { name: name.into(), phase: phase.into() };
    let with_unready_machine = primary(known(MachinesFact::Listed(vec![
        machine("m1", "Running"),
        machine("m2", "Initializing"),
        machine("m3", ""),
    ])));
    assert_found(
        &with_unready_machine,
        check,
        Level::Fail,
        &["2 Machines are not running on the primary: m2 (Initializing), m3 (no phase)"],
    );
    let failed = |fix| primary(Err(Unreadable { fix, ..ReadError::Failed("403".into()).into() }).into());
    assert_found(&failed(None), check, Level::Warn, &["cannot be read (403)", "the configured token"]);
    let flag = "set --primary-api-token-file: no token is configured".to_owned();
    assert_found(&failed(Some(flag)), check, Level::Warn, &["cannot be read (403)", "Set --primary-api-token-file:"]);
    let unconfigured = |stored| primary(known(MachinesFact::Stored(stored)));
    assert_found(&unconfigured(known(2)), check, Level::Warn, &["the primary's 2 Machines", "--primary-api-server"]);
    assert_found(&unconfigured(unreadable("refused")), check, Level::Warn, &["Machines (if any) cannot be checked"]);
    assert_found(&unconfigured(known(0)), check, Level::Pass, &["there are no Machines"]);
}

#[test]
fn domain_that_points_at_neither_cluster_fails() {
    let answers = |answers: Vec<Answer>| with(|case| case.dns.get_mut().unwrap().as_mut().unwrap().answers = answers);
    let check = Check::Dns;
    let owner = ServerKind::Authoritative;
    let resolver = ServerKind::Resolver;
    let unrelated_answers = answers(vec![answer(owner, "10.9.9.9", 60)]);
    assert_found(
        &unrelated_answers,
        check,
        Level::Fail,
        &["points at 10.9.9.9", "neither the primary's address (10.0.0.10)"],
    );
    assert_found(
        &answers(vec![answer(owner, "10.1.0.10", 60)]),
        check,
        Level::Warn,
        &["already points at the standby"],
    );
    assert_found(
        &answers(vec![answer(owner, "10.0.0.10", 301)]),
        check,
        Level::Warn,
        &["a TTL of 301 s", "Lower the TTL"],
    );
    let answering = |kind, result| Answer { result, ..answer(kind, "10.0.0.10", 1) };
    let silent = |kind| answers(vec![answering(kind, Err("refused".into()))]);
    assert_found(&silent(owner), check, Level::Fail, &["authoritative server 10.0.0.53:53", "refused"]);
    assert_found(&silent(resolver), check, Level::Warn, &["the resolver"]);
    let nothing = answering(owner, Ok(Records::default()));
    assert_found(&answers(vec![nothing]), check, Level::Fail, &["has no address"]);
    let alias = answering(owner, Ok(Records { alias: Some("b.example.com".into()), ..Records::default() }));
    let with_alias = answers(vec![alias.clone(), answer(resolver, "10.0.0.10", 9)]);
    assert_found(&with_alias, check, Level::Pass, &["points at 10.0.0.10"]);
    assert_found(&answers(vec![alias]), check, Level::Warn, &["no name server"]);
    assert_found(&answers(vec![]), check, Level::Warn, &["no name server"]);
    assert_found(&with(|case| case.dns = known(None)), check, Level::Pass, &["--domain"]);
    let mut unconfigured = answers(vec![answer(owner, "10.9.9.9", 60)]);
    unconfigured.dns.get_mut().unwrap().as_mut().unwrap().from.clear();
    assert_eq!(worst_finding(&unconfigured, check).0, Level::Pass);
}

#[test]
fn closed_client_port_fails_only_while_streaming() {
    let closed = |change: fn(&mut SwitchObservation)| {
        with(|case| {
            case.connections.ports[0].connect_error = Some("refused".into());
            change(case);
        })
    };
    let check = Check::ClientPort;
    assert_found(
        &closed(|_| {}),
        check,
        Level::Fail,
        &["primary 10.0.0.10:2379: closed", "a synchronizer streams from the primary, but"],
    );
    let stopped = closed(|case| case.standby.get_mut().unwrap().record.candidates.clear());
    assert_found(&stopped, check, Level::Pass, &["primary 10.0.0.10:2379: closed, standby 10.1.0.1:2379: open"]);
}

#[test]
fn low_standby_revision_fails_only_a_switchover() {
    let at = |purpose| {
        with(|case| {
            case.purpose = purpose;
            case.standby.get_mut().unwrap().record.revision = StandbyRevision(51_940);
        })
    };
    assert_found(&at(Purpose::Switchover), Check::Revisions, Level::Fail, &["must be restarted", "--accept revisions"]);
    assert_found(&at(Purpose::Standalone), Check::Revisions, Level::Warn, &["`etcd-sync revisions`"]);
    let mut gone = at(Purpose::Failover);
    stop_primary(&mut gone, "refused");
    assert_found(&gone, Check::Revisions, Level::Warn, &["primary 48211", "after the failover"]);
    let mut plain = at(Purpose::Switchover);
    plain.kubernetes = Sides { primary: false, standby: false };
    assert_eq!(worst_finding(&plain, Check::Revisions).0, Level::Pass);
}

#[test]
fn preflight_warns_about_conditions_that_would_block_a_later_failover() {
    let now_ms = NOW_S as u64 * 1_000;
    let fresh = || comparison_with_missing_keys(&[], Some(now_ms - 60_000));
    let ready = || FailoverFact { last: LastComparison::Available(fresh()), has_history: known(true), proxy: None };
    let last = |last| FailoverFact { last, ..ready() };
    let case = |fact| with(|case| case.failover = known(fact));
    assert_found(&case(ready()), Check::Failover, Level::Pass, &["no key is missed"]);
    for (fact, parts) in [
        (last(LastComparison::NoMonitor), ["no monitor has recorded", "etcd-sync-monitor"]),
        (last(LastComparison::Unavailable("refused".into())), ["no result (refused)", "etcd-sync-monitor"]),
        (
            last(LastComparison::Available(comparison_with_missing_keys(&[], Some(now_ms - 901_000)))),
            ["too old", "etcd-sync-monitor"],
        ),
        (last(LastComparison::Available(Comparison { unproved: 2, ..fresh() })), ["2 differences", "--check-timeout"]),
        (
            last(LastComparison::Available(Comparison { missed: 1, ..fresh() })),
            ["lists 1 missed key", "next comparison"],
        ),
        (FailoverFact { has_history: known(false), ..ready() }, ["compacted history", "--accept-unchecked"]),
        (FailoverFact { has_history: unreadable("denied"), ..ready() }, ["not known", "denied"]),
        (FailoverFact { proxy: Some("http://hub".into()), ..ready() }, ["http://hub", "--despite-live-primary"]),
    ] {
        assert_found(&case(fact), Check::Failover, Level::Warn, &parts);
    }
    let mut open = case(ready());
    open.standby.get_mut().unwrap().record.open_run = Some(entry("r1"));
    assert_found(&open, Check::Failover, Level::Warn, &["run r1 is not finished", "`etcd-sync status`"]);
}

#[test]
fn reviewed_flag_suppresses_warnings_by_id() {
    let case = with(|case| {
        case.comparison.compared = Compared::Now(Comparison {
            surplus: 1,
            surplus_keys: vec!["/x".into()],
            ..comparison_with_missing_keys(&[], None)
        });
        case.standby.get_mut().unwrap().saved = 2;
        case.filtered.get_mut().unwrap().counts = [(Cause::Lease, 20), (Cause::DefaultNamespace, 1)].into();
        case.outside.get_mut().unwrap().without_profile = vec!["widgets.example.com".into()];
        case.connections.clocks = vec![ClockFact { server: "etcd e".into(), ahead_ms: 2_600, accuracy_ms: 0 }];
        case.certificates = vec![certificate("--x f", 29)];
        case.dns.get_mut().unwrap().as_mut().unwrap().answers = vec![answer(ServerKind::Resolver, "10.0.0.10", 301)];
    });
    let open_warnings = |entries: &[String]| {
        let mut findings = check_all(&case);
        // Matching must not depend on the current wording.
        findings.iter_mut().for_each(|finding| finding.evidence.clear());
        apply_reviews(&mut findings, entries);
        findings.into_iter().filter_map(|finding| Some(finding.warning?.id.name())).collect::<Vec<_>>()
    };
    for (check, id) in [
        ("check", "surplus-keys"),
        ("synchronizer", "saved-values"),
        ("filtered", "leased-keys"),
        ("filtered", "default-namespace"),
        ("outside", "no-profile"),
        ("clocks", "clock-skew"),
        ("certificates", "expires-soon"),
        ("dns", "long-ttl"),
    ] {
        let mut others = open_warnings(&[]);
        others.remove(others.iter().position(|open| *open == id).expect(id));
        assert_eq!(open_warnings(&[format!("{check}:{id}")]), others, "{id}");
    }
}

#[test]
fn each_lack_in_the_opposite_direction_has_one_warning() {
    let reverse = |change: fn(&mut ReverseFact)| with(|case| change(case.reverse.get_mut().unwrap()));
    let without_key = with(|case| {
        case.copy.signers.get_mut().unwrap().as_mut().unwrap().standby.keys.insert("new".into());
    });
    let without_rights = reverse(|fact| {
        fact.api_rights = known(Some(ApiRights { missing: vec!["list all resources", "run commands"], user: "--x" }));
    });
    for (case, expected) in [
        (reverse(|fact| fact.may_write = known(false)), "etcd-sync-writer"),
        (without_rights, "list all resources, run commands"),
        (without_key, "sa.pub"),
        (reverse(|fact| fact.lacks_dns_addresses = true), "dns-from"),
    ] {
        let (level, text) = worst_finding(&case, Check::Reverse);
        assert!(level == Level::Warn && text.contains(expected) && !text.contains(" | "), "{text}");
    }
    let mut unconfigured = reverse(|fact| fact.api_rights = known(None));
    assert_found(&unconfigured, Check::Reverse, Level::Pass, &["not checked"]);
    unconfigured.kubernetes.primary = false;
    assert_found(&unconfigured, Check::Reverse, Level::Pass, &["also suffice"]);
}
