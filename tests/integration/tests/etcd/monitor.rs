//! `etcd-sync-monitor` compares exactly, shares comparisons, reports when it has no result, and writes only its last
//! result.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common_etcd::Etcd;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::state::{ROLE_PRIMARY, StateKeys};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data::Item;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};
use etcd_sync_harness::load::{Writer, WriterOptions, load};
use etcd_sync_harness::relay::{Breakpoint, Relay, RelayOptions};
use etcd_sync_harness::soak::rounds;
use etcd_sync_pair::Side;
use etcd_sync_pair::record::snapshot::read_snapshot;
use serde_json::{Value, json};

/// Longest wait for a comparison while members die.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

/// The number of consecutive checks that must pass.
fn check_rounds() -> usize {
    rounds(30, 3_000)
}

fn key(number: usize) -> Bytes {
    format!("/registry/configmaps/apps/c{number:04}").into()
}

/// Starts a synchronized link with `keys` keys, its daemon, and a monitor that checks only on request.
async fn link(keys: usize, options: [ClusterOptions; 2]) -> Result<(Link, Daemon, Daemon)> {
    let [primary, standby] = options;
    let link = Link::start(primary, standby).await?;
    let items: Vec<Item> = (0..keys).map(|number| (key(number).to_vec(), vec![b'v'; 300])).collect();
    load(&link.primary.client(), items, 4).await?;
    // On a slow machine, a compaction may force a resync with many deletions.
    let daemon = link.daemon(&["--checkpoint-interval=100ms", "--deletion-limit-percent=100"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let monitor = link.monitor(&["--check-interval=1d", "--deep-check-interval=0"])?;
    await_ready(&monitor, 200, "answering", WAIT_TIMEOUT).await?;
    Ok((link, daemon, monitor))
}

async fn start_small_link(keys: usize) -> Result<(Link, Daemon, Daemon)> {
    link(keys, [ClusterOptions::default(), ClusterOptions::default()]).await
}

/// `/check` with these parameters as JSON: the status and the document.
async fn check(monitor: &Daemon, parameters: &str) -> Result<(u16, Value)> {
    let path = format!("/check?format=json{parameters}");
    let (status, body) = monitor.http_with(&path, &[], CHECK_TIMEOUT).await?;
    Ok((status, serde_json::from_str(&body).with_context(|| format!("{path}: {status} {body}"))?))
}

/// Kills the primary, and makes the monitor contact it. An incremental check sends no request to the primary, so it has a
/// result until the monitor reads the end of its watch.
async fn kill_primary(link: &Link, monitor: &Daemon) -> Result<()> {
    link.primary.kill_all()?;
    let (status, report) = check(monitor, "&full=1").await?;
    ensure!(status == 503, "{report:#}");
    Ok(())
}

/// Changes random keys of the link's data, a thousand a second.
fn writer(link: &Link, keys: usize) -> Result<Writer> {
    let options = WriterOptions::busy((0..keys).map(key).collect());
    Ok(Writer::start(link.primary.client(), options))
}

async fn compact(cluster: &Cluster) -> Result<()> {
    // Compaction needs a new revision.
    let revision = cluster.put(b"/elsewhere", b"1").await?;
    cluster.compact(revision).await
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_reports_exactly_the_injected_differences() -> Result<()> {
    let (link, daemon, monitor) = start_small_link(50).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    assert_eq!(check(&monitor, "&fail=1").await?.0, 200);
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.delete(&key(7)).await?;
    link.standby.put(&key(8), b"another value").await?;
    link.standby.put(b"/registry/configmaps/apps/only-here", b"1").await?;
    link.standby.put(b"/registry/configmaps/kube-system/not-in-scope", b"1").await?;
    link.primary.put(b"/registry/pods/apps/cluster-local", b"1").await?;
    link.standby.put(b"/registry/leases/apps/cluster-local", b"1").await?;

    let (status, text) = monitor.http_with("/check?deep=1", &[("Accept", "*/*")], WAIT_TIMEOUT).await?;
    assert_eq!(status, 200);
    assert!(text.starts_with("NOT PROTECTED: no synchronizer is running\n"), "{text}");
    let lines: Vec<&str> = text.lines().skip(1).filter(|line| !line.starts_with("  #")).collect();
    assert!(lines[0].starts_with("NOT CONSISTENT: primary revision "), "{text}");
    assert!(lines[1].starts_with("No synchronizer is running: compared with "), "{text}");
    assert_eq!(
        lines[2..],
        [
            "LOCAL ETCD missed keys: 1",
            "  /registry/configmaps/apps/c0007",
            "LOCAL ETCD surplus keys: 1",
            "  /registry/configmaps/apps/only-here  (created on the standby)",
            "LOCAL ETCD mismatched keys: 1",
            "  /registry/configmaps/apps/c0008  (changed on the standby, or not applied)",
            "LOCAL ETCD keys that differ only in status: 0",
            "STATE: synchronizer-stopped",
        ],
        "{text}"
    );
    let (status, report) = check(&monitor, "&deep=1").await?;
    assert_eq!((status, &report["consistent"], &report["complete"]), (200, &json!(false), &json!(false)));
    assert_eq!(report["localMissedKeys"], json!(["/registry/configmaps/apps/c0007"]));
    assert_eq!(report["localSurplusKeys"], json!(["/registry/configmaps/apps/only-here"]));
    assert_eq!(report["mismatchedKeys"], json!(["/registry/configmaps/apps/c0008"]));
    let missed = &report["details"][0];
    assert_eq!((&missed["difference"], &missed["resource"]), (&json!("missed"), &json!("configmaps")));
    assert_eq!((&missed["namespace"], &missed["name"]), (&json!("apps"), &json!("c0007")));
    assert!(missed["sinceMs"].as_u64().is_some_and(|since| since > 0), "{missed}");
    let (_, shallow) = check(&monitor, "").await?;
    assert_eq!(
        (&shallow["mismatched"], &shallow["missed"]),
        (&json!(1), &json!(1)),
        "a value known to differ stays so"
    );

    assert_eq!(check(&monitor, "&fail=1").await?.0, 409);
    let (_, json) = monitor.http_with("/check", &[("Accept", "application/json")], WAIT_TIMEOUT).await?;
    assert_eq!(serde_json::from_str::<Value>(&json)?["missed"], 1);
    let (_, differences) = monitor.http("/api/differences?difference=mismatched").await?;
    assert!(differences.matches("\"name\":\"c0008\"").count() == 1 && !differences.contains("c0007"), "{differences}");
    for (name, value) in [
        ("etcd_sync_monitor_missed_keys", 1.0),
        ("etcd_sync_monitor_surplus_keys", 1.0),
        ("etcd_sync_monitor_mismatched_keys", 1.0),
        ("local_target_keys_count", 50.0),
        ("remote_target_keys_count", 50.0),
    ] {
        assert_eq!(monitor.metric(name).await, Some(value), "{name}");
    }
    assert!(monitor.metric("etcd_sync_monitor_oldest_difference_seconds").await.is_some_and(|age| age > 0.0));
    let (_, state) = monitor.http("/api/state").await?;
    for page in [text, report.to_string(), differences, state, monitor.lines().join("\n")] {
        assert!(!page.contains("another value") && !page.contains("vvv"), "a value is shown: {page}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_checks_under_load_have_no_false_alarms_and_detect_a_deletion() -> Result<()> {
    let (link, daemon, monitor) = start_small_link(2_000).await?;
    let writer = writer(&link, 2_000)?;
    let mut revisions = BTreeSet::new();
    let (began, mut round) = (Instant::now(), 0);
    // A fast machine needs more rounds before the writer has produced enough load.
    while round < check_rounds() || (writer.transactions() <= 1_000 && began.elapsed() < WAIT_TIMEOUT) {
        let (status, report) = check(&monitor, if round % 3 == 0 { "&deep=1" } else { "" }).await?;
        assert_eq!((status, &report["consistent"]), (200, &json!(true)), "round {round}: {report:#}");
        assert_eq!(report["basis"], "checkpoint");
        revisions.insert(report["primaryRevision"].as_i64());
        round += 1;
    }
    let written = writer.stop().await?;
    assert!(written.transactions > 1_000, "the load was no load: {written:?}");
    assert!(revisions.len() > round / 2, "the checks saw only {} moments", revisions.len());

    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let left = link.standby.client();
    let left = etcd_sync_harness::compare::dump(&left, &etcd_sync_harness::link::registry(), 0).await?;
    let gone = left.keys().next().context("some keys are left")?;
    link.standby.delete(gone).await?;
    let (_, report) = check(&monitor, "").await?;
    assert_eq!(report["localMissedKeys"], json!([String::from_utf8_lossy(gone)]));
    assert_eq!(report["synchronizer"], json!(false));
    Ok(())
}

/// A hundred concurrent requests share a few comparisons. Each request gets the result of a comparison that started
/// after it arrived.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_check_requests_share_comparisons() -> Result<()> {
    let (_link, _daemon, monitor) = start_small_link(200).await?;
    let calls = (0..100).map(|_| check(&monitor, ""));
    for answer in futures_util::future::join_all(calls).await {
        assert_eq!(answer?.1["consistent"], json!(true));
    }
    let done = monitor.metric("etcd_sync_monitor_checks_total").await.context("it counts")?;
    ensure!(done <= 50.0, "{done} comparisons for a hundred callers at once");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_check_stays_correct_during_compactions_and_member_failures() -> Result<()> {
    let three = ClusterOptions::three;
    let (link, daemon, monitor) = link(2_000, [three(), three()]).await?;
    let writer = writer(&link, 2_000)?;
    let mut moments = BTreeSet::new();
    for round in 0..rounds(15, 30) {
        let disturb = async {
            tokio::try_join!(compact(&link.primary), compact(&link.standby))?;
            let cluster = if round % 2 == 0 { &link.primary } else { &link.standby };
            if round % 5 == 0 {
                cluster.kill_member(round % 3)?;
                cluster.restart_member(round % 3).await?;
            }
            anyhow::Ok(())
        };
        let (report, disturbed) = tokio::join!(check(&monitor, "&deep=1"), disturb);
        disturbed?;
        let (status, report) = report?;
        // A long election may leave the check without a result, which is allowed.
        if status != 503 {
            let differences = (status, &report["missed"], &report["mismatched"], &report["unproved"]);
            assert_eq!(differences, (200, &json!(0), &json!(0), &json!(0)), "round {round}: {report:#}");
            // After a compaction, the last keys that an interrupted copy wrote have an unknown origin. They are kept
            // (invariant 6 in docs/development/architecture.md), and may correctly be reported as surplus.
            let kept = daemon.metric("etcd_sync_unknown_origin_total").await.context("it counts")?;
            assert!(report["consistent"] == true || kept > 0.0, "round {round}: {report:#}");
            assert!(report["surplus"].as_f64() <= Some(kept), "round {round}, {kept} of unknown origin: {report:#}");
        }
        println!("round {round}: {status}, {} moments in {} ms", report["moments"], report["tookMilliseconds"]);
        moments.insert(report["moments"].as_u64());
    }
    writer.stop().await?;
    assert!(moments.iter().any(|moments| *moments > Some(1)), "no comparison saw a compaction: {moments:?}");
    Ok(())
}

/// A second observation could find other revisions, so that the advice would contradict the rest of the page. Only an
/// observation reads the primary's record, and its tick cannot end while that read is held.
#[tokio::test(flavor = "multi_thread")]
async fn monitor_observes_the_pair_once_in_each_tick() -> Result<()> {
    let (link, _daemon, _) = start_small_link(1).await?;
    let (held, mut messages) = tokio::sync::mpsc::unbounded_channel();
    let breakpoint = Some(Breakpoint { fragment: b"/default/open-run", held, passes_others: false });
    let relay = Relay::in_front_of(&link.primary, RelayOptions { breakpoint, ..RelayOptions::default() }).await?;
    let mut flags = link.standby.flags(Side::Standby);
    flags.extend([relay.flag(Side::Primary), "--check-interval=1d".into(), "--deep-check-interval=0".into()]);
    let monitor = Daemon::start_monitor("127.0.0.1", &flags, &[])?;
    let mut next = async || tokio::time::timeout(WAIT_TIMEOUT, messages.recv()).await?.context("the relay has stopped");
    let state = || async { anyhow::Ok(serde_json::from_str::<Value>(&monitor.http("/api/state").await?.1)?) };
    let mut ticks = Vec::new();
    for _ in 0..4 {
        let request = next().await?;
        await_until("the monitor answers", WAIT_TIMEOUT, || async { state().await.map(|_| None) }).await?;
        ticks.push(state().await?["samples"].as_array().context("there are no samples")?.len());
        request.release();
        next().await?.release();
    }
    ensure!(ticks.is_sorted_by(|earlier, later| earlier < later), "the reads were in these ticks: {ticks:?}");
    Ok(())
}

/// Reading the link's record takes several requests.
#[tokio::test(flavor = "multi_thread")]
async fn stored_link_state_is_readable_during_compactions() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::default()).await?;
    let (etcd, keys) =
        (Etcd::new(etcd_sync_pair::options(Side::Standby, cluster.endpoints()))?, StateKeys::new("default"));
    let compactions = async {
        for _ in 0..100 {
            compact(&cluster).await?;
        }
        anyhow::Ok(())
    };
    tokio::pin!(compactions);
    let mut revisions = BTreeSet::new();
    loop {
        tokio::select! {
            compacted = &mut compactions => break compacted?,
            record = read_snapshot(&etcd, &keys) => revisions.insert(record?.revision),
        };
    }
    assert!(revisions.len() > 1, "the reads did not run beside the compactions: {revisions:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn differences_are_found_despite_compactions_during_check() -> Result<()> {
    let (link, daemon, _) = start_small_link(3_000).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    // The comparison must be slow enough to overlap with compactions.
    let monitor = link.monitor(&["--check-interval=1d", "--deep-check-interval=0", "--check-keys-per-second=700"])?;
    await_ready(&monitor, 200, "answering", WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let planted: Vec<String> =
        [3, 1_500, 2_999].map(|number| String::from_utf8_lossy(&key(number)).into_owned()).into();
    for key in &planted {
        link.standby.delete(key.as_bytes()).await?;
    }
    let checking = check(&monitor, "");
    tokio::pin!(checking);
    let (_, report) = loop {
        let compactions = async { tokio::try_join!(compact(&link.primary), compact(&link.standby)) };
        tokio::select! {
            report = &mut checking => break report?,
            compacted = compactions => compacted.map(drop)?,
        }
    };
    assert_eq!(report["localMissedKeys"], json!(planted), "{report:#}");
    assert_eq!((&report["surplus"], &report["basis"]), (&json!(0), &json!("head")));
    assert!(report["moments"].as_u64() > Some(1), "no compaction fell into it: {report:#}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn promoted_cluster_is_compared_at_promotion_revision() -> Result<()> {
    let (link, _daemon, monitor) = start_small_link(50).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let surplus = b"/registry/configmaps/apps/made-before";
    link.standby.put(surplus, b"1").await?;
    link.standby.put(&link.keys.role, ROLE_PRIMARY).await?;
    // Changes after the promotion are not differences.
    link.standby.delete(&key(1)).await?;
    link.standby.put(b"/registry/configmaps/apps/made-after", b"1").await?;
    link.primary.put(b"/registry/configmaps/apps/too-late", b"1").await?;
    let (_, report) = check(&monitor, "").await?;
    assert_eq!((&report["basis"], &report["missed"]), (&json!("promotion"), &json!(0)), "{report:#}");
    assert_eq!(report["localSurplusKeys"], json!([String::from_utf8_lossy(surplus)]));
    let (_, text) = monitor.http("/check").await?;
    assert!(text.contains("This cluster was promoted: "), "{text}");

    let revision = link.standby.revision().await?;
    link.standby.compact(revision).await?;
    let (status, report) = check(&monitor, "").await?;
    assert_eq!(status, 503);
    assert!(report["error"].as_str().is_some_and(|error| error.contains("this cluster was promoted")), "{report}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_explains_why_check_is_unavailable_and_recovers() -> Result<()> {
    let (link, _daemon, monitor) = start_small_link(50).await?;
    kill_primary(&link, &monitor).await?;
    let (status, text) = monitor.http_with("/check", &[], WAIT_TIMEOUT).await?;
    assert_eq!(status, 503);
    assert!(text.contains("CANNOT TELL: ") && text.contains("primary"), "{text}");
    await_until("the primary is seen as away", WAIT_TIMEOUT, || async {
        let up = monitor.metric("etcd_sync_monitor_reachable{side=\"primary\"}").await;
        Ok((up != Some(0.0)).then(|| format!("{up:?}")))
    })
    .await?;
    // The monitor stays ready, so that clients can read the reason.
    assert_eq!(monitor.http("/readyz").await?.0, 200);
    assert_eq!(monitor.http("/healthz").await?.0, 200);
    assert_eq!(monitor.metric("etcd_sync_monitor_reachable{side=\"standby\"}").await, Some(1.0));
    link.primary.restart_all().await?;
    await_until("the monitor has a result again", WAIT_TIMEOUT, || async {
        let (status, report) = check(&monitor, "").await?;
        Ok((status != 200 || report["consistent"] != true).then(|| report.to_string()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn periodic_checks_show_differences_and_their_repair() -> Result<()> {
    let (link, daemon, _) = start_small_link(50).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let monitor = link.monitor(&["--check-interval=1s"])?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.delete(&key(9)).await?;
    let missed = |count: f64| {
        let monitor = &monitor;
        await_until("the periodic check says so", WAIT_TIMEOUT, move || async move {
            let found = monitor.metric("etcd_sync_monitor_missed_keys").await;
            Ok((found != Some(count)).then(|| format!("{found:?} missed keys")))
        })
    };
    missed(1.0).await?;
    let _daemon = link.daemon(&[])?;
    missed(0.0).await?;
    let (_, state) = monitor.http("/api/state").await?;
    let state: Value = serde_json::from_str(&state)?;
    let results = state["results"].as_array().context("a history")?;
    assert!(results.iter().any(|result| result["missed"] == 1), "{results:?}");
    assert!(results.iter().any(|result| result["healed"] == 1), "{results:?}");
    assert_eq!(
        state["resources"][0],
        json!({"resource": "configmaps", "primary": 50, "standby": 50, "missed": 0, "surplus": 0, "mismatched": 0})
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_without_the_token_are_rejected() -> Result<()> {
    let (link, _daemon, _) = start_small_link(10).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("token");
    std::fs::write(&file, "correct horse\n")?;
    let monitor = link.monitor(&[&format!("--token-file={}", file.display())])?;
    await_until("it listens", WAIT_TIMEOUT, || async {
        Ok(monitor.http("/readyz").await.is_err().then(|| "no answer".to_owned()))
    })
    .await?;
    for path in ["/check?deep=1", "/metrics", "/api/state", "/api/events", "/api/differences", "/"] {
        assert_eq!(monitor.http(path).await?.0, 401, "{path}");
        assert_eq!(monitor.http_with(path, &[("Authorization", "Bearer wrong")], WAIT_TIMEOUT).await?.0, 401, "{path}");
    }
    let (status, page) = monitor.http_with("/", &[("Accept", "text/html")], WAIT_TIMEOUT).await?;
    assert!(status == 401 && page.contains("name=\"token\""), "{status} {page}");
    let right = [("Authorization", "Bearer correct horse")];
    assert_eq!(monitor.http_with("/check", &right, WAIT_TIMEOUT).await?.0, 200);
    for path in ["/healthz", "/assets/app.js"] {
        assert_eq!(monitor.http(path).await?.0, 200, "{path}");
    }
    assert!(!monitor.lines().join("\n").contains("horse"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_serves_ipv6_requests() -> Result<()> {
    let (link, _daemon, _) = start_small_link(10).await?;
    let monitor = Daemon::start_monitor("[::1]", &link.flags(&[]), &[])?;
    monitor.wait_line("serving /", WAIT_TIMEOUT).await?;
    let url = format!("http://[::1]:{}/check", monitor.port());
    let curl = tokio::process::Command::new("curl").args(["-g", "-sS", "-m", "60", &url]).output().await?;
    let text = String::from_utf8(curl.stdout)?;
    ensure!(curl.status.success(), "curl: {}", String::from_utf8_lossy(&curl.stderr));
    assert!(text.starts_with("CONSISTENT: "), "{text}");
    Ok(())
}

const READER: (&str, &str) = ("monitor", "reads only");

/// A user of a cluster that may read what is synchronized and the record, and nothing else.
async fn add_reader(cluster: &Cluster) -> Result<()> {
    let (user, password) = READER;
    cluster.etcdctl(&["role", "add", user]).await?;
    for prefix in ["/registry/", "/etcd-sync/"] {
        cluster.etcdctl(&["role", "grant-permission", user, "read", "--prefix=true", prefix]).await?;
    }
    cluster.etcdctl(&["user", "add", &format!("{user}:{password}")]).await?;
    cluster.etcdctl(&["user", "grant-role", user, user]).await.map(drop)
}

async fn await_check_status(monitor: &Daemon, expected: u16, text: &str) -> Result<()> {
    await_until(text, WAIT_TIMEOUT, || async {
        let (status, body) = monitor.http("/check?fail=1").await?;
        Ok((status != expected || !body.contains(text)).then_some(body))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_needs_only_read_permission() -> Result<()> {
    let secured = || ClusterOptions::default().secured();
    let link = Link::start(secured(), secured()).await?;
    let items: Vec<Item> = (0..50).map(|number| (key(number).to_vec(), b"v".to_vec())).collect();
    load(&link.primary.client(), items, 4).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    add_reader(&link.primary).await?;
    add_reader(&link.standby).await?;

    let folder = tempfile::tempdir()?;
    let file = folder.path().join("password");
    std::fs::write(&file, READER.1)?;
    let users = ["--primary-user=", "--primary-password-file=", "--standby-user=", "--standby-password-file="];
    let mut flags = link.flags(&["--check-interval=1s"]);
    flags.retain(|flag| !users.iter().any(|user| flag.starts_with(user)));
    let values = [READER.0.to_owned(), file.display().to_string()];
    flags.extend(users.iter().zip(values.iter().cycle()).map(|(user, value)| format!("{user}{value}")));
    let monitor = Daemon::start_monitor("127.0.0.1", &flags, &[])?;
    await_ready(&monitor, 200, "answering", WAIT_TIMEOUT).await?;
    let (status, report) = check(&monitor, "&deep=1").await?;
    assert_eq!((status, &report["consistent"]), (200, &json!(true)), "{report:#}");
    // Saving the result needs one more permission. Its absence is logged once.
    let refused = "the last verdict cannot be saved";
    monitor.wait_line(refused, WAIT_TIMEOUT).await?;
    check(&monitor, "").await?;
    check(&monitor, "").await?;
    assert_eq!(monitor.lines().iter().filter(|line| line.contains(refused)).count(), 1);
    await_check_status(&monitor, 409, "NOT PROTECTED: no recent check is recorded").await?;
    let verdict = String::from_utf8(link.keys.verdict.to_vec())?;
    link.standby.etcdctl(&["role", "grant-permission", READER.0, "readwrite", &verdict]).await?;
    await_until("the verdict is kept", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(&link.keys.verdict).await?.is_none().then(|| "not yet".to_owned()))
    })
    .await?;
    await_check_status(&monitor, 200, "CONSISTENT").await?;
    link.standby.delete(&key(3)).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    await_until("lag and headroom are known", WAIT_TIMEOUT, || async {
        let state: Value = serde_json::from_str(&monitor.http("/api/state").await?.1)?;
        let observed = &state["observed"];
        let has_lag_and_headroom = observed["lag"]["revisions"].is_u64() && observed["headroom"]["revisions"].is_u64();
        Ok((!has_lag_and_headroom).then(|| observed.to_string()))
    })
    .await?;

    for (cluster, side) in [(&link.primary, Side::Primary), (&link.standby, Side::Standby)] {
        let reader = cluster.client_as(Some(READER));
        assert_eq!(reader.get(&key(4)).await?.0.map(|kv| kv.value), Some(Bytes::from_static(b"v")));
        for op in [
            Op::Put { key: key(4), value: Bytes::new(), lease: 0 },
            Op::Delete { key: key(4) },
            Op::Put { key: link.keys.role.clone(), value: Bytes::new(), lease: 0 },
        ] {
            let refused = reader.txn(Txn { success: vec![op], ..Txn::default() }).await;
            let refused = refused.expect_err("a reader must not write").to_string();
            assert!(refused.contains("permission denied"), "{side}: {refused}");
        }
    }
    Ok(())
}

/// A different scope or history yields no result instead of a wrong one.
#[tokio::test(flavor = "multi_thread")]
async fn monitor_refuses_to_compare_if_scope_or_primary_history_differs() -> Result<()> {
    let (link, daemon, _) = start_small_link(10).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let monitor = link.monitor(&["--exclude-namespace=apps"])?;
    let (status, report) = check_of(&monitor).await?;
    assert_eq!(status, 503);
    assert!(report.contains("different scopes"), "{report}");

    // The same cluster id and a later revision, but not the same history.
    let folder = tempfile::tempdir()?;
    let snapshot = folder.path().join("snapshot");
    link.primary.snapshot_save(&snapshot).await?;
    link.primary.put(key(3), b"later").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.restore_in_place(&snapshot).await?;
    for round in 0..20 {
        link.primary.put(b"/registry/configmaps/apps/other", round.to_string()).await?;
    }
    let monitor = link.monitor(&[])?;
    let (status, report) = check_of(&monitor).await?;
    assert_eq!(status, 503, "{report}");
    assert!(report.contains("history") || report.contains("is cluster"), "{report}");
    Ok(())
}

async fn check_of(monitor: &Daemon) -> Result<(u16, String)> {
    await_ready(monitor, 200, "answering", WAIT_TIMEOUT).await?;
    monitor.http_with("/check", &[], WAIT_TIMEOUT).await
}

/// After the primary is lost, only the last comparison is available.
#[tokio::test(flavor = "multi_thread")]
async fn last_comparison_is_served_after_primary_loss() -> Result<()> {
    let (link, daemon, _) = start_small_link(20).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.delete(&key(3)).await?;
    // Delete any result that the first monitor has stored.
    link.standby.delete(&link.keys.verdict).await?;
    link.primary.kill_all()?;
    let monitor = link.monitor(&["--check-interval=1d", "--deep-check-interval=0", "--check-timeout=5s"])?;
    await_ready(&monitor, 200, "answering", WAIT_TIMEOUT).await?;
    let (status, none) = check(&monitor, "&last=1").await?;
    assert_eq!(status, 503, "{none}");
    assert!(none["error"].as_str().is_some_and(|error| error.contains("knows of no completed comparison")), "{none}");

    link.primary.restart_all().await?;
    let fresh = std::cell::RefCell::default();
    await_until("there is a verdict", WAIT_TIMEOUT, || async {
        fresh.replace(check(&monitor, "").await?);
        Ok((fresh.borrow().0 != 200).then(|| "none yet".to_owned()))
    })
    .await?;
    let fresh = fresh.into_inner();
    assert_eq!((fresh.0, &fresh.1["missed"]), (200, &json!(1)), "{:#}", fresh.1);
    let ended = fresh.1["endedMs"].as_u64().context("a report says when it ended")?;
    kill_primary(&link, &monitor).await?;
    assert_eq!(check(&monitor, "").await?.0, 503);
    let (status, last) = check(&monitor, "&last=1").await?;
    assert_eq!((status, &last["localMissedKeys"]), (200, &fresh.1["localMissedKeys"]), "{last:#}");
    assert_eq!(last["endedMs"], ended);
    assert_eq!(check(&monitor, "&last=1&fail=1").await?.0, 409);
    assert_eq!(check(&monitor, "&last=1&deep=1").await?.0, 503, "no values were compared");
    let (_, text) = monitor.http("/check?last=1").await?;
    assert!(text.starts_with("NOT PROTECTED: "), "{text}");
    let lines: Vec<&str> = text.lines().skip(1).collect();
    assert!(lines[0].starts_with("NOT CONSISTENT: "), "{text}");
    assert!(lines[1].starts_with("This is the last comparison; it ended at 20"), "{text}");
    assert!(text.contains("LOCAL ETCD missed keys: 1\n  /registry/configmaps/apps/c0003\n"), "{text}");
    Ok(())
}
