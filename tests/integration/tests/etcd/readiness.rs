//! `etcd-sync preflight` with the real programs: everything good passes, and each planted fault is named.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::bind::{Bind, Zone};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys, reversed_flags};
use etcd_sync_harness::soak;
use serde_json::{Value, json};

/// The longest acceptable run time while a server hangs, with a margin for busy machines.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

async fn link(options: ClusterOptions) -> Result<(Link, Daemon)> {
    let link = Link::start(options.clone(), options).await?;
    for key in config_keys(10) {
        link.primary.put(key, "first").await?;
    }
    let daemon = link.daemon(&["--checkpoint-interval=100ms", "--holder=leader", "--leader-ttl=60s"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.record_check_result(&[]).await?;
    Ok((link, daemon))
}

async fn start_default_link() -> Result<(Link, Daemon)> {
    link(ClusterOptions::default()).await
}

async fn run(link: &Link, more: &[&str]) -> Result<Output> {
    let mut args = vec!["preflight".to_owned()];
    args.extend(link.flags(more));
    run_command(&args).await
}

#[derive(Debug)]
struct PreflightResult {
    code: Option<i32>,
    document: Value,
}

async fn preflight(link: &Link, more: &[&str]) -> Result<PreflightResult> {
    let output = run(link, &[&["-o=json"], more].concat()).await?;
    let document = serde_json::from_str(&output.stdout).with_context(|| format!("no findings: {}", output.stderr))?;
    Ok(PreflightResult { code: output.code, document })
}

/// Runs the preflight with settings that name the clusters the other way round.
async fn reversed_preflight(link: &Link, more: &[&str]) -> Result<PreflightResult> {
    let mut args = vec!["preflight".to_owned(), "-o=json".to_owned()];
    args.extend(reversed_flags(&link.flags(more)));
    let output = run_command(&args).await?;
    let document = serde_json::from_str(&output.stdout).with_context(|| format!("no findings: {}", output.stderr))?;
    Ok(PreflightResult { code: output.code, document })
}

/// Like [`preflight`], and requires the same warnings and failures on a reversed pair.
async fn preflight_in_both_directions(link: &Link, more: &[&str]) -> Result<PreflightResult> {
    let (found, reversed) = tokio::try_join!(preflight(link, more), reversed_preflight(link, more))?;
    assert_eq!((found.code, found.problems()), (reversed.code, reversed.problems()), "{:#}", reversed.document);
    Ok(found)
}

impl PreflightResult {
    /// The check, the level and the ID of each warning and failure.
    fn problems(&self) -> BTreeSet<String> {
        let findings = self.document["findings"].as_array().into_iter().flatten();
        let problems = findings.filter(|finding| finding["level"] != "pass");
        problems.map(|finding| format!("{} {} {}", finding["check"], finding["level"], finding["id"])).collect()
    }

    /// The worst finding of a check: its level and its texts.
    fn worst_finding(&self, check: &str) -> (&str, String) {
        let findings = self.document["findings"].as_array().into_iter().flatten();
        let of_check: Vec<&Value> = findings.filter(|finding| finding["check"] == check).collect();
        let worst =
            ["fail", "warn", "pass"].into_iter().find(|level| of_check.iter().any(|one| one["level"] == *level));
        let Some(worst) = worst else { return ("none", String::new()) };
        let texts = of_check.iter().filter(|one| one["level"] == worst).map(|one| {
            format!("{} -> {}", one["evidence"].as_str().unwrap_or_default(), one["fix"].as_str().unwrap_or_default())
        });
        (worst, texts.collect::<Vec<_>>().join(" | "))
    }

    #[track_caller]
    fn assert(&self, check: &str, level: &str, parts: &[&str]) {
        let (got, text) = self.worst_finding(check);
        assert_eq!(got, level, "{check}: {text}\n{:#}", self.document);
        for part in parts {
            assert!(text.contains(part), "{check}: no {part:?} in: {text}");
        }
    }

    #[track_caller]
    fn assert_refused(&self, why: &str) {
        let refused = self.document["refused"].as_str().unwrap_or_default();
        assert!(self.code == Some(1) && refused.contains(why), "{:#}", self.document);
    }

    /// These checks fail, with exit code 2, and no others.
    #[track_caller]
    fn assert_fails(&self, checks: &[&str]) {
        let mut failed: Vec<&str> = self.document["findings"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|finding| finding["level"] == "fail")
            .filter_map(|finding| finding["check"].as_str())
            .collect();
        failed.dedup();
        assert_eq!(failed, checks, "{:#}", self.document);
        assert_eq!((self.code, &self.document["verdict"]), (Some(2), &json!("fail")));
    }
}

/// Collapses white space and replaces each number with `N`.
fn normalized(text: &str) -> String {
    let mut plain = String::new();
    for letter in text.split_whitespace().collect::<Vec<_>>().join(" ").chars() {
        if !letter.is_ascii_digit() {
            plain.push(letter);
        } else if !plain.ends_with('N') {
            plain.push('N');
        }
    }
    plain
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_pair_passes_all_checks() -> Result<()> {
    let (link, _daemon) = link(ClusterOptions::default().secured()).await?;
    let second = link.daemon(&["--checkpoint-interval=100ms", "--holder=second"])?;
    await_until("there are two candidates", WAIT_TIMEOUT, || async {
        Ok((link.candidates().await?.len() != 2).then(|| second.tail()))
    })
    .await?;
    let brief = run(&link, &[]).await?;
    assert_eq!(normalized(&brief.stdout), "N checks passed (--verbose lists them). Everything passed.");
    let output = run(&link, &["--verbose"]).await?;
    assert_eq!(output.code, Some(0), "{output:?}");
    let long = |line: &&str| line.chars().count() > 80 && !line.contains('/');
    assert_eq!(output.stdout.lines().find(long), None, "{}", output.stdout);
    let certs = link.primary.certs().context("TLS is in use")?.ca.display().to_string();
    let text = normalized(&output.stdout).replace(&normalized(&certs), "CA");
    let expected = "\
pass check no key is missed (N keys compared at the primary's revision N) \
pass values all values match the primary's, apart from status fields \
pass synchronizer leader is the leader (epoch N) and is streaming; second is ready to take over \
pass lag the standby LAG \
pass headroom the primary keeps N revisions before the checkpoint \
pass role role: standby (pair default), synchronized from this primary \
pass failover a recent result of the monitor shows that no key is missed \
pass encryption none of N sampled values is encrypted \
pass prefix the primary holds no Kubernetes data below the configured prefixes \
pass filtered no user data is filtered by its key, its lease or your rules \
pass conflicts no conflicts were found. Values that could not be decrypted or decoded, and were not checked: N \
pass api-versions not checked \
pass etcd-versions no member runs an unsupported version \
pass quota the primary uses N MiB, and the standby uses N MiB of its N MiB quota \
pass quota the standby has never compacted its history; unless it is new, enable auto-compaction on both clusters, \
for example with --auto-compaction-retention=Nh \
pass alarms the standby's etcd has raised no alarm \
pass revisions not checked: the standby's etcd holds no Kubernetes data \
pass members the primary has one member, the standby has one member \
pass users the standby has the primary's users and roles; passwords cannot be compared \
pass api-servers not checked: neither etcd holds Kubernetes data \
pass certificates all N certificates are valid. The next one expires on N-N-NTN:N:NZ (in N days): --primary-cacert CA \
pass clocks the clocks of N servers agree with this machine's \
pass machines there are no Machines \
pass outside no live object is known to have effects outside the clusters \
pass dns not checked: --domain is not set \
pass client-port primary N.N.N.N:N: open, standby N.N.N.N:N: open \
Everything passed.";
    let lag = ["is caught up", "was N revision behind, and caught up within N.N s"];
    let text = lag.iter().fold(text, |text, one| text.replace(&format!("the standby {one}"), "the standby LAG"));
    assert_eq!(text, expected, "{}", output.stdout);
    let found = preflight_in_both_directions(&link, &[]).await?;
    assert_eq!((found.code, &found.document["verdict"]), (Some(0), &json!("pass")));
    assert_eq!(
        (&found.document["comparison"]["now"], &found.document["comparison"]["missed"]),
        (&json!(true), &json!(0))
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn readiness_check_fails_and_names_missing_key() -> Result<()> {
    let (link, daemon) = start_default_link().await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let key = &config_keys(10)[7];
    link.standby.delete(key).await?;
    link.standby.put("/registry/configmaps/team-a/only-here", "1").await?;
    let found = preflight_in_both_directions(&link, &[]).await?;
    found.assert(
        "check",
        "fail",
        &["1 key of the primary is missed", "team-a/settings-0007", "do not switch", "start the synchronizer"],
    );
    found.assert("synchronizer", "fail", &["no synchronizer is running"]);
    found.assert_fails(&["check", "synchronizer"]);
    assert_eq!(found.document["comparison"]["localMissedKeys"], json!(["/registry/configmaps/team-a/settings-0007"]));
    let text = run(&link, &[]).await?;
    assert!(text.stdout.contains("only the standby has 1 key:"), "{}", text.stdout);
    let summary = "\nFAILED: check, synchronizer. Fix this before you continue.\n";
    assert!(text.stdout.contains(summary) && text.contains_text("STATE: synchronizer-stopped"), "{}", text.stdout);
    // Missing Machines are highlighted, because a switch could destroy their virtual machines.
    link.primary.put("/registry/platform.tkestack.io/machines/m1", "{}").await?;
    let found = preflight_in_both_directions(&link, &[]).await?;
    found.assert("check", "fail", &["2 keys", "machines/m1", "MACHINES ARE AMONG THEM"]);
    found.assert("machines", "warn", &["the primary's 1 Machine cannot be checked", "--primary-api-server"]);
    reversed_preflight(&link, &[]).await?.assert(
        "machines",
        "warn",
        &["the primary's 1 Machine", "--standby-api-server"],
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn readiness_check_fails_if_encryption_keys_differ() -> Result<()> {
    let (link, _daemon) = start_default_link().await?;
    let encrypted = |key: &str| format!("k8s:enc:aescbc:v1:{key}:nothing that can be decrypted");
    link.primary.put("/registry/secrets/team-a/password", encrypted("key-1")).await?;
    link.standby.put("/registry/secrets/kube-system/own", encrypted("key-of-the-standby")).await?;
    let found = preflight_in_both_directions(&link, &[]).await?;
    found.assert("encryption", "fail", &["secrets are encrypted differently", "key-1", "key-of-the-standby"]);
    assert_eq!(found.code, Some(2));
    assert!(!found.document.to_string().contains("nothing that can be decrypted"), "a value is shown");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_certificate_fails_and_is_named() -> Result<()> {
    let (link, _daemon) = link(ClusterOptions { tls: true, ..ClusterOptions::default() }).await?;
    let certs = link.primary.certs().context("TLS is in use")?;
    let expired = certs.expired_cert.display().to_string();
    let mut args = link.flags(&[]);
    args.retain(|flag| !flag.starts_with("--primary-cert=") && !flag.starts_with("--primary-key="));
    args.extend([format!("--primary-cert={expired}"), format!("--primary-key={}", certs.expired_key.display())]);
    args.insert(0, "preflight".to_owned());
    args.push("-o=json".to_owned());
    let output = run_command(&args).await?;
    let found = PreflightResult { code: output.code, document: serde_json::from_str(&output.stdout)? };
    found.assert("certificates", "fail", &[&format!("--primary-cert {expired} expired on 2020-12-31T"), "renew it"]);
    // The expired certificate also fails the comparison.
    found.assert("check", "fail", &["the primary does not answer"]);
    found.assert("client-port", "pass", &[": open"]);
    assert_eq!(found.code, Some(2));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_check_fails_until_standby_catches_up() -> Result<()> {
    let (link, daemon) = start_default_link().await?;
    daemon.pause()?;
    for key in config_keys(10) {
        link.primary.put(key, "second").await?;
    }
    let found = preflight_in_both_directions(&link, &["--max-lag=1s", "--timeout=20s"]).await?;
    found.assert("lag", "fail", &["revisions behind, and did not catch up within 1.0 s", "--max-lag"]);
    found.assert("synchronizer", "pass", &["leader is the leader"]);
    found.assert_fails(&["lag"]);
    daemon.resume()?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    assert_eq!(preflight(&link, &[]).await?.code, Some(0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_replication_fails_with_the_reason() -> Result<()> {
    let (link, daemon) = start_default_link().await?;
    daemon.pause()?;
    let condition = json!({"paused": "somebody planted this", "since_ms": 1, "holder": "leader"});
    link.standby.put(&link.keys.condition, condition.to_string()).await?;
    let found = preflight_in_both_directions(&link, &[]).await?;
    found.assert("synchronizer", "fail", &["replication is paused: somebody planted this", "etcd-sync status"]);
    found.assert_fails(&["synchronizer"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn readiness_check_fails_if_cluster_roles_are_wrong() -> Result<()> {
    let (link, _daemon) = start_default_link().await?;
    // The wrong way round: the standby is asked to be the primary.
    let swapped = [
        format!("--primary-endpoints={}", link.standby.endpoints().join(",")),
        format!("--standby-endpoints={}", link.primary.endpoints().join(",")),
        "-o=json".to_owned(),
    ];
    let output = run_command(&[&["preflight".to_owned()], &swapped[..]].concat()).await?;
    PreflightResult { code: output.code, document: serde_json::from_str(&output.stdout)? }
        .assert_refused("is its standby. This configuration names them the other way round");

    link.primary.put(&link.keys.role, "demoted:another-run").await?;
    let found = preflight(&link, &[]).await?;
    found.assert("role", "fail", &["the primary was marked as demoted by another run (another-run)"]);
    found.assert_fails(&["role"]);
    link.primary.delete(&link.keys.role).await?;
    link.standby.put(&link.keys.role, "primary").await?;
    preflight(&link, &[]).await?.assert_refused("the cluster at --standby-endpoints is the primary now");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn preflight_promptly_falls_back_to_monitor_result_when_primary_hangs() -> Result<()> {
    let (link, _daemon) = start_default_link().await?;
    let monitor = link.monitor(&["--check-interval=1d", "--deep-check-interval=0"])?;
    await_ready(&monitor, 200, "answering", WAIT_TIMEOUT).await?;
    let (status, text) = monitor.http_with("/check", &[], WAIT_TIMEOUT).await?;
    ensure!(status == 200 && text.starts_with("CONSISTENT"), "{text}");
    // The primary hangs with its connections open.
    link.primary.pause_member(0)?;
    let url = format!("--monitor=http://127.0.0.1:{}", monitor.port());
    let started_at = Instant::now();
    let found = preflight(&link, &["--for=failover", &url]).await?;
    let took = started_at.elapsed();
    ensure!(took < soak::time_limit(RESPONSE_TIMEOUT), "it took {took:?}");
    found.assert(
        "check",
        "warn",
        &["the primary does not answer", "in the monitor's last comparison, ", "no key is missed"],
    );
    for check in ["lag", "headroom", "role", "prefix"] {
        found.assert(check, "warn", &["the primary does not answer"]);
    }
    found.assert("lag", "warn", &["has all changes up to revision"]);
    assert_eq!(found.code, Some(1), "{:#}", found.document);
    assert_eq!(found.document["comparison"]["now"], json!(false));

    // For a switchover, the check fails because the primary is required. The last comparison's result for missing keys
    // is still reported.
    let found = preflight(&link, &[&url]).await?;
    found.assert("check", "fail", &["the primary does not answer", "no key is missed"]);
    // Without the monitor, its stored result is used.
    let found = preflight(&link, &["--for=failover"]).await?;
    found.assert("check", "warn", &["in the monitor's last comparison, ", "no key is missed"]);
    if soak::is_enabled() {
        assert_eq!(reversed_preflight(&link, &["--for=failover"]).await?.problems(), found.problems());
    }
    link.standby.delete(&link.keys.verdict).await?;
    let found = preflight(&link, &["--for=failover"]).await?;
    found.assert("check", "warn", &["--monitor URL"]);
    link.primary.resume_member(0)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_dns_address_fails_and_long_ttl_warns() -> Result<()> {
    let (link, _daemon) = start_default_link().await?;
    let records =
        "good 60 IN A 10.0.0.1\nlong 3600 IN A 10.0.0.1\nelsewhere 60 IN A 10.9.9.9\nswitched 60 IN A 10.0.0.2\n";
    let zone = Zone::Primary { name: "example.test".into(), records: records.into(), update: None };
    let owner = Bind::start(&[], &[zone]).await?;
    let forward = Zone::Forward { name: "example.test".into(), port: owner.port() };
    let resolver = Bind::start(&[], &[forward]).await?;
    let ask = [
        format!("--dns-authoritative={}", owner.address()),
        format!("--dns-resolver={}", resolver.address()),
        "--dns-address=10.0.0.2".to_owned(),
        "--dns-from=10.0.0.1".to_owned(),
    ];
    for (name, level, code, parts) in [
        ("good", "pass", 0, &["good.example.test points at 10.0.0.1, with a TTL of 60 s"][..]),
        ("long", "warn", 1, &["to the authoritative server", "to the resolver", "a TTL of 3600 s", "Lower the TTL"]),
        ("elsewhere", "fail", 2, &["points at 10.9.9.9", "neither the primary's address (10.0.0.1) nor the standby's"]),
        ("switched", "warn", 1, &["already points at the standby (10.0.0.2)"]),
        ("unknown", "fail", 2, &["unknown.example.test has no address"]),
    ] {
        let domain = format!("--domain={name}.example.test");
        let flags: Vec<&str> = ask.iter().chain([&domain]).map(String::as_str).collect();
        let found = preflight_in_both_directions(&link, &flags).await?;
        found.assert("dns", level, parts);
        assert_eq!(found.code, Some(code), "{name}: {:#}", found.document);
    }
    owner.pause()?;
    let flags: Vec<&str> = ask.iter().map(String::as_str).chain(["--domain=good.example.test"]).collect();
    let started_at = Instant::now();
    let found = preflight(&link, &flags).await?;
    ensure!(started_at.elapsed() < soak::time_limit(RESPONSE_TIMEOUT), "it took {:?}", started_at.elapsed());
    found.assert("dns", "fail", &["the authoritative server", "did not resolve good.example.test"]);
    owner.resume()
}
