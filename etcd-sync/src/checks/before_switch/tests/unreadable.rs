//! No failed read becomes a pass.

use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Check, Level, Observed, Purpose};
use etcd_sync_model::read_error::ReadError;

use super::fixture::{INJECTED, Reads, healthy, observe};
use super::{assert_found, known, stop_primary, unreadable, with, worst_finding};
use crate::checks::before_switch::api_servers::ApiServerFact;
use crate::checks::before_switch::{CHECKS, SwitchObservation, check_all, run_check};

/// Calls `test` with each fact unreadable in turn, and with the checks that use it.
fn for_each_unreadable_fact(test: impl Fn(SwitchObservation, &[Check])) {
    let all = Reads::default();
    observe(&all);
    for (position, users) in all.users.into_inner().into_iter().enumerate() {
        test(observe(&Reads { failing: Some(position), ..Reads::default() }), users);
    }
}

#[test]
fn no_check_passes_without_a_fact_that_it_uses() {
    let healthy = healthy();
    for_each_unreadable_fact(|seen, users| {
        for &(check, stage) in CHECKS {
            let findings = run_check(&seen, check, stage);
            if findings != run_check(&healthy, check, stage) {
                assert!(!findings.is_empty(), "{check:?} is silent");
                assert!(findings.iter().all(|finding| finding.level > Level::Pass), "{findings:#?}");
            }
        }
        for &check in users {
            let (level, text) = worst_finding(&seen, check);
            let shows_cause = text.contains(INJECTED) || matches!(check, Check::Volumes | Check::Machines);
            assert!(level > Level::Pass && shows_cause, "{check:?}: {text}");
        }
    });
}

#[test]
fn only_an_unreadable_standby_stops_a_failover() {
    for_each_unreadable_fact(|seen, users| {
        let findings = check_all(&SwitchObservation { purpose: Purpose::Failover, ..seen });
        let fails = findings.iter().any(|finding| finding.level == Level::Fail);
        assert_eq!(fails, users.contains(&Check::Synchronizer), "{users:?}: {findings:#?}");
    });
}

#[test]
fn dead_primary_gives_a_failover_nothing_to_show_and_no_pass_about_it() {
    fn down<T>() -> Observed<T> {
        Err(ReadError::Unreachable(Side::Primary)).into()
    }
    let case = with(|case| {
        case.purpose = Purpose::Failover;
        stop_primary(case, "refused");
        case.history = down();
        case.filtered = down();
        case.has_v2_keys = down();
        case.accounts = down();
        case.copy.prefixes = down();
        case.copy.links = down();
        case.copy.primary_api = down();
        case.copy.signers = down();
        case.copy.primary_members = down();
    });
    for finding in check_all(&case) {
        let needs_primary = matches!(finding.check, Check::EtcdVersions | Check::Quota | Check::Users | Check::Role);
        assert!(finding.is_expected_in_failover || finding.level == Level::Pass && !needs_primary, "{finding:?}");
    }
}

#[test]
fn unreadable_v2_keys_are_a_warning() {
    // etcd 3.5.26 closes the connection although it has such keys (etcd-io/etcd#21249).
    let case = with(|case| case.has_v2_keys = unreadable("no HTTP response"));
    assert_found(
        &case,
        Check::Filtered,
        Level::Warn,
        &["not known whether the primary has keys of the v2 API (no HTTP"],
    );
    assert_found(&with(|case| case.has_v2_keys = known(true)), Check::Filtered, Level::Warn, &["not synchronized"]);
}

#[test]
fn lease_is_needed_if_the_standby_has_no_configured_api_server() {
    let case = with(|case| {
        case.api_servers.standby = ApiServerFact::NotConfigured;
        case.has_api_server = unreadable("refused");
    });
    assert_found(
        &case,
        Check::ApiServers,
        Level::Warn,
        &["not known whether an API server runs on the standby (refused)"],
    );
}
