//! The checks before a copy.

use common_etcd::Quota;
use etcd_sync_model::findings::{Check, Finding, Level, Observed, Unreadable};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::preflight::copy::{networks, prefix, rules};
use etcd_sync_pair::preflight::sources::api_servers::Discovery;
use etcd_sync_pair::preflight::sources::members::{Member, Members};
use etcd_sync_pair::preflight::sources::prefixes::PrefixFact;
use etcd_sync_pair::preflight::sources::samples::{Decrypts, Sample};

use super::fixture::member;
use super::{assert_found, known, with, worst_finding};
use crate::checks::before_switch::{SwitchObservation, check_copy};

fn findings_of(case: &SwitchObservation, check: Check) -> Vec<Finding> {
    check_copy(&case.copy).into_iter().filter(|finding| finding.check == check).collect()
}

#[test]
fn different_prefixes_fail_and_an_empty_standby_warns() {
    let case = |primary, standby, others: &[&str]| {
        let input = prefix::Input {
            prefixes: vec![PrefixFact { prefix: "/registry/".into(), primary, standby }],
            other_prefixes: others.iter().map(|&other| other.to_owned()).collect(),
            ..Default::default()
        };
        with(|case| case.copy.prefixes = known(input))
    };
    assert_found(&case(true, true, &["/other/"]), Check::Prefix, Level::Pass, &[]);
    assert_found(&case(false, false, &["/other/"]), Check::Prefix, Level::Pass, &[]);
    assert_found(&case(true, false, &[]), Check::Prefix, Level::Warn, &[]);
    let parts = ["/kubernetes.io/", "--etcd-prefix"];
    assert_found(&case(true, false, &["/kubernetes.io/"]), Check::Prefix, Level::Fail, &parts);
}

#[test]
fn warns_only_about_scope_rules_that_match_no_keys() {
    let levels = |idle: Option<&[&str]>| {
        let ineffective_rules = idle.map(|rules| rules.iter().map(|rule| (*rule).to_owned()).collect());
        let case = with(|case| case.copy.rules = known(rules::Input { ineffective_rules, ..Default::default() }));
        Vec::from_iter(findings_of(&case, Check::Rules).iter().map(|finding| finding.level))
    };
    assert_eq!(levels(None), []);
    assert_eq!(levels(Some(&[])), [Level::Pass]);
    assert_eq!(levels(Some(&["exclude a", "exclude b"])), [Level::Warn, Level::Warn]);
}

#[test]
fn service_networks_are_reported_only_if_they_differ() {
    let found = |primary: &[&str], standby: &[&str]| {
        let to_strings = |addresses: &[&str]| addresses.iter().map(|&address| address.to_owned()).collect();
        let first_addresses = [to_strings(primary), to_strings(standby)];
        let case = with(|case| case.copy.networks = known(networks::Input { first_addresses, missing: Vec::new() }));
        findings_of(&case, Check::Networks).pop().map(|finding| finding.evidence)
    };
    assert_eq!(found(&["10.96.0.1"], &["10.96.0.1"]), None);
    assert_eq!(found(&["10.96.0.1"], &[]), None, "the standby has no Kubernetes data");
    let evidence = found(&["10.96.0.1", "fd00::1"], &["10.4.0.1"]).unwrap();
    assert!(evidence.contains("10.96.0.1 and fd00::1") && evidence.contains("10.4.0.1"), "{evidence}");
}

type Api = Observed<Option<Discovery>>;

fn api(version: &str, served: &[&str]) -> Api {
    known(Some(Discovery { version: version.into(), served: served.iter().map(|&one| one.to_owned()).collect() }))
}

fn versions(primary: Api, standby: Api, stored: &[(&str, &str)]) -> (Level, String) {
    let sample = |&(resource, version): &(&str, &str)| Sample {
        key: format!("/registry/{resource}/a"),
        resource: resource.into(),
        is_written_locally: true,
        encrypted_by: None,
        decrypts: Decrypts::NotTried,
        key_use: None,
        api_version: Some(version.into()),
    };
    let case = with(|case| {
        case.copy.primary_api = primary;
        case.copy.standby_api = standby;
        case.copy.encryption.get_mut().unwrap().primary_samples = stored.iter().map(sample).collect();
    });
    worst_finding(&case, Check::ApiVersions)
}

#[test]
fn version_skew_and_unserved_versions_warn() {
    let old = &["v1", "apps/v1"];
    let new = &["v1", "apps/v1", "apps/v2"];
    let failed = Err(Unreadable::with_fix(ReadError::Failed("refused".into()), "check the token")).into();
    let stored = [("secrets", "v1"), ("deployments", "apps/v2")];
    assert_eq!(versions(known(None), known(None), &stored).1, "not checked");
    let expected = "the primary's API versions cannot be read (refused). Check the token";
    assert_eq!(versions(failed, known(None), &stored), (Level::Warn, expected.into()));
    assert_eq!(versions(api("v1.34.4", old), api("v1.34.1+k3s1", old), &stored[..1]).0, Level::Pass);
    assert_eq!(versions(api("v1.34.4", old), api("v1.36.3", new), &stored[..1]).0, Level::Warn);
    let (level, text) = versions(api("v1.34.4", new), api("v1.34.4", old), &stored);
    assert!(level == Level::Warn && text.contains("deployments as apps/v2") && text.contains("are paused"), "{text}");
    assert!(text.contains("--rule 'exclude deployments'") && !text.contains("secrets"), "{text}");
    assert_eq!(versions(api("v1.34.4", old), api("v1.34.4", old), &stored).0, Level::Warn);
    // Every API server stores CRDs in this version, and none serves it.
    let crds = [("apiextensions.k8s.io/customresourcedefinitions", "apiextensions.k8s.io/v1beta1")];
    assert_eq!(versions(known(None), api("v1.34.4", old), &crds).0, Level::Pass);
    assert_eq!(versions(api("nonsense", old), api("nonsense", old), &[]).0, Level::Warn);
}

#[test]
fn quota_fails_only_if_the_data_cannot_fit() {
    let given = |mebibytes: i64| Some(Quota { bytes: mebibytes << 20, is_assumed: false });
    let quota = |is_first_sync, primary, standby, quota| {
        let case = with(|case| {
            case.copy.is_first_sync = is_first_sync;
            case.copy.primary_members = known(Members { list: vec![member(primary)], quota: None });
            case.copy.standby_members = known(Members { list: vec![member(standby)], quota });
        });
        worst_finding(&case, Check::Quota)
    };
    assert_eq!(quota(true, 100, 100, given(2048)).0, Level::Pass);
    assert_eq!(quota(true, 1900, 200, given(2048)).0, Level::Warn);
    assert_eq!(quota(true, 1900, 200, given(8192)).0, Level::Pass);
    let (level, text) = quota(true, 3000, 200, given(2048));
    assert!(level == Level::Fail && text.contains("3000 MiB") && text.contains("--quota-backend-bytes"), "{text}");
    assert_eq!(quota(false, 3000, 200, given(2048)).0, Level::Warn);
    let (level, text) = quota(true, 3000, 200, Some(Quota { bytes: 2 << 30, is_assumed: true }));
    assert!(level == Level::Fail && text.contains("(assumed) 2048 MiB") && text.contains("give etcd-sync"), "{text}");
    assert_eq!(quota(true, 3000, 200, None).0, Level::Pass);
}

#[test]
fn standby_alarms_fail_while_primary_alarms_and_version_bugs_warn() {
    let alarmed = |alarm: &str| Member { alarms: vec![format!("memberID:1 alarm:{alarm} ")], ..member(1) };
    let on_standby = |member| with(|case| case.copy.standby_members.get_mut().unwrap().list.push(member));
    assert_found(&on_standby(alarmed("NOSPACE")), Check::Alarms, Level::Fail, &["etcdctl alarm disarm"]);
    assert_found(&on_standby(alarmed("CORRUPT")), Check::Alarms, Level::Fail, &["CORRUPT"]);
    let on_primary = with(|case| case.copy.primary_members.get_mut().unwrap().list.push(alarmed("NOSPACE")));
    assert_found(&on_primary, Check::Alarms, Level::Warn, &["the primary's etcd has raised alarms"]);
    let old = on_standby(Member { version: "3.5.0".into(), ..member(1) });
    assert_found(&old, Check::EtcdVersions, Level::Warn, &["standby member http://a:1: etcd 3.5.0 has known bugs"]);
}
