//! Tests of parsing and validating flags, variables and configuration files.

mod advice;
mod dns;
mod drill;
mod help;
mod preflight;
mod procedure;
mod restart;
mod saved;

use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::CommandFactory;
use common_runtime::config::{ConfigError, Environment};
use etcd_sync_config::{ApiServers, Config, SOURCES};
use etcd_sync_core::scope::{Scope, ScopeConfig};
use etcd_sync_daemon::flags::RunConfig;
use etcd_sync_session::BrakeLimits;

use crate::cli::args::Cli;
use crate::cli::invocation::{CommandConfig, Invocation};
use crate::commands::check::flags::CheckOutput;
use crate::flags::output::TableOutput;

/// The flags that every command needs.
const ENDPOINTS: [&str; 2] = ["--primary-endpoints=https://p:2379", "--standby-endpoints=https://s:2379"];

fn env(pairs: &[(&str, &str)]) -> Environment {
    pairs.iter().map(|(name, value)| (name.to_string(), OsString::from(value))).collect()
}

struct File(tempfile::NamedTempFile);

impl File {
    fn new(text: &str) -> Self {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        File(file)
    }

    fn flag(&self) -> String {
        format!("--config={}", self.path())
    }

    fn path(&self) -> String {
        self.0.path().display().to_string()
    }
}

fn cli(args: &[&str], environment: &Environment) -> Result<Cli, ConfigError> {
    SOURCES.parse(std::iter::once(&"etcd-sync").chain(args), environment)
}

/// Parses and validates `base` followed by `args`, without adding endpoints.
fn parse_command(base: &[&str], args: &[&str], variables: &[(&str, &str)]) -> Result<CommandConfig, String> {
    let environment = env(variables);
    let parsed = cli(&[base, args].concat(), &environment).and_then(|cli| Invocation::new(cli, &environment));
    parsed.map(|parsed| parsed.command).map_err(|error| error.to_string())
}

fn invocation(args: &[&str], environment: &Environment) -> Result<Invocation, ConfigError> {
    let args: Vec<&str> = args.iter().copied().chain(ENDPOINTS).collect();
    Invocation::new(cli(&args, environment)?, environment)
}

fn config(args: &[&str], environment: &Environment) -> Result<Config, ConfigError> {
    invocation(args, environment).map(|invocation| invocation.config)
}

fn run(args: &[&str], environment: &Environment) -> RunConfig {
    match invocation(args, environment).unwrap().command {
        CommandConfig::Run(run) => run,
        other => panic!("{other:?}"),
    }
}

/// The error message, without the hint about --help.
fn error(args: &[&str], environment: &Environment) -> String {
    let text = config(args, environment).unwrap_err().to_string();
    text.split("\n\n").next().unwrap().trim_end().to_owned()
}

#[test]
fn clap_definition_is_valid() {
    SOURCES.document(Cli::command()).debug_assert();
}

#[test]
fn run_has_the_documented_defaults() {
    let parsed = config(&["run", "--holder=me"], &env(&[])).unwrap();
    assert_eq!(parsed.link, "default");
    assert!(!parsed.log.detail);
    assert_eq!(parsed.scope.fingerprint(), Scope::new(&ScopeConfig::default()).unwrap().fingerprint());
    let run = run(&["run", "--holder=me"], &env(&[]));
    assert_eq!(run.listen.to_string(), "127.0.0.1:8080");
    assert_eq!(run.settings.leader_ttl, Duration::from_secs(10));
    assert_eq!(run.settings.transactions_in_flight, 8);
    assert_eq!(run.settings.checkpoint_interval, Duration::from_secs(2));
    assert_eq!(run.ready_lag, Duration::from_secs(30));
    assert_eq!(
        (run.settings.deletion_limits.deletion_limit_percent, run.settings.deletion_limits.deletion_limit_count),
        (10, 100)
    );
    assert_eq!(run.settings.brake(), BrakeLimits::DEFAULT);
    assert!(!run.allow_unproved_encryption);
    assert_eq!((parsed.encryption_config, parsed.api_servers), (None, ApiServers::default()));
}

#[test]
fn flag_wins_over_environment_over_file_over_default() {
    let file = File::new("link: from-file\nleader-ttl: 20s\ntransactions-in-flight: 16\ndetail: true\n");
    let environment = env(&[("ETCD_SYNC_LINK", "from-env"), ("ETCD_SYNC_LEADER_TTL", "30s")]);
    let flag = file.flag();
    for args in [["--link=from-flag", &flag, "run"], [&flag, "run", "--link=from-flag"]] {
        assert_eq!(config(&args, &environment).unwrap().link, "from-flag");
    }
    let args = [flag.as_str(), "run"];
    assert_eq!(config(&args, &environment).unwrap().link, "from-env");
    assert_eq!(config(&args, &env(&[])).unwrap().link, "from-file");
    assert!(config(&args, &env(&[])).unwrap().log.detail);
    assert!(!config(&args, &env(&[("ETCD_SYNC_DETAIL", "no")])).unwrap().log.detail);
    assert!(!config(&["run", &flag, "--detail=false"], &env(&[])).unwrap().log.detail);
    assert_eq!(run(&["run", &flag, "--leader-ttl", "40s"], &environment).settings.leader_ttl, Duration::from_secs(40));
    assert_eq!(run(&args, &environment).settings.leader_ttl, Duration::from_secs(30));
    assert_eq!(run(&args, &env(&[])).settings.leader_ttl, Duration::from_secs(20));
    assert_eq!(run(&args, &env(&[])).settings.transactions_in_flight, 16);
}

#[test]
fn config_path_can_come_from_the_environment() {
    let file = File::new("link: from-file");
    let environment = env(&[("ETCD_SYNC_CONFIG", &file.path())]);
    let parsed = cli(&["run"], &environment).unwrap();
    assert_eq!(parsed.global.link, "from-file");
    assert_eq!(parsed.global.config, Some(PathBuf::from(file.path())));
    let other = File::new("link: from-other");
    assert_eq!(cli(&["run", &other.flag()], &environment).unwrap().global.link, "from-other");
}

#[test]
fn an_empty_variable_counts_as_not_given() {
    let environment = env(&[("ETCD_SYNC_LINK", ""), ("ETCD_SYNC_CONFIG", ""), ("ETCD_SYNC_ACCEPT_DELETIONS", "")]);
    assert_eq!(config(&["run"], &environment).unwrap().link, "default");
}

#[test]
fn lists_parse_from_flags_variables_and_file() {
    let expected = ["a:1", "b:2"];
    let file = File::new(
        "primary-endpoints: [a:1, b:2]\nrule: [exclude secrets name=a, include secrets]\nexclude-namespace: [x]\n",
    );
    let of_file = cli(&["run", &file.flag()], &env(&[])).unwrap().global;
    assert_eq!(of_file.primary.endpoints, expected);
    assert_eq!(of_file.scope.rule, ["exclude secrets name=a", "include secrets"]);
    assert_eq!(of_file.scope.exclude_namespace, ["x"]);
    let environment = env(&[("ETCD_SYNC_PRIMARY_ENDPOINTS", "a:1,b:2"), ("ETCD_SYNC_RULE", "exclude a\ninclude b\n")]);
    let of_environment = cli(&["run"], &environment).unwrap().global;
    assert_eq!(of_environment.primary.endpoints, expected);
    assert_eq!(of_environment.scope.rule, ["exclude a", "include b"]);
    let repeated = ["run", "--primary-endpoints", "a:1", "--primary-endpoints", "b:2"];
    assert_eq!(cli(&repeated, &environment).unwrap().global.primary.endpoints, expected);
    // Lists from different sources are not merged.
    let one = ["--primary-endpoints", "c:3", "run", &file.flag()];
    assert_eq!(cli(&one, &environment).unwrap().global.primary.endpoints, ["c:3"]);
}

#[test]
fn none_or_an_empty_yaml_list_clears_the_default() {
    let file = File::new("prefix: []\nplain-prefix: [/app/]\n");
    for args in [["run", "--prefix=none", "--plain-prefix=/app/"], ["run", &file.flag(), "--detail"]] {
        let plain_config = config(&args, &env(&[])).unwrap();
        assert!(plain_config.scope.in_scope(b"/app/a") && !plain_config.scope.in_scope(b"/registry/secrets/team/a"));
    }
}

#[test]
fn exclude_namespace_none_keeps_only_the_system_namespaces() {
    for (flag, expected) in [
        ("--exclude-namespace=none", "kube-node-lease kube-public kube-system"),
        ("--exclude-namespace=none,cpaas-system,shop", "cpaas-system kube-node-lease kube-public kube-system shop"),
    ] {
        assert_eq!(config(&["run", flag], &env(&[])).unwrap().scope.excluded_namespaces().join(" "), expected);
    }
}

#[test]
fn config_file_ignores_keys_of_other_commands_and_rejects_unknown_keys() {
    let file = File::new("leader-ttl: 20s\noutput: json\ndeep: true\n");
    assert!(config(&["check", &file.flag()], &env(&[])).is_ok());
    assert!(config(&["run", &file.flag()], &env(&[])).is_ok());
    for (text, expected) in [
        ("primary-endpoint: a:1", "unknown key 'primary-endpoint'; did you mean 'primary-endpoints'?"),
        ("primary-password: x", "unknown key 'primary-password'; did you mean 'primary-password-file'?"),
        ("primaryCacert: x", "unknown key 'primaryCacert'; did you mean 'primary-cacert'?"),
        ("primary_cacert: x", "unknown key 'primary_cacert'; did you mean 'primary-cacert'?"),
        ("zzz: 1", "unknown key 'zzz'; a key is the name of a flag without the leading dashes (see --help)"),
        ("config: x", "unknown key 'config'"),
    ] {
        let file = File::new(text);
        let start = format!("{} (--config): {expected}", file.path());
        assert!(error(&["run", &file.flag()], &env(&[])).starts_with(&start), "{text}");
    }
}

#[test]
fn invalid_value_error_names_the_flag_source_and_expected_format() {
    let file = File::new("link: Prod\n");
    let link = "invalid value 'Prod' for '--link <NAME>': expected 1 to 40 lower-case letters, digits and dashes";
    assert_eq!(error(&["run", "--link=Prod"], &env(&[])), format!("error: {link}"));
    assert_eq!(error(&["run"], &env(&[("ETCD_SYNC_LINK", "Prod")])), format!("ETCD_SYNC_LINK: {link}"));
    assert_eq!(error(&["run", &file.flag()], &env(&[])), format!("{}, key 'link': {link}", file.path()));
    for (flag, value, expected) in [
        ("leader-ttl <DURATION>", "1s", "expected a duration from 5s to 60s"),
        ("leader-ttl <DURATION>", "soon", "expected a duration from 5s to 60s with a unit, like 60s"),
        ("leader-ttl <DURATION>", "10", "expected a duration from 5s to 60s with a unit, like 10s"),
        ("transactions-in-flight <N>", "65", "expected a whole number from 1 to 64"),
        ("deletion-limit-percent <PERCENT>", "-1", "expected a whole number from 0 to 100"),
        ("allow-unproved-encryption[=<BOOL>]", "maybe", "expected true or false"),
        ("listen <ADDR:PORT>", "8080", "expected ADDR:PORT with an IP address, like 0.0.0.0:8080 or [::]:8080"),
        (
            "active-cluster-vip <HOST[:PORT]>",
            "http://10.0.0.1",
            "expected HOST or HOST:PORT, like 10.0.0.10, 10.0.0.10:6443 or [fd00::10]:6443",
        ),
        ("standby-api-server <URL>", "http://10.0.0.1:6443", "expected https://HOST:PORT"),
        ("primary-endpoints <URL,...>", " ", "expected a value that is not empty"),
    ] {
        let name = flag.split([' ', '[']).next().unwrap();
        let variable = SOURCES.variable(name);
        let shown = if value.contains(",,") { "" } else { value };
        let expected = format!("{variable}: invalid value '{shown}' for '--{flag}': {expected}");
        assert_eq!(error_without_endpoints(&["run"], &env(&[(&variable, value)])), expected);
    }
    let format = error(&["run"], &env(&[("ETCD_SYNC_LOG_FORMAT", "xml")]));
    assert_eq!(
        format,
        "ETCD_SYNC_LOG_FORMAT: invalid value 'xml' for '--log-format <FORMAT>'\n  [possible values: text, json]"
    );
}

fn error_without_endpoints(args: &[&str], environment: &Environment) -> String {
    cli(args, environment).unwrap_err().to_string()
}

#[test]
fn invalid_config_file_error_gives_the_reason() {
    let at = |text: &str| {
        let file = File::new(text);
        error(&["run", &file.flag()], &env(&[])).replace(&file.path(), "FILE")
    };
    assert_eq!(
        error(&["run", "--config=/nowhere"], &env(&[])).split(" (os").next().unwrap(),
        "cannot read /nowhere (--config): No such file or directory"
    );
    assert_eq!(at("link: [a, b]"), "FILE, key 'link': expected one value, not a list");
    assert!(at("link: []").starts_with("FILE, key 'link': "), "{}", at("link: []"));
    assert!(at("holder: 12e4").contains("put it in quotes"), "{}", at("holder: 12e4"));
    assert!(at("link: {a: b}").contains("expected a string, a whole number, true, false, or a list"));
    assert!(at("- link").starts_with("FILE (--config): "));
    assert!(at("link: a\nlink: b").starts_with("FILE (--config): "));
    let empty = File::new("# nothing\n");
    assert_eq!(config(&["run", &empty.flag()], &env(&[])).unwrap().link, "default");
}

#[test]
fn missing_required_or_paired_flags_are_rejected() {
    let invocation_error =
        |args: &[&str]| Invocation::new(cli(args, &env(&[])).unwrap(), &env(&[])).unwrap_err().to_string();
    assert_eq!(
        invocation_error(&["run", ENDPOINTS[0]]),
        "--standby-endpoints is missing (ETCD_SYNC_STANDBY_ENDPOINTS, or the key 'standby-endpoints' of --config): \
         the client URLs of the etcd members, like https://10.0.0.1:2379,https://10.0.0.2:2379"
    );
    // The journal must be readable without the primary.
    let journal = |more: &[&str]| {
        Invocation::new(cli(&[&["journal", ENDPOINTS[1]], more].concat(), &env(&[])).unwrap(), &env(&[]))
    };
    assert!(journal(&[]).is_ok());
    assert!(journal(&["--abandon"]).unwrap_err().to_string().starts_with("--primary-endpoints is missing"));
    let error = |flag| error(&["run", flag], &env(&[]));
    assert_eq!(error("--primary-cert=c"), "--primary-cert is set without --primary-key: set both or neither");
    assert_eq!(error("--standby-key=k"), "--standby-key is set without --standby-cert: set both or neither");
    assert_eq!(error("--primary-user=u"), "--primary-user is set without --primary-password-file: set both or neither");
    assert_eq!(
        error("--standby-password-file=p"),
        "--standby-password-file is set without --standby-user: set both or neither"
    );
    assert_eq!(
        error("--active-cluster-token-file=t"),
        "--active-cluster-token-file does nothing without --active-cluster-vip: set both or neither"
    );
    assert_eq!(
        error("--standby-api-cacert=c"),
        "--standby-api-cacert does nothing without --standby-api-server: set both or neither"
    );
}

#[test]
fn scope_errors_name_their_flag() {
    let error = |flag| error(&["run", flag], &env(&[]));
    assert!(error("--rule=drop pods").starts_with("--rule: \"drop pods\": it must begin with include or exclude"));
    assert!(error("--exclude-namespace=Kube").contains("--include-namespace: \"Kube\" is not a namespace"));
    assert!(
        error("--include-namespace=kube-system").starts_with("--include-namespace: kube-system is always excluded")
    );
    assert!(error("--plain-prefix=/e").starts_with("--prefix, --plain-prefix: the prefix \"/e\" includes"));
}

#[test]
fn connection_flags_become_etcd_client_options() {
    let parsed = config(
        &[
            "run",
            "--primary-cacert=ca",
            "--primary-cert=c",
            "--primary-key=k",
            "--primary-server-name=etcd",
            "--standby-user=u",
            "--standby-password-file=p",
        ],
        &env(&[]),
    )
    .unwrap();
    let primary = parsed.primary.options();
    assert_eq!(primary.endpoints, ["https://p:2379"]);
    assert_eq!(primary.tls.unwrap().key, Some(PathBuf::from("k")));
    assert_eq!(primary.server_name.as_deref(), Some("etcd"));
    let standby = parsed.standby.options();
    assert!(standby.tls.is_none());
    assert_eq!(standby.auth.unwrap().user, "u");
}

#[test]
fn reversed_config_keeps_the_proxy_on_the_same_cluster() {
    let flags =
        ["plan", "--primary-proxy=https://hub:8123", "--active-cluster-vip=p", "--standby-api-server=https://s"];
    let proxied = |config: &Config| {
        let servers = [&config.api_servers.primary, &config.api_servers.standby];
        let etcds = [&config.primary, &config.standby].map(|etcd| etcd.options().proxy.is_some());
        (etcds, servers.map(|server| server.as_ref().unwrap().proxy.is_some()))
    };
    let parsed = config(&flags, &env(&[])).unwrap();
    assert_eq!(proxied(&parsed), ([true, false], [true, false]));
    assert_eq!(proxied(&parsed.reversed()), ([false, true], [false, true]));
    for (flag, expected) in [
        ("--primary-proxy=hub:8123", "expected https://HOST[:PORT]"),
        ("--primary-proxy-cacert=ca", "does nothing without --primary-proxy"),
        ("--primary-proxy-cert=c", "without --primary-proxy-key"),
    ] {
        let error = config(&["plan", flag], &env(&[])).unwrap_err().to_string();
        assert!(error.contains(expected), "{flag}: {error}");
    }
}

#[test]
fn api_servers_come_from_flags_or_the_pod_environment() {
    let servers = |args: &[&str], variables: &[(&str, &str)]| config(args, &env(variables)).unwrap().api_servers;
    for (given, url) in [
        ("10.0.0.1", "https://10.0.0.1:6443"),
        ("10.0.0.1:443", "https://10.0.0.1:443"),
        ("fd00::1", "https://[fd00::1]:6443"),
        ("[fd00::1]", "https://[fd00::1]:6443"),
        ("[fd00::1]:443", "https://[fd00::1]:443"),
        ("https://10.0.0.1/", "https://10.0.0.1:443"),
        ("api.example.com", "https://api.example.com:6443"),
    ] {
        let flags = [&format!("--active-cluster-vip={given}"), "--active-cluster-token-file=t", "plan"];
        let primary = servers(&flags, &[]).primary.unwrap();
        assert_eq!(
            (primary.url.as_str(), primary.token_file, primary.cacert),
            (url, Some("t".into()), None),
            "{given}"
        );
    }
    for bad in ["a:", ":6443", "a:0", "a:b", "[a]:1", "fd00::1]:1", "a/b", "u@a"] {
        assert!(config(&[&format!("--active-cluster-vip={bad}"), "plan"], &env(&[])).is_err(), "{bad}");
    }
    let pod = [("KUBERNETES_SERVICE_HOST", "fd00::1"), ("KUBERNETES_SERVICE_PORT", "6443")];
    let found = servers(&["run"], &pod).standby.unwrap();
    assert_eq!((found.url.as_str(), found.flag), ("https://[fd00::1]:6443", None));
    assert!(found.token_file.unwrap().ends_with("serviceaccount/token"));
    let explicit_server = servers(&["run", "--standby-api-server=https://s:6443/"], &pod).standby.unwrap();
    assert_eq!((explicit_server.url.as_str(), explicit_server.token_file), ("https://s:6443", None));
}

#[test]
fn leader_election_identity_defaults_to_pod_name_or_hostname_and_pid() {
    assert_eq!(run(&["run"], &env(&[("POD_NAME", "etcd-sync-0"), ("HOSTNAME", "h")])).holder, "etcd-sync-0");
    let of_host = format!("h-{}", std::process::id());
    assert_eq!(run(&["run"], &env(&[("POD_NAME", ""), ("HOSTNAME", "h")])).holder, of_host);
    assert_eq!(run(&["run", "--holder=me"], &env(&[("POD_NAME", "etcd-sync-0")])).holder, "me");
}

#[test]
fn plan_and_check_parse_their_own_flags() {
    let plan = invocation(&["plan", "-o", "json", "--limit=0"], &env(&[])).unwrap();
    let CommandConfig::Plan(plan) = plan.command else { panic!() };
    assert_eq!((plan.output, plan.limit), (TableOutput::Json, usize::MAX));
    let check = invocation(&["check", "--deep", "--timeout", "1m30s"], &env(&[])).unwrap();
    let CommandConfig::Check(check) = check.command else { panic!() };
    assert_eq!((check.output, check.limit, check.deep), (CheckOutput::Text, 100, true));
    assert_eq!(check.timeout, Duration::from_secs(90));
}

#[test]
fn help_ignores_invalid_config_and_lists_variables_and_defaults() {
    // An invalid file or variable does not prevent the help.
    let broken = env(&[("ETCD_SYNC_CONFIG", "/nowhere"), ("ETCD_SYNC_LINK", "Prod")]);
    let help = cli(&["run", "--help"], &broken).unwrap_err().to_string();
    for part in [
        "[env: ETCD_SYNC_LEADER_TTL] [default: 10s]",
        "[env: ETCD_SYNC_PRIMARY_ENDPOINTS]",
        "Primary etcd:",
        "Standby etcd:",
        "Scope:",
        "Logging:",
        "Safety checks:",
        "Kubernetes:",
        "[env: ETCD_SYNC_ENCRYPTION_CONFIG]",
    ] {
        let words = help.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains(part), "{part}\n{help}");
    }
    let ConfigError::CommandLine(version) = cli(&["--version"], &broken).unwrap_err() else { panic!() };
    assert_eq!((version.exit_code(), version.use_stderr()), (0, false));
    let ConfigError::CommandLine(nothing) = cli(&[], &env(&[])).unwrap_err() else { panic!() };
    assert_eq!(nothing.exit_code(), 2);
}

#[test]
fn monitor_settings_in_the_config_file_are_ignored() {
    let file = File::new("check-interval: 30s\nleader-ttl: 20s\nlink: filed\ndeep-check-interval: 0\n");
    assert_eq!(run(&["run", &file.flag()], &env(&[])).settings.leader_ttl, Duration::from_secs(20));
}

#[test]
fn trailing_double_dash_is_accepted() {
    assert_eq!(cli(&["run", "--"], &env(&[("ETCD_SYNC_LINK", "a")])).unwrap().global.link, "a");
}
