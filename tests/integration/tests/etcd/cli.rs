//! Invalid arguments exit with code 2 and name the flag, the value and the expected form. Flags override the
//! environment, which overrides the file.

use std::net::TcpListener;

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::{Daemon, Output, run_command_with};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_pair::Side;

/// Unreachable endpoints, because validation must precede any request.
const UNREACHABLE_ENDPOINTS: [&str; 2] = ["--primary-endpoints=127.0.0.1:1", "--standby-endpoints=127.0.0.1:2"];

async fn run(args: &[&str], env: &[(&str, &str)]) -> Result<Output> {
    let args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
    run_command_with(&args, env, WAIT_TIMEOUT).await
}

/// Checks that `run` exits with code 2, prints nothing to stdout, and prints all `parts` to stderr.
async fn assert_usage_error(args: &[&str], env: &[(&str, &str)], parts: &[&str]) -> Result<()> {
    let listen = (!args.iter().any(|arg| arg.starts_with("--listen"))).then_some("--listen=127.0.0.1:0");
    let all: Vec<&str> = ["run"].into_iter().chain(listen).chain(args.iter().copied()).collect();
    let output = run(&all, env).await?;
    ensure!(output.code == Some(2), "{args:?}: code {:?}, {}", output.code, output.stderr);
    ensure!(output.stdout.is_empty(), "{args:?}: on stdout: {}", output.stdout);
    for part in parts {
        ensure!(output.stderr.contains(part), "{args:?}: no {part:?} in {}", output.stderr);
    }
    ensure!(!output.stderr.contains("panicked") && !output.stderr.contains("backtrace"), "{}", output.stderr);
    Ok(())
}

#[tokio::test]
async fn bad_values_name_flag_value_and_expectation() -> Result<()> {
    let [primary, standby] = UNREACHABLE_ENDPOINTS;
    for (args, parts) in [
        (vec![primary, standby, "--leader-ttl=soon"], ["--leader-ttl", "'soon'", "expected a duration from 5s to 60s"]),
        (vec![primary, standby, "--ready-lag=10"], ["--ready-lag", "'10'", "expected a duration from 1s"]),
        (vec![primary, standby, "--listen=8080"], ["--listen", "'8080'", "expected ADDR:PORT"]),
        (vec![primary, standby, "--link=Prod"], ["--link", "'Prod'", "expected 1 to 40 lower-case letters"]),
        (vec![primary, standby, "--log-format=xml"], ["--log-format", "'xml'", "possible values: text, json"]),
        (vec![primary, standby, "--primary-cert=c.pem"], ["--primary-cert", "--primary-key", "set both or neither"]),
        (vec![primary, standby, "--standby-user=u"], ["--standby-user", "--standby-password-file", "both or neither"]),
        (vec![primary, standby, "--prefix=/"], ["--prefix", "\"/\"", "longer prefix"]),
        (vec![primary], ["--standby-endpoints is missing", "ETCD_SYNC_STANDBY_ENDPOINTS", "like https://"]),
        (vec![primary, standby, "--no-such-flag"], ["--no-such-flag", "unexpected argument", "--help"]),
        (vec!["--primary-endpoints=ftp://a:1", standby], ["--primary-endpoints", "ftp://a:1", "must be http or https"]),
        (
            vec!["--primary-endpoints=http://a/b", standby],
            ["--primary-endpoints", "http://a/b", "must not contain a path"],
        ),
        (vec!["--primary-endpoints=https://a:1", standby], ["--primary-cacert", "https://a:1", "there is no CA"]),
    ] {
        assert_usage_error(&args, &[], &parts).await?;
    }
    Ok(())
}

#[tokio::test]
async fn error_names_invalid_file() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let path = |name: &str| folder.path().join(name).display().to_string();
    let [_, standby] = UNREACHABLE_ENDPOINTS;
    let tls = "--primary-endpoints=https://127.0.0.1:1";
    let missing = path("no-ca.pem");
    assert_usage_error(
        &[tls, standby, &format!("--primary-cacert={missing}")],
        &[],
        &["--primary-cacert", &missing, "CA file"],
    )
    .await?;
    std::fs::write(path("empty.pem"), "this is no certificate")?;
    let empty = path("empty.pem");
    assert_usage_error(&[tls, standby, &format!("--primary-cacert={empty}")], &[], &["--primary-cacert", &empty])
        .await?;
    let missing = path("no-password");
    let password = format!("--standby-password-file={missing}");
    assert_usage_error(
        &[UNREACHABLE_ENDPOINTS[0], standby, "--standby-user=u", &password],
        &[],
        &["--standby-password-file", &missing],
    )
    .await?;

    let config = path("config.yaml");
    let flag = format!("--config={config}");
    std::fs::write(&config, "primary-endpoint: a:1\n")?;
    let parts = ["--config", &config, "unknown key 'primary-endpoint'", "did you mean 'primary-endpoints'"];
    assert_usage_error(&[&flag], &[], &parts).await?;
    std::fs::write(&config, "leader-ttl: 1s\n")?;
    assert_usage_error(
        &[&flag, UNREACHABLE_ENDPOINTS[0], standby],
        &[],
        &[&config, "'leader-ttl'", "'1s'", "from 5s to 60s"],
    )
    .await?;
    std::fs::write(&config, "- leader-ttl\n")?;
    assert_usage_error(&[&flag], &[], &["--config", &config]).await?;
    assert_usage_error(&["--config=/nowhere.yaml"], &[], &["--config", "/nowhere.yaml", "No such file"]).await
}

#[tokio::test]
async fn error_names_invalid_environment_variable() -> Result<()> {
    let env = [("ETCD_SYNC_LEADER_TTL", "1s")];
    assert_usage_error(
        &UNREACHABLE_ENDPOINTS,
        &env,
        &["ETCD_SYNC_LEADER_TTL", "'1s'", "--leader-ttl", "from 5s to 60s"],
    )
    .await
}

#[tokio::test]
async fn error_names_listen_address_in_use() -> Result<()> {
    let occupied_port = TcpListener::bind("127.0.0.1:0")?;
    let address = occupied_port.local_addr()?.to_string();
    let output =
        run(&["run", UNREACHABLE_ENDPOINTS[0], UNREACHABLE_ENDPOINTS[1], &format!("--listen={address}")], &[]).await?;
    ensure!(output.code == Some(2), "{output:?}");
    for part in [&format!("cannot listen on {address}"), "--listen ADDR:PORT", "in use"] {
        ensure!(output.stderr.contains(part), "{part}: {}", output.stderr);
    }
    Ok(())
}

#[tokio::test]
async fn help_and_version_go_to_stdout() -> Result<()> {
    for (args, text) in [(["help", "connection"], "--primary-endpoints"), (["--version", ""], "etcd-sync ")] {
        let args: Vec<&str> = args.into_iter().filter(|arg| !arg.is_empty()).collect();
        let output = run(&args, &[]).await?;
        ensure!(output.code == Some(0) && output.stderr.is_empty() && output.stdout.contains(text), "{output:?}");
    }
    let no_args_output = run(&[], &[]).await?;
    ensure!(
        no_args_output.code == Some(2) && no_args_output.stdout.is_empty() && no_args_output.stderr.contains("Usage"),
        "{no_args_output:?}"
    );
    Ok(())
}

#[tokio::test]
async fn completion_needs_no_valid_configuration_and_works_in_bash() -> Result<()> {
    let broken = [("ETCD_SYNC_CONFIG", "/nowhere.yaml"), ("ETCD_SYNC_LINK", "Prod")];
    let output = run(&["completion", "bash"], &broken).await?;
    ensure!(output.code == Some(0) && output.stderr.is_empty(), "{output:?}");
    let script = tempfile::NamedTempFile::new()?;
    std::fs::write(&script, output.stdout)?;
    let complete = r#"source "$0"; COMP_WORDS=(etcd-sync "$@"); COMP_CWORD=$#
        $(complete -p etcd-sync | sed 's/.*-F \([^ ]*\).*/\1/') etcd-sync "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
        echo "${COMPREPLY[@]}""#;
    for (words, expected) in [
        (&["fail"][..], "failover"),
        (&["failover", "--sil"], "--silent-for"),
        (&["restart-services", "--look"], "--lookup-pod"),
        (&["dns", "switch", "--dry"], "--dry-run"),
    ] {
        let bash = std::process::Command::new("bash").args(["-c", complete]).arg(script.path()).args(words).output()?;
        assert_eq!(String::from_utf8(bash.stdout)?.trim(), expected, "{words:?}");
    }
    Ok(())
}

#[tokio::test]
async fn both_primary_api_server_flag_names_work_without_warning() -> Result<()> {
    for (flag, variable) in [
        ("--primary-api-server=127.0.0.1:3", "ETCD_SYNC_ACTIVE_CLUSTER_TOKEN_FILE"),
        ("--active-cluster-vip=127.0.0.1:3", "ETCD_SYNC_PRIMARY_API_TOKEN_FILE"),
    ] {
        // The command fails because no endpoints are set, but only after it has read all flags and variables.
        let output = run(&["status", flag], &[(variable, "token")]).await?;
        ensure!(output.stderr.starts_with("error: ") && output.stderr.contains("endpoints is missing"), "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn only_reports_on_a_terminal_are_coloured() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/team-a/a", "1").await?;
    let args = |format: &str| {
        [vec!["preflight".to_owned(), "--verbose".to_owned(), format!("--output={format}")], link.flags(&[])].concat()
    };
    let xterm = ("TERM", "xterm");
    let (_, shown) = Terminal::start_with(&args("table"), &[xterm])?.wait(WAIT_TIMEOUT).await?;
    ensure!(shown.contains("\x1b[32mpass\x1b[0m  ") && shown.contains("\x1b[31mFAIL\x1b[0m  "), "{shown}");
    for (format, env) in
        [("table", &[xterm, ("NO_COLOR", "1")][..]), ("table", &[("TERM", "dumb")]), ("json", &[xterm])]
    {
        let (_, shown) = Terminal::start_with(&args(format), env)?.wait(WAIT_TIMEOUT).await?;
        ensure!(shown.contains("pass") && !shown.contains("\x1b[0m"), "{format}, {env:?}: {shown}");
    }
    let piped = run_command_with(&args("table"), &[xterm], WAIT_TIMEOUT).await?;
    ensure!(piped.stdout.contains("pass  ") && !piped.stdout.contains('\x1b'), "{piped:?}");
    Ok(())
}

/// Sets `holder` in each source. The election key and the log show which value was used.
#[tokio::test]
async fn flag_overrides_environment_which_overrides_file() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/team-a/a", "1").await?;
    let folder = tempfile::tempdir()?;
    let config = folder.path().join("config.yaml");
    // The clusters come from the file alone.
    let [primary, standby] = [link.primary.endpoint(0), link.standby.endpoint(0)];
    let yaml = format!("primary-endpoints: ['{primary}']\nstandby-endpoints: ['{standby}']\nholder: of-the-file\n");
    std::fs::write(&config, format!("{yaml}ready-lag: 7s\nlog-format: json\n"))?;
    let file = format!("--config={}", config.display());
    let variable = ("ETCD_SYNC_HOLDER", "of-the-environment");
    let path = config.display().to_string();
    for (args, env, expected) in [
        (vec![file.clone()], vec![], "of-the-file"),
        (vec![], vec![("ETCD_SYNC_CONFIG", path.as_str())], "of-the-file"),
        (vec![file.clone()], vec![variable], "of-the-environment"),
        (vec![file.clone()], vec![("ETCD_SYNC_HOLDER", "")], "of-the-file"),
        (vec![file.clone(), "--holder=of-the-flag".to_owned()], vec![variable], "of-the-flag"),
    ] {
        let daemon = Daemon::start(&args, &env)?;
        let line = daemon.wait_line("Acquired leader lease", WAIT_TIMEOUT).await?;
        let line: serde_json::Value = serde_json::from_str(&line)?;
        assert_eq!(line["holder"], expected);
        assert_eq!(link.candidates().await?[0].value, expected);
        await_ready(&daemon, 200, "caught up", WAIT_TIMEOUT).await?;
        assert!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    }
    Ok(())
}

/// Certificate errors are reported on use and are not fatal, because a rotation may be in progress.
#[tokio::test]
async fn a_missing_client_certificate_names_the_flags_to_set() -> Result<()> {
    let secured = Cluster::start(ClusterOptions { tls: true, ..Default::default() }).await?;
    let plaintext_cluster = Cluster::start(ClusterOptions::default()).await?;
    let mut flags = plaintext_cluster.flags(Side::Primary);
    flags.extend(
        secured.flags(Side::Standby).into_iter().filter(|flag| !flag.contains("cert=") && !flag.contains("key=")),
    );
    flags.extend(secured.flags(Side::Standby).into_iter().filter(|flag| flag.contains("cacert=")));
    let daemon = Daemon::start(&flags, &[])?;
    let line = daemon.wait_line("set --standby-cert and --standby-key", WAIT_TIMEOUT).await?;
    ensure!(line.contains(&secured.endpoint(0)), "{line}");
    await_ready(&daemon, 503, "set --standby-cert and --standby-key", WAIT_TIMEOUT).await?;
    assert_eq!(daemon.exited()?, None);
    Ok(())
}
