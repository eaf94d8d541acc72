//! The flags for the platform's domain.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use common_runtime::config::ConfigError;
use common_runtime::flags::{address, duration, duration_or_never, host_port, non_empty_text};
use etcd_sync_config::SOURCES;

pub use crate::plan::DnsChange;
use crate::plan::{self, NameServer, Target};

const DEFAULT_TTL_S: u32 = 60;

/// Flags for switching and verifying the domain.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "DNS")]
pub struct DnsArgs {
    /// Domain name at which users reach the platform
    #[arg(long, value_name = "NAME", value_parser = domain)]
    pub domain: Option<String>,

    /// New addresses of the domain.
    ///
    /// List every IPv4 and IPv6 address that --domain must have after the switch, usually the standby's virtual IP.
    /// Comma-separated or repeated.
    #[arg(long, value_name = "IP,...", value_delimiter = ',', value_parser = address)]
    pub dns_address: Vec<IpAddr>,

    /// TTL of the new records.
    ///
    /// In seconds or as a duration, from 1s to 1d. Default: 60s. If it is set, `dns switch` also changes the TTL of
    /// addresses that are correct.
    #[arg(long, value_name = "TTL", value_parser = ttl)]
    pub dns_ttl: Option<u32>,

    /// Name server that accepts updates (RFC 2136).
    ///
    /// This is the primary server of the zone. Without --dns-server or --dns-command, the command shows the change and
    /// waits until you have made it.
    #[arg(long, value_name = "HOST[:PORT]", value_parser = name_server)]
    pub dns_server: Option<NameServer>,

    /// Zone that contains the domain.
    ///
    /// Required with --dns-server. Otherwise it is found by DNS queries.
    #[arg(long, value_name = "NAME", value_parser = domain)]
    pub dns_zone: Option<String>,

    /// TSIG key that signs the updates.
    ///
    /// The format is that of tsig-keygen. Without a key, updates are not signed.
    #[arg(long, value_name = "FILE")]
    pub dns_tsig_key_file: Option<PathBuf>,

    /// Shell command that changes the records.
    ///
    /// It runs as `sh -c COMMAND`, and `"$@"` is `ACTION NAME ADDRESS...`. It also gets the variables
    /// ETCD_SYNC_DNS_ACTION (set or remove), ETCD_SYNC_DNS_NAME, ETCD_SYNC_DNS_ADDRESSES (comma-separated),
    /// ETCD_SYNC_DNS_TTL (seconds), ETCD_SYNC_DNS_OLD_ADDRESSES (empty if unknown) and ETCD_SYNC_DNS_RUN. It must be
    /// safe to run twice. Any exit code other than 0 is a failure.
    #[arg(long, value_name = "COMMAND", value_parser = non_empty_text)]
    pub dns_command: Option<String>,

    /// Time limit of --dns-command.
    ///
    /// From 1s to 1h.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = duration("1s", "1h"))]
    pub dns_command_timeout: Duration,

    /// Authoritative servers to query.
    ///
    /// Default: --dns-server and the servers in the zone's NS records. Comma-separated or repeated.
    #[arg(long, value_name = "HOST[:PORT],...", value_delimiter = ',', value_parser = name_server)]
    pub dns_authoritative: Vec<NameServer>,

    /// Resolvers to query.
    ///
    /// Default: those in /etc/resolv.conf. Comma-separated or repeated.
    #[arg(long, value_name = "HOST[:PORT],...", value_delimiter = ',', value_parser = name_server)]
    pub dns_resolver: Vec<NameServer>,

    /// How long to wait for the new addresses.
    ///
    /// The command waits until all servers and resolvers return them. From 1s to 1d; 0 queries only once.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration_or_never("1s", "1d"))]
    pub dns_verify_timeout: Duration,
}

#[derive(Clone, Debug)]
pub struct DnsConfig {
    /// The domain and its new addresses; `None` skips all DNS steps.
    pub target: Option<Target>,
    /// The target's TTL is the operator's choice, and not the default.
    pub is_ttl_set: bool,
    pub change: DnsChange,
    /// The domain's zone. Always set for [`DnsChange::Update`].
    pub zone: Option<String>,
    /// Authoritative servers to query. If empty: the update server and those in the zone's NS records.
    pub authoritative: Vec<NameServer>,
    /// Resolvers to query. If empty, those in `/etc/resolv.conf` are used.
    pub resolvers: Vec<NameServer>,
    /// How long to wait until all servers return the new addresses; zero queries once.
    pub verify_timeout: Duration,
}

impl DnsConfig {
    /// Validates the combination of flags.
    pub fn new(args: DnsArgs) -> Result<DnsConfig, ConfigError> {
        let flag_presence = [
            ("dns-address", !args.dns_address.is_empty()),
            ("dns-server", args.dns_server.is_some()),
            ("dns-zone", args.dns_zone.is_some()),
            ("dns-tsig-key-file", args.dns_tsig_key_file.is_some()),
            ("dns-command", args.dns_command.is_some()),
            ("dns-authoritative", !args.dns_authoritative.is_empty()),
            ("dns-resolver", !args.dns_resolver.is_empty()),
        ];
        // Refuse DNS flags without `--domain`, because a switch would silently skip the intended DNS change.
        if let (None, Some((flag, _))) = (&args.domain, flag_presence.iter().find(|(_, given)| *given)) {
            return Err(ConfigError::Requires { given: (*flag).to_owned(), missing: "domain".to_owned() });
        }
        if args.domain.is_some() && args.dns_address.is_empty() {
            let what = "every address that the domain must have after the switch, such as the standby's virtual IP";
            return Err(SOURCES.missing("dns-address", what));
        }
        let target = args.domain.map(|name| Target {
            name,
            addresses: args.dns_address.into_iter().collect(),
            ttl_s: args.dns_ttl.unwrap_or(DEFAULT_TTL_S),
        });
        if let (Some(target), Some(zone)) = (&target, &args.dns_zone) {
            let wrong = |error: plan::NotInZone| ConfigError::Value {
                origin: "--domain, --dns-zone".to_owned(),
                problem: error.to_string(),
            };
            target.check_zone(zone).map_err(wrong)?;
        }
        let change = match (args.dns_server, args.dns_command) {
            (Some(_), Some(_)) => return Err(ConfigError::Conflict { one: "dns-server", other: "dns-command" }),
            (None, _) if args.dns_tsig_key_file.is_some() => {
                let given = "dns-tsig-key-file".to_owned();
                let missing = "dns-server".to_owned();
                return Err(ConfigError::Requires { given, missing });
            }
            (Some(server), None) => {
                let what = "the zone to update on --dns-server, such as example.com";
                let missing = || SOURCES.missing("dns-zone", what);
                let zone = args.dns_zone.clone().ok_or_else(missing)?;
                DnsChange::Update { server, zone, key_file: args.dns_tsig_key_file }
            }
            (None, Some(command)) => DnsChange::Command { command, timeout: args.dns_command_timeout },
            (None, None) => DnsChange::Manual,
        };
        Ok(DnsConfig {
            target,
            is_ttl_set: args.dns_ttl.is_some(),
            change,
            zone: args.dns_zone,
            authoritative: args.dns_authoritative,
            resolvers: args.dns_resolver,
            verify_timeout: args.dns_verify_timeout,
        })
    }
}

fn name_server(text: &str) -> Result<NameServer, String> {
    let (host, port) = host_port(text, plan::PORT)
        .ok_or("expected HOST or HOST:PORT, like 10.0.0.53, ns1.example.com:5353 or [fd00::53]:53")?;
    Ok(NameServer { host: host.trim_matches(['[', ']']).to_owned(), port })
}

/// The name of a host or zone.
pub fn domain(text: &str) -> Result<String, String> {
    plan::name(text).map_err(|error| error.to_string())
}

/// Parses a TTL, given in seconds or as a duration.
fn ttl(text: &str) -> Result<u32, String> {
    let seconds = match text.parse::<u64>() {
        Ok(seconds) => Some(seconds),
        Err(_) => {
            humantime::parse_duration(text).ok().filter(|value| value.subsec_nanos() == 0).map(|value| value.as_secs())
        }
    };
    let seconds =
        seconds.and_then(|seconds| u32::try_from(seconds).ok()).filter(|seconds| (1..=86_400).contains(seconds));
    seconds.ok_or_else(|| "expected a TTL from 1s to 1d, like 60, 60s or 5m".to_owned())
}
