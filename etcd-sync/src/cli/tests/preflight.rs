use etcd_sync_model::findings::Purpose;

use super::parse_command;
use crate::cli::invocation::CommandConfig;
use crate::commands::preflight::flags::PreflightConfig;

fn preflight(args: &[&str], variables: &[(&str, &str)]) -> Result<PreflightConfig, String> {
    match parse_command(&["--primary-endpoints=p", "--standby-endpoints=s", "preflight"], args, variables)? {
        CommandConfig::Preflight(preflight) => Ok(preflight),
        other => panic!("{other:?}"),
    }
}

#[test]
fn preflight_limits_have_the_expected_defaults() {
    let parsed = preflight(&[], &[]).unwrap();
    let limits = parsed.readiness.limits;
    assert_eq!(
        (limits.max_lag.as_secs(), limits.min_headroom.as_secs(), limits.certificate_warning.as_secs()),
        (10, 60, 30 * 86_400)
    );
    assert_eq!((parsed.purpose, parsed.readiness.timeout.as_secs()), (Purpose::Standalone, 60));
    assert!(parsed.readiness.monitor.is_none() && !parsed.readiness.allow_unproved_encryption);
}

#[test]
fn valid_flags_are_parsed_and_invalid_ones_refused() {
    let parsed = preflight(
        &["--for=failover", "--monitor=http://[fd00::1]:8081/", "--dns-from=10.0.0.1,fd00::2"],
        &[("ETCD_SYNC_MONITOR_TOKEN_FILE", "/token"), ("ETCD_SYNC_MAX_LAG", "2s")],
    )
    .unwrap();
    let monitor = parsed.readiness.monitor.unwrap();
    assert_eq!((monitor.url.as_str(), monitor.token_file.is_some()), ("http://[fd00::1]:8081", true));
    assert_eq!((parsed.purpose, parsed.readiness.limits.max_lag.as_secs()), (Purpose::Failover, 2));
    assert_eq!(parsed.readiness.dns_from.len(), 2);
    for (bad, expected) in [
        ("--monitor=monitor:80", "expected http://HOST"),
        ("--for=fun", "possible values: switchover, failover, drill"),
        ("--dns-from=vip", "invalid IP address"),
        ("--max-lag=1h", "expected a duration from 100ms to 10m"),
        ("--monitor-token-file=/t", "--monitor"),
    ] {
        let error = preflight(&[bad], &[]).unwrap_err();
        assert!(error.contains(expected), "{bad}: {error}");
    }
}
