//! The monitor's command line.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser};
use common_runtime::config::{ConfigError, Environment};
use common_runtime::flags::{bytes, duration, duration_or_never, listen, non_empty_text, number};
use common_runtime::help::{Help, Page};
use etcd_sync_config::args::GlobalArgs;
use etcd_sync_config::environment::console;
use etcd_sync_config::host::{ListenAddressArgs, load_settings};
use etcd_sync_config::{Config, NeedsEtcd, SOURCES};
use etcd_sync_pair::direction::ObservedRoles;
use tokio::sync::watch;

/// The examples and exit codes of the help.
pub const HELP: Help = Help {
    groups: &[],
    shared_headings: &[],
    topics: &[],
    pages: &[Page {
        command: "etcd-sync-monitor",
        own_headings: &[],
        examples: [
            ("Use the synchronizer's configuration", "etcd-sync-monitor --config /etc/etcd-sync/config.yaml"),
            (
                "Serve other hosts too, and compare every 5 minutes",
                "etcd-sync-monitor --listen 0.0.0.0:8081 --check-interval 5m",
            ),
        ],
        exit_codes: &[(0, "Stopped by a signal."), (2, "Invalid settings or another error.")],
    }],
};

/// Compare the standby's etcd with the primary's, and serve the result.
///
/// The monitor serves a dashboard at /, a report for scripts at /check, and metrics at /metrics. It changes no
/// synchronized data. It writes its last result and its contact with the primary to the standby's etcd, for `etcd-sync
/// failover`.
#[derive(Clone, Debug, Parser)]
#[command(name = "etcd-sync-monitor", version, max_term_width = 120)]
pub struct MonitorCli {
    #[command(flatten)]
    pub global: GlobalArgs,
    #[command(flatten)]
    pub monitor: MonitorArgs,
}

/// The flags that only the monitor has.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Monitor")]
pub struct MonitorArgs {
    /// Address of the dashboard and /check.
    ///
    /// It also serves /metrics, /healthz and /readyz. `[::]` accepts IPv4 too.
    #[arg(long, value_name = "ADDR:PORT", default_value = "127.0.0.1:8081", value_parser = listen)]
    pub listen: SocketAddr,

    #[command(flatten)]
    pub listen_address: ListenAddressArgs,

    /// How often to compare keys.
    ///
    /// From 1s to 1d.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration("1s", "1d"))]
    pub check_interval: Duration,

    /// How often to compare values too.
    ///
    /// From 10s to 7d; 0 compares them only on request.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration_or_never("10s", "7d"))]
    pub deep_check_interval: Duration,

    /// How often to compare each etcd's members.
    ///
    /// The members read their whole database for this, one after the other. From 1s to 30d; 0 means never.
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = duration_or_never("1s", "30d"))]
    pub members_check_interval: Duration,

    /// Time limit of a comparison of keys.
    ///
    /// A comparison of values may take six times as long. From 1s to 1d.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration("1s", "1d"))]
    pub check_timeout: Duration,

    /// Rate limit of comparisons in keys (0: none).
    ///
    /// It applies to both clusters together.
    #[arg(long, value_name = "KEYS", default_value = "200000", value_parser = number(0, u64::MAX))]
    pub check_keys_per_second: u64,

    /// Rate limit of comparisons in bytes (0: none).
    ///
    /// It applies to reads from the primary, as in 500K, 2M or 1G (powers of 1024). The default is a sixth of 100
    /// Mbit/s. A comparison that a user requests may be faster.
    #[arg(long, value_name = "BYTES", default_value = "2M", value_parser = bytes)]
    pub check_bytes_per_second: u64,

    /// File with a token that clients must send.
    ///
    /// With it, requests need `Authorization: Bearer TOKEN`, and a browser shows a login page. /healthz, /readyz and
    /// comparisons of keys by /check need no token. The file is read again at every use.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,

    /// Host names that work without the token.
    ///
    /// IP addresses, names without a dot, and names that end in .svc or .svc.cluster.local always work. Comma-separated
    /// or repeated.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = non_empty_text)]
    pub allowed_host: Vec<String>,

    /// PEM certificate chain for HTTPS.
    ///
    /// The certificate and its key are read again when they change.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,

    /// Private key of --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
}

/// The monitor's validated settings.
#[derive(Debug)]
pub struct MonitorConfig {
    /// The settings shared with the synchronizer.
    pub shared: Config,
    /// The latest roles of the clusters, with `--follow-roles`.
    pub roles: Option<watch::Receiver<ObservedRoles>>,
    pub args: MonitorArgs,
    /// The prefix that runs a command in this installation, if known.
    pub console: Option<String>,
}

impl MonitorConfig {
    /// Reads and validates the command line, environment and file of this process.
    pub fn load() -> Result<Self, ConfigError> {
        let parse = |environment: &Environment| HELP.parse(&SOURCES, std::env::args_os(), environment);
        load_settings(parse, |cli: &MonitorCli| &cli.global, MonitorConfig::new)
    }

    /// How often the values are compared too; `None`: only on request.
    pub fn deep_check_interval(&self) -> Option<Duration> {
        (!self.args.deep_check_interval.is_zero()).then_some(self.args.deep_check_interval)
    }

    fn new(cli: MonitorCli, environment: &Environment) -> Result<Self, ConfigError> {
        let shared = Config::new(cli.global, NeedsEtcd::BOTH, environment)?;
        Ok(MonitorConfig { shared, roles: None, args: cli.monitor, console: console(environment) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINTS: [&str; 2] = ["--primary-endpoints=https://p:2379", "--standby-endpoints=https://s:2379"];

    fn env(pairs: &[(&str, &str)]) -> Environment {
        pairs.iter().map(|(name, value)| (name.to_string(), value.into())).collect()
    }

    #[test]
    fn clap_definition_is_valid() {
        SOURCES.document(crate::command_line()).debug_assert();
    }

    #[test]
    fn the_short_help_fits_one_screen_and_its_examples_are_valid() {
        use common_runtime::help::{LINES, WIDTH};

        let help = |flag| HELP.parse::<MonitorCli>(&SOURCES, ["etcd-sync-monitor", flag], &env(&[])).unwrap_err();
        let short = help("-h").to_string();
        let long = help("--help").to_string();
        assert!(short.lines().count() <= LINES && short.lines().all(|line| line.len() <= WIDTH), "{short}");
        assert!(short.contains("--check-interval") && !short.contains("--primary-endpoints"), "{short}");
        assert!(["--primary-endpoints", "Exit codes:", "writes"].iter().all(|part| long.contains(part)), "{long}");
        for (_, example) in HELP.pages[0].examples {
            assert!(short.contains(example), "{short}");
            crate::command_line().try_get_matches_from(example.split(' ')).unwrap();
        }
    }

    fn monitor(args: &[&str], environment: &Environment) -> Result<MonitorConfig, ConfigError> {
        let args = std::iter::once("etcd-sync-monitor").chain(args.iter().copied()).chain(ENDPOINTS);
        MonitorConfig::new(SOURCES.parse(args, environment)?, environment)
    }

    #[test]
    fn flags_override_variables_which_override_the_shared_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "check-interval: 30s\nleader-ttl: 20s\nlink: filed\ndeep-check-interval: 0\n")
            .unwrap();
        let environment = env(&[("ETCD_SYNC_CHECK_INTERVAL", "2m"), ("ETCD_SYNC_CHECK_BYTES_PER_SECOND", "500K")]);
        let config =
            monitor(&[&format!("--config={}", file.path().display()), "--listen=[::1]:9"], &environment).unwrap();
        assert_eq!((config.shared.link.as_str(), config.args.check_interval), ("filed", Duration::from_secs(120)));
        assert_eq!((config.args.check_bytes_per_second, config.deep_check_interval()), (500 << 10, None));
        let config = monitor(&["--check-interval=10s"], &environment).unwrap();
        assert_eq!(config.args.check_interval, Duration::from_secs(10));
    }

    #[test]
    fn listens_on_loopback_by_default() {
        assert!(monitor(&[], &env(&[])).unwrap().args.listen.ip().is_loopback());
    }

    #[test]
    fn invalid_flag_values_report_the_expected_format() {
        let error = |args: &[&str]| monitor(args, &env(&[])).unwrap_err().to_string();
        for (flag, expected) in [
            ("--check-interval=0", "expected a duration from 1s to 1d"),
            ("--deep-check-interval=1s", "expected a duration from 10s to 7d, or 0 for never"),
            ("--check-bytes-per-second=fast", "expected a number of bytes, like 65536, 500K, 16M or 1G"),
            ("--check-bytes-per-second=99999999999G", "expected a number of bytes"),
        ] {
            assert!(error(&[flag]).contains(expected), "{flag}: {}", error(&[flag]));
        }
    }
}
