use std::time::Duration;

use etcd_sync_dns::flags::DnsChange;
use etcd_sync_dns::plan::NameServer;

use super::{File, parse_command};
use crate::cli::invocation::CommandConfig;
use crate::commands::dns::flags::{DnsAction, DnsCommandConfig};
use crate::flags::confirm::ConfirmArgs;
use crate::flags::output::TableOutput;

fn config(args: &[&str], variables: &[(&str, &str)]) -> Result<DnsCommandConfig, String> {
    match parse_command(&["dns"], args, variables)? {
        CommandConfig::Dns(dns) => Ok(dns),
        other => panic!("{other:?}"),
    }
}

const NAME: [&str; 2] = ["--domain=Global.Example.com.", "--dns-address=10.0.0.2,fd00::2"];

#[test]
fn dns_verify_needs_only_a_domain_and_an_address() {
    let parsed = config(&[&["verify"], &NAME[..]].concat(), &[]).unwrap();
    let target = parsed.dns.target.unwrap();
    assert_eq!((target.name.as_str(), target.addresses.len(), target.ttl_s), ("global.example.com", 2, 60));
    assert_eq!((parsed.dns.change, parsed.dns.verify_timeout), (DnsChange::Manual, Duration::from_secs(300)));
    assert_eq!(parsed.action, DnsAction::Verify);
}

#[test]
fn nested_subcommand_reads_flags_variables_and_file() {
    let file = File::new("dns-server: '[fd00::53]:5353'\ndns-zone: example.com\ndns-ttl: 30\nyes: true\nlink: filed\n");
    let flag = file.flag();
    let variables = [
        ("ETCD_SYNC_DNS_TTL", "2m"),
        ("ETCD_SYNC_DOMAIN", "a.example.com"),
        ("ETCD_SYNC_DNS_ADDRESS", "10.0.0.2,10.0.0.3"),
        ("ETCD_SYNC_DNS_RESOLVER", ""),
    ];
    let parsed = config(&["switch", &flag, "--domain=b.example.com", "-o", "json"], &variables).unwrap();
    let target = parsed.dns.target.unwrap();
    assert_eq!((target.name.as_str(), target.addresses.len(), target.ttl_s), ("b.example.com", 2, 120));
    let server = NameServer { host: "fd00::53".into(), port: 5353 };
    assert_eq!(server.to_string(), "[fd00::53]:5353");
    assert_eq!(parsed.dns.change, DnsChange::Update { server, zone: "example.com".into(), key_file: None });
    let confirm = ConfirmArgs { output: TableOutput::Json, dry_run: false, yes: false };
    assert_eq!((parsed.action, parsed.output), (DnsAction::Switch(confirm), TableOutput::Json));
    // The error for an invalid value names its source.
    let error = config(&["verify"], &[("ETCD_SYNC_DNS_TTL", "0")]).unwrap_err();
    assert!(error.starts_with("ETCD_SYNC_DNS_TTL: ") && error.contains("from 1s to 1d"), "{error}");
}

#[test]
fn incomplete_or_invalid_dns_flags_are_rejected() {
    for (given, part) in [
        (&[][..], "--domain is missing (ETCD_SYNC_DOMAIN"),
        (&["--domain=a.b"], "--dns-address is missing"),
        (&["--dns-address=10.0.0.1"], "--dns-address does nothing without --domain"),
        (&["--dns-command=x"], "--dns-command does nothing without --domain"),
        (&[NAME[0], NAME[1], "--dns-server=ns1"], "--dns-zone is missing"),
        (&[NAME[0], NAME[1], "--dns-tsig-key-file=f"], "--dns-tsig-key-file does nothing without --dns-server"),
        (&[NAME[0], NAME[1], "--dns-server=n", "--dns-zone=com", "--dns-command=x"], "are both set"),
        (&[NAME[0], NAME[1], "--dns-zone=example.org"], "is not in the zone example.org"),
        (&["--domain=*.b"], "expected a domain name"),
        (&[NAME[0], "--dns-address=ns1"], "expected an IP address"),
        (&[NAME[0], NAME[1], "--dns-server=a:0"], "expected HOST or HOST:PORT"),
        (&[NAME[0], NAME[1], "--dns-ttl=soon"], "expected a TTL"),
    ] {
        let error = config(&[&["switch"], given].concat(), &[]).unwrap_err();
        assert!(error.contains(part), "{given:?}: {error}");
    }
    assert!(config(&[], &[]).is_err());
}
