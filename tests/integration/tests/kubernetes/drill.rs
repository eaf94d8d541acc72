//! `etcd-sync drill` reports problems and changes nothing. Uses two real control planes and a real DNS server.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::compare::{await_true, await_until, dump};
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, GROUP, crd, create_crds, create_families, custom};
use etcd_sync_harness::kube::{ControlPlane, PairOptions};
use etcd_sync_harness::link::config_text;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::relay::{Relay, RelayOptions};
use etcd_sync_harness::{tools, transcript};
use etcd_sync_pair::Side;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::fixture::{DOMAIN, Fixture, Sites, ZONE};

const DRILL_DOMAIN: &str = "drill.example.test";
const SYSTEM: &str = "cpaas-system";

/// Keys with the revision of their last change and their value.
type KeySnapshot = BTreeMap<Bytes, (Revision, Bytes)>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_healthy_pair_passes_and_nothing_is_changed() -> Result<()> {
    let fixture = Fixture::start().await?;
    let sites = fixture.sites();
    fill(&fixture).await?;
    let daemon = sites.sync(sites.a, sites.b).await?;
    let outcome = async {
        fixture.pair.caught_up().await?;
        ready(sites.b.plane).await?;
        sites.record_check_result(sites.a, sites.b).await?;
        check_passing_drill(&fixture, &sites).await?;
        check_without_domain(&fixture).await?;
        check_with_service_account(&sites).await?;
        check_cleanup_on_sigterm(&sites).await?;
        check_without_platform(&sites).await?;
        check_kind_counts_are_batched(&fixture).await?;
        daemon.terminate(WAIT_TIMEOUT).await?;
        crate::one_file::check_both_directions(&sites).await
    };
    let outcome = outcome.await;
    fixture.pair.explain(Some(&daemon), outcome)
}

async fn check_without_platform(sites: &Sites<'_>) -> Result<()> {
    sites.b.plane.kubectl(&["-n", SYSTEM, "delete", "deployments", "--all"]).await?;
    let output = drill(sites, &[]).await?;
    ensure!(output.code == Some(0) && output.contains_text("does not apply: --lookup-pod is not set"), "{output:?}");
    ensure!(output.contains_text("--restart-labels is not set"), "{output:?}");
    Ok(())
}

async fn check_passing_drill(fixture: &Fixture, sites: &Sites<'_>) -> Result<()> {
    let (markdown, file) = (sites.folder.join("drill.md"), sites.folder.join("drill.json"));
    let (before, domain) = (snapshot_when_idle(sites).await?, sites.bind.lookup(DOMAIN).await);
    let files = [format!("--markdown={}", markdown.display()), format!("--json={}", file.display())];
    let config = sites.folder.join("config.yaml");
    std::fs::write(&config, config_text(&sites.flags(sites.a, sites.b)) + "dns-verify-timeout: 20s\n")?;
    let output = drill(sites, &[&files[0], &files[1], &format!("--config={}", config.display())]).await?;
    let after = [objects(sites.a.etcd).await?, objects(sites.b.etcd).await?];
    println!("{}", output.stdout);
    ensure!(output.code == Some(0), "{output:?}");
    ensure!(output.stdout.contains("\nREADY."), "{}", output.stdout);
    transcript::assert_matches_manual("drill", &output.stdout, |text| sites.with_example_names(text))?;

    // The drill changes no objects and records nothing.
    for (before, after) in before.iter().zip(&after) {
        let keys = before.keys().chain(after.keys()).filter(|key| before.get(*key) != after.get(*key));
        let changed: BTreeSet<_> = keys.collect();
        ensure!(changed.is_empty(), "changed: {changed:?}");
    }
    for site in [sites.a, sites.b] {
        let internal_keys = key_snapshot(site.etcd, "/etcd-sync/").await?;
        let names = internal_keys.keys().map(|key| String::from_utf8_lossy(key).into_owned());
        let traces: Vec<_> =
            names.filter(|key| ["journal", "promotion", "run"].iter().any(|word| key.contains(word))).collect();
        ensure!(traces.is_empty(), "{traces:?}");
    }
    let role = sites.b.etcd.get("/etcd-sync/role").await?.context("it has a role")?;
    ensure!(role.value == "standby", "{role:?}");
    ensure!(sites.bind.lookup(DOMAIN).await == domain && domain.len() == 1, "{domain:?}");
    ensure!(sites.bind.count_lines(&format!("RR at '{DOMAIN}'")) == 0, "{}", sites.bind.tail());
    ensure!(sites.bind.count_lines(&format!("adding an RR at '{DRILL_DOMAIN}'")) == 1, "{}", sites.bind.tail());
    ensure!(sites.bind.lookup(DRILL_DOMAIN).await.is_empty(), "{DRILL_DOMAIN} is still there");

    let text = std::fs::read_to_string(&markdown)?;
    for part in [
        "# Drill of pair default",
        "**READY.",
        "## kinds",
        "## What a switchover would do",
        "mark-primary-demoted: mark the primary (",
        "## What a failover would do",
        "1. ",
    ] {
        ensure!(text.contains(part), "no {part:?} in {text}");
    }
    println!("{text}");
    let report: Value = serde_json::from_str(&std::fs::read_to_string(&file)?)?;
    ensure!(report["ready"] == true && report["score"].as_u64() > Some(50), "{report:#}");
    for part in ["dns-switch", "dns-verify", "dns-inside", "dns-remove", "restart"] {
        all_pass(&report, part)?;
    }
    let restart = &findings_of_part(&report, "restart")[0];
    ensure!(restart["what"].as_str().is_some_and(|what| what.contains("1 pod (service_name=cluster-transformer)")));
    check_all_resources_are_read(fixture, &report).await
}

/// Checks that the drill read every synchronized resource, and that the counts match.
async fn check_all_resources_are_read(fixture: &Fixture, report: &Value) -> Result<()> {
    all_pass(report, "kinds")?;
    let kinds = findings_of_part(report, "kinds");
    let read: BTreeSet<_> = kinds.iter().filter_map(|trial| trial["name"].as_str()).collect();
    // All synchronized resources, by their API names.
    let written = fixture.pair.synchronized(1).await?;
    let written = written.iter().filter_map(|event| ObjectKey::parse(event.key().strip_prefix(b"/registry/")?));
    let written: BTreeSet<String> = written.map(|object| object.resource_name()).collect();
    let unread: Vec<_> = written.iter().filter(|name| !read.contains(name.as_str())).collect();
    ensure!(unread.is_empty() && written.len() > 5, "not read: {unread:?} of {written:?}");
    let widgets = format!("widgets.{GROUP}");
    let crds = "customresourcedefinitions.apiextensions.k8s.io";
    for expected in ["services", "ingresses", "secrets", "configmaps", "namespaces", "roles", crds, &widgets] {
        ensure!(read.contains(expected), "no {expected} in {read:?}");
    }
    let count = kinds.iter().find(|trial| trial["name"] == widgets.as_str());
    ensure!(count.context("it is there")?["what"].as_str().is_some_and(|what| what.starts_with("4 objects served")));
    Ok(())
}

/// The round trips to the standby's etcd do not grow with the number of kinds.
async fn check_kind_counts_are_batched(fixture: &Fixture) -> Result<()> {
    const KINDS: usize = 24;
    let (sites, kinds) = (Sites { domain: false, ..fixture.sites() }, (0..KINDS).map(|number| format!("Many{number}")));
    let api = sites.a.plane.api();
    api.create_all(&kinds.clone().map(|kind| crd(&kind, "Namespaced")).collect::<Vec<_>>()).await?;
    for kind in kinds {
        let (object, served) = (custom(&kind, APPS, "a", &[]), format!("/apis/{GROUP}/v1/{}s", kind.to_lowercase()));
        for plane in [sites.a.plane, sites.b.plane] {
            await_true("the kind is served", WAIT_TIMEOUT, || async { Ok(plane.api().get(&served).await?.is_some()) })
                .await?;
        }
        api.create(&object).await?;
    }
    fixture.pair.caught_up().await?;
    let options =
        RelayOptions { round_trip: Duration::from_millis(30), counted: &[b".com/many"], ..RelayOptions::default() };
    let relay = Relay::in_front_of(sites.b.etcd, options.clone()).await?;
    let output = sites.command("drill", sites.a, sites.b, &["-o=json", &relay.flag(Side::Standby)]).await?;
    let report: Value = serde_json::from_str(&output.stdout).with_context(|| output.stderr)?;
    all_pass(&report, "kinds")?;
    let count = options.round_trips.count();
    println!("round trips for {KINDS} kinds: {count}");
    ensure!(findings_of_part(&report, "kinds").len() > KINDS && count < KINDS, "{count} round trips");
    Ok(())
}

/// Without a domain, the drill skips the DNS parts and passes only in part.
async fn check_without_domain(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let output = sites.command("drill", sites.a, sites.b, &[]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    let headline = output.stdout.lines().nth(1).unwrap_or_default();
    ensure!(
        headline.starts_with("READY IN PART.") && output.contains_text("4 of 8 parts not rehearsed."),
        "{}",
        output.stdout
    );
    let json = sites.command("drill", sites.a, sites.b, &["-o=json"]).await?;
    let report: Value = serde_json::from_str(&json.stdout).with_context(|| json.stderr)?;
    ensure!(report["verdict"] == "ready-in-part" && report["partsNotRehearsed"] == 4, "{report:#}");
    Ok(())
}

/// Runs the drill with a service account that has only the documented permissions.
async fn check_with_service_account(sites: &Sites<'_>) -> Result<()> {
    let plane = sites.b.plane;
    let role = |kind: &str, namespace: Option<&str>, rules: Value| {
        json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind,
               "metadata": {"name": "etcd-sync-drill", "namespace": namespace}, "rules": rules})
    };
    let binding = |kind: &str, of: &str, namespace: Option<&str>| {
        json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind,
               "metadata": {"name": "etcd-sync-drill", "namespace": namespace},
               "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": of, "name": "etcd-sync-drill"},
               "subjects": [{"kind": "ServiceAccount", "name": "etcd-sync-drill", "namespace": SYSTEM}]})
    };
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount",
                         "metadata": {"name": "etcd-sync-drill", "namespace": SYSTEM}});
    let read = json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list"]}]);
    let exec = json!([{"apiGroups": [""], "resources": ["pods/exec"], "verbs": ["get", "create"]}]);
    let api = plane.api();
    api.create(&account).await?;
    api.create(&role("Role", Some(SYSTEM), exec)).await?;
    api.create(&binding("RoleBinding", "Role", Some(SYSTEM))).await?;
    let token = sites.folder.join("token");
    std::fs::write(&token, plane.kubectl(&["create", "token", "etcd-sync-drill", "-n", SYSTEM]).await?)?;
    let flags = [
        format!("--standby-api-server=https://{}", plane.address()),
        format!("--standby-api-token-file={}", token.display()),
        format!("--standby-api-cacert={}", plane.authority_file().display()),
        "-o=json".to_owned(),
        "--dns-verify-timeout=5s".to_owned(),
        format!("--drill-name={DRILL_DOMAIN}"),
    ];
    let mut args = vec!["drill".to_owned()];
    let known = sites.flags(sites.a, sites.b).into_iter();
    args.extend(known.filter(|flag| !flag.starts_with("--standby-kubeconfig") && !flag.starts_with("--journal")));
    args.extend(flags);

    let refused = run_command(&args).await?;
    let report: Value = serde_json::from_str(&refused.stdout).with_context(|| refused.stderr.clone())?;
    ensure!(refused.code == Some(1) && report["ready"] == false, "{report:#}");
    let forbidden = finding(&report, "kinds", "permissions")?;
    ensure!(forbidden.0 == "fail" && forbidden.1.contains("forbidden"), "{forbidden:?}");
    let failed = findings_of_part(&report, "kinds").into_iter().filter(|trial| trial["level"] == "fail");
    ensure!(failed.count() == 1, "one missing permission has several findings: {report:#}");

    api.create(&role("ClusterRole", None, read)).await?;
    api.create(&binding("ClusterRoleBinding", "ClusterRole", None)).await?;
    await_until("the right to read is known", WAIT_TIMEOUT, || async {
        let output = run_command(&args).await?;
        let report: Value = serde_json::from_str(&output.stdout).with_context(|| output.stderr.clone())?;
        Ok((output.code != Some(0)).then(|| format!("{report:#}")))
    })
    .await
}

/// The temporary DNS name is removed even if the drill is interrupted while waiting for a name server.
async fn check_cleanup_on_sigterm(sites: &Sites<'_>) -> Result<()> {
    let zone = Zone::Primary { name: ZONE.into(), records: String::new(), update: None };
    let behind = Bind::start(&[], &[zone]).await?;
    let mut command = Command::new(tools::etcd_sync()?);
    command.env_clear().arg("drill").args(
        sites
            .flags(sites.a, sites.b)
            .iter()
            .filter(|flag| !flag.starts_with("--dns-resolver") && !flag.starts_with("--journal")),
    );
    command.args([format!("--drill-name={DRILL_DOMAIN}"), format!("--dns-resolver={}", behind.address())]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut drill = Process::spawn("etcd-sync drill", command)?;
    await_true("the name is there", WAIT_TIMEOUT, || async { Ok(!sites.bind.lookup(DRILL_DOMAIN).await.is_empty()) })
        .await?;
    drill.signal(Signal::SIGTERM)?;
    let status = drill.wait(WAIT_TIMEOUT).await?;
    ensure!(status.code() == Some(1), "{status}");
    ensure!(sites.bind.lookup(DRILL_DOMAIN).await.is_empty(), "{DRILL_DOMAIN} is still there");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drill_reports_each_broken_component() -> Result<()> {
    break_components(false).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn drill_reports_each_broken_component_of_a_reversed_pair() -> Result<()> {
    break_components(true).await
}

async fn break_components(is_reversed: bool) -> Result<()> {
    let mut options = PairOptions::new();
    for plane in [&mut options.primary, &mut options.standby] {
        "/kubernetes.io".clone_into(&mut plane.etcd_prefix);
    }
    let fixture = Fixture::start_with(options).await?;
    let sites = Sites { is_reversed, ..fixture.sites() };
    if is_reversed {
        sites.write_admin_token(sites.b).await?;
    }
    fill(&fixture).await?;
    let daemon = sites.sync(sites.a, sites.b).await?;
    let outcome = async {
        fixture.pair.caught_up().await?;
        ready(sites.b.plane).await?;
        sites.record_check_result(sites.a, sites.b).await?;
        check_broken_components(&sites, &daemon).await
    };
    let outcome = outcome.await;
    fixture.pair.explain(Some(&daemon), outcome)
}

async fn check_broken_components(sites: &Sites<'_>, daemon: &Daemon) -> Result<()> {
    let output = drill(sites, &[]).await?;
    ensure!(output.code == Some(0), "{output:?}");

    // Use a TSIG key that the DNS server does not accept.
    let other = sites.folder.join("other");
    Key::new("other")?.write(&other)?;
    let (text, report) = run_failing_drill(sites, &[&format!("--dns-tsig-key-file={}", other.display())]).await?;
    ensure!(failures(&report) == ["dns", DRILL_DOMAIN], "{text}");
    ensure!(text.contains("dns-verify") && text.contains("not rehearsed: the name could not be switched"), "{text}");
    println!("{text}");
    // A name that is in use must not be changed.
    let used = "ns1.example.test";
    let (text, report) = run_failing_drill(sites, &[&format!("--drill-name={used}")]).await?;
    let unwrapped = text.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(failures(&report) == [used] && unwrapped.contains("this name already exists (127.0.0.1)"), "{text}");
    ensure!(sites.bind.lookup(used).await.len() == 1, "{used} is gone");
    let same = drill(sites, &[&format!("--drill-name={DOMAIN}")]).await?;
    ensure!(same.code == Some(2) && same.stderr.contains("it is the domain itself"), "{same:?}");

    // An unavailable aggregated API server causes only a warning, because it serves no synchronized objects.
    let service = json!({
        "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": "v1.down.example.com"},
        "spec": {"group": "down.example.com", "version": "v1", "groupPriorityMinimum": 1000, "versionPriority": 10,
                 "service": {"name": "none", "namespace": "default"}, "insecureSkipTLSVerify": true},
    });
    sites.b.plane.api().create(&service).await?;
    await_until("the group is known to be silent", WAIT_TIMEOUT, || async {
        let output = drill(sites, &["-o=json"]).await?;
        let report: Value = serde_json::from_str(&output.stdout)?;
        let seen = finding(&report, "kinds", "down.example.com/v1").is_ok_and(|(level, _)| level == "warn");
        Ok((output.code != Some(0) || !seen).then(|| format!("{output:?}")))
    })
    .await?;

    let key = format!("{}/configmaps/{APPS}/broken", sites.prefix);
    sites.b.etcd.put(&key, "k8s:enc:aescbc:v1:key1:nonsense").await?;
    let (text, report) = run_failing_drill(sites, &[]).await?;
    println!("{text}");
    ensure!(finding(&report, "kinds", "configmaps")?.0 == "fail", "{text}");
    ensure!(finding(&report, "kinds", "secrets")?.0 == "pass", "{text}");

    let widgets = format!("widgets.{GROUP}");
    let crd = format!("{}/apiextensions.k8s.io/customresourcedefinitions/{widgets}", sites.prefix);
    // Suspend the synchronizer, so that it cannot repair the deleted CRD.
    daemon.pause()?;
    sites.b.etcd.delete(&crd).await?;
    let path = format!("/apis/{GROUP}/v1/widgets");
    let api = sites.b.plane.api();
    await_true("nobody serves widgets", WAIT_TIMEOUT, || async { Ok(api.get(&path).await?.is_none()) }).await?;
    let (text, report) = run_failing_drill(sites, &[]).await?;
    println!("{text}");
    let missing = finding(&report, "kinds", &widgets)?;
    ensure!(missing.0 == "fail" && missing.1.contains("CRD"), "{missing:?}");
    ensure!(finding(&report, "kinds", &format!("apples.{GROUP}"))?.0 == "pass", "{text}");
    Ok(())
}

/// Creates families with custom resources, and resources whose etcd and API names differ.
async fn fill(fixture: &Fixture) -> Result<()> {
    let api = fixture.pair.primary.api();
    create_crds(api).await?;
    create_families(api, 0..4).await?;
    let meta = json!({"name": "web", "namespace": APPS});
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let role = "rbac.authorization.k8s.io/v1";
    let objects = [
        json!({"apiVersion": "v1", "kind": "Service", "metadata": meta, "spec": {"ports": [{"port": 80}]}}),
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": meta,
               "spec": {"defaultBackend": backend}}),
        json!({"apiVersion": role, "kind": "Role", "metadata": meta, "rules": []}),
        json!({"apiVersion": "v1", "kind": "Event", "metadata": meta, "reason": "Tried", "type": "Normal",
               "involvedObject": {"kind": "Service", "name": "web", "namespace": APPS}}),
        // The garbage collector deletes the other Apples when the CRD of their owners is gone.
        json!({"apiVersion": format!("{GROUP}/v1"), "kind": "Apple", "metadata": meta}),
    ];
    api.create_all(&objects).await.map(drop)
}

async fn ready(plane: &ControlPlane) -> Result<()> {
    await_true("the pods of the standby are ready", WAIT_TIMEOUT, || async {
        let pods = plane.api().need(&format!("/api/v1/namespaces/{SYSTEM}/pods")).await?;
        let pods = pods["items"].as_array().context("a list has items")?.clone();
        Ok(pods.len() == 2 && pods.iter().all(|pod| pod["status"]["phase"] == "Running"))
    })
    .await
}

async fn drill(sites: &Sites<'_>, more: &[&str]) -> Result<Output> {
    let scratch = format!("--drill-name={DRILL_DOMAIN}");
    let mut flags = vec!["--dns-verify-timeout=20s"];
    if more.iter().all(|flag| !flag.starts_with("--drill-name")) {
        flags.push(&scratch);
    }
    flags.extend(more);
    sites.command("drill", sites.a, sites.b, &flags).await
}

/// Runs a drill that must fail, and returns its text and report.
async fn run_failing_drill(sites: &Sites<'_>, more: &[&str]) -> Result<(String, Value)> {
    let file = sites.folder.join("failed.json");
    let json = format!("--json={}", file.display());
    let output = drill(sites, &[more, &[&json]].concat()).await?;
    ensure!(output.code == Some(1) && output.stdout.contains("\nNOT READY. Failed: "), "{output:?}");
    ensure!(output.stdout.lines().all(fits_terminal_width), "{}", output.stdout);
    let report: Value = serde_json::from_str(&std::fs::read_to_string(&file)?)?;
    ensure!(report["ready"] == false, "{report:#}");
    ensure!(sites.bind.lookup(DRILL_DOMAIN).await.is_empty(), "{DRILL_DOMAIN} is still there");
    Ok((output.stdout, report))
}

/// Whether a line fits in 80 columns, or is a single word such as a long key.
fn fits_terminal_width(line: &str) -> bool {
    line.chars().count() <= 80 || !line.trim().contains(' ')
}

pub fn findings_of_part(report: &Value, part: &str) -> Vec<Value> {
    let parts = report["drill"]["parts"].as_array().into_iter().flatten();
    let part = parts.filter(|one| one["name"] == part).find_map(|one| one["trials"].as_array());
    part.cloned().unwrap_or_default()
}

pub fn all_pass(report: &Value, part: &str) -> Result<()> {
    let trials = findings_of_part(report, part);
    ensure!(!trials.is_empty() && trials.iter().all(|trial| trial["level"] == "pass"), "{part}: {trials:#?}");
    Ok(())
}

/// The level and message of one finding.
fn finding(report: &Value, part: &str, name: &str) -> Result<(String, String)> {
    let trial = findings_of_part(report, part).into_iter().find(|trial| trial["name"] == name);
    let trial = trial.with_context(|| format!("nothing of {name}: {report:#}"))?;
    let text = |field: &str| trial[field].as_str().unwrap_or_default().to_owned();
    Ok((text("level"), text("what")))
}

fn failures(report: &Value) -> Vec<String> {
    let parts = report["drill"]["parts"].as_array().into_iter().flatten();
    let trials = parts.flat_map(|part| part["trials"].as_array().into_iter().flatten());
    let failed = trials.filter(|trial| trial["level"] == "fail");
    failed.filter_map(|trial| trial["name"].as_str().map(str::to_owned)).collect()
}

async fn key_snapshot(etcd: &Cluster, prefix: &str) -> Result<KeySnapshot> {
    let all = dump(&etcd.client(), &KeyRange::prefix(prefix.as_bytes()), 0).await?;
    Ok(all.into_iter().map(|(key, kv)| (key, (kv.mod_revision, kv.value))).collect())
}

/// All keys except short-lived ones and the link's state.
async fn objects(etcd: &Cluster) -> Result<KeySnapshot> {
    let mut all = key_snapshot(etcd, "/").await?;
    let ignored = [
        "/etcd-sync/",
        "/registry/events/",
        "/registry/leases/",
        "/registry/masterleases/",
        "/registry/peerserverleases/",
    ];
    all.retain(|key, _| ignored.iter().all(|prefix| !key.starts_with(prefix.as_bytes())));
    Ok(all)
}

/// The contents of both etcds once their controllers are idle.
async fn snapshot_when_idle(sites: &Sites<'_>) -> Result<[KeySnapshot; 2]> {
    let (begun, mut idle_polls, mut last) = (Instant::now(), 0, [KeySnapshot::new(), KeySnapshot::new()]);
    while begun.elapsed() < WAIT_TIMEOUT {
        let now = [objects(sites.a.etcd).await?, objects(sites.b.etcd).await?];
        idle_polls = if now == last { idle_polls + 1 } else { 0 };
        if idle_polls == 3 {
            return Ok(now);
        }
        last = now;
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    anyhow::bail!("the controllers never rest")
}
