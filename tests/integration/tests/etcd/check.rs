//! `etcd-sync check` and `plan` are exact under load and compaction, and report when they have no result.

use std::time::Instant;

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::data::Item;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::load::{Writer, WriterOptions, load};
use etcd_sync_harness::soak::rounds;
use etcd_sync_pair::Side;
use serde_json::{Value, json};

/// The number of consecutive checks that must pass.
fn check_rounds() -> usize {
    rounds(20, 1_000)
}

fn key(number: usize) -> Bytes {
    format!("/registry/configmaps/apps/c{number:04}").into()
}

async fn start_link(keys: usize) -> Result<(Link, Daemon)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let items: Vec<Item> = (0..keys).map(|number| (key(number).to_vec(), vec![b'v'; 300])).collect();
    load(&link.primary.client(), items, 4).await?;
    // On a slow machine, a compaction may force a resync with many deletions.
    let daemon = link.daemon(&["--checkpoint-interval=100ms", "--deletion-limit-percent=100"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    Ok((link, daemon))
}

async fn check(link: &Link, more: &[&str]) -> Result<Output> {
    let mut args = vec!["check".to_owned()];
    args.extend(link.flags(more));
    run_command(&args).await
}

fn report(output: &Output) -> Result<Value> {
    serde_json::from_str(&output.stdout).with_context(|| format!("no report: {}", output.stderr))
}

/// Changes random keys of the link's data, a thousand a second.
fn writer(link: &Link, keys: usize) -> Result<Writer> {
    let options = WriterOptions::busy((0..keys).map(key).collect());
    Ok(Writer::start(link.primary.client(), options))
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_no_false_differences_under_write_load() -> Result<()> {
    let (link, _daemon) = start_link(2_000).await?;
    let writer = writer(&link, 2_000)?;
    let mut revisions = std::collections::BTreeSet::new();
    let (began, mut round) = (Instant::now(), 0);
    // A fast machine needs more rounds before the writer has produced enough load.
    while round < check_rounds() || (writer.transactions() <= 1_000 && began.elapsed() < WAIT_TIMEOUT) {
        let deep: &[&str] = if round % 2 == 0 { &["-o", "json", "--deep"] } else { &["-o", "json"] };
        let output = check(&link, deep).await?;
        let report = report(&output)?;
        assert_eq!((output.code, &report["consistent"]), (Some(0), &json!(true)), "round {round}: {report:#}");
        assert_eq!(report["basis"], "checkpoint");
        revisions.insert(report["primaryRevision"].as_i64());
        round += 1;
    }
    let written = writer.stop().await?;
    assert!(written.transactions > 1_000, "the load was no load: {written:?}");
    assert!(revisions.len() > round / 2, "the checks saw only {} moments", revisions.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn check_stays_correct_during_compactions_of_both_clusters() -> Result<()> {
    let (link, daemon) = start_link(2_000).await?;
    let writer = writer(&link, 2_000)?;
    for round in 0..20 {
        let (primary, standby) = tokio::try_join!(link.primary.revision(), link.standby.revision())?;
        let compact = async {
            link.primary.compact(primary).await?;
            link.standby.compact(standby).await
        };
        let flags = ["-o", "json", "--deep"];
        let (output, compacted) = tokio::join!(check(&link, &flags), compact);
        compacted?;
        let output = output?;
        assert_eq!(output.code, Some(0), "round {round}: {}{}", output.stdout, output.stderr);
    }
    writer.stop().await?;
    assert_eq!(daemon.exited()?, None);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_exactly_the_injected_differences() -> Result<()> {
    let (link, daemon) = start_link(50).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.delete(&key(7)).await?;
    link.standby.put(&key(8), b"another value").await?;
    link.standby.put(b"/registry/configmaps/apps/only-here", b"1").await?;
    link.standby.put(b"/registry/configmaps/kube-system/not-in-scope", b"1").await?;
    link.primary.put(b"/registry/pods/apps/cluster-local", b"1").await?;

    let text = check(&link, &["--deep"]).await?;
    assert_eq!(text.code, Some(1), "{}", text.stderr);
    for line in [
        "NOT CONSISTENT: ",
        "LOCAL ETCD missed keys: 1\n  /registry/configmaps/apps/c0007\n",
        "LOCAL ETCD surplus keys: 1\n  /registry/configmaps/apps/only-here",
        "LOCAL ETCD mismatched keys: 1\n  /registry/configmaps/apps/c0008  (",
    ] {
        assert!(text.stdout.contains(line), "{line:?} is not in:\n{}", text.stdout);
    }
    let report = report(&check(&link, &["-o", "json"]).await?)?;
    assert_eq!(report["localMissedKeys"], json!(["/registry/configmaps/apps/c0007"]));
    assert_eq!(report["localSurplusKeys"], json!(["/registry/configmaps/apps/only-here"]));
    assert_eq!(report["mismatched"], 0);
    assert!(!text.stdout.contains("another value"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_synchronizer_the_newest_revisions_are_compared() -> Result<()> {
    let (link, daemon) = start_link(50).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.put(&key(99), b"written while nobody synchronizes").await?;
    link.primary.compact(link.primary.revision().await?).await?;
    let output = check(&link, &["-o", "json"]).await?;
    let report = report(&output)?;
    assert_eq!((output.code, &report["basis"]), (Some(1), &json!("head")));
    assert_eq!(report["localMissedKeys"], json!(["/registry/configmaps/apps/c0099"]));
    Ok(())
}

/// A demoted cluster keeps the checkpoint from its time as a standby, and its synchronizer cannot advance it.
#[tokio::test(flavor = "multi_thread")]
async fn demoted_cluster_is_not_compared_at_its_old_checkpoint() -> Result<()> {
    let (link, daemon) = start_link(3).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.standby.put(&link.keys.role, "demoted:another-run").await?;
    link.primary.put(&key(98), b"written after the checkpoint").await?;
    daemon.wait_line("paused: ", WAIT_TIMEOUT).await?;
    link.standby.put(&key(98), b"written after the checkpoint").await?;
    link.standby.put(&key(99), b"only on the demoted cluster").await?;

    for is_compacted in [false, true] {
        if is_compacted {
            link.primary.put(&key(0), vec![b'v'; 300]).await?;
            link.primary.compact(link.primary.revision().await?).await?;
        }
        let output = check(&link, &["-o", "json"]).await?;
        let report = report(&output)?;
        assert_eq!(report["localSurplusKeys"], json!([printable(&key(99))]), "{output:?}");
        assert_eq!(report["basis"], "head");
        assert!(!output.stdout.contains("etcd-sync prune"), "it may have the only copy: {output:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn shallow_check_reports_unreplicated_updates_regardless_of_value_size() -> Result<()> {
    let (link, daemon) = start_link(100).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.put(&key(0), vec![b'v'; 300]).await?;
    link.primary.put(&key(1), b"another value").await?;
    for number in 20..100 {
        link.primary.put(&key(number), vec![b'w'; 300_000]).await?;
    }
    let changed: Vec<String> = [1].into_iter().chain(20..100).map(|number| printable(&key(number))).collect();
    for flags in [&["-o", "json"][..], &["-o", "json", "--deep"]] {
        let output = check(&link, flags).await?;
        assert_eq!((output.code, &report(&output)?["mismatchedKeys"]), (Some(1), &json!(changed)), "{flags:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_when_it_has_no_result() -> Result<()> {
    let untouched = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let output = check(&untouched, &[]).await?;
    assert_eq!((output.code, output.stdout.as_str()), (Some(2), ""));
    assert!(output.stderr.contains("nothing was ever synchronized"), "{}", output.stderr);

    let (link, _daemon) = start_link(10).await?;
    let unrelated = Cluster::start(ClusterOptions::default()).await?;
    let mut args = vec!["check".to_owned()];
    args.extend(unrelated.flags(Side::Primary));
    args.extend(link.standby.flags(Side::Standby));
    let output = run_command(&args).await?;
    assert_eq!(output.code, Some(2));
    assert!(output.stderr.contains("was synchronized from cluster"), "{}", output.stderr);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_reports_what_sync_would_do_to_each_key_and_writes_nothing() -> Result<()> {
    let (link, daemon) = start_link(50).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.put(b"/registry/configmaps/apps/only-here", b"1").await?;
    link.primary.put(&key(1), b"changed").await?;
    link.primary.put(&key(100), b"new").await?;
    link.primary.delete(&key(2)).await?;
    link.primary.put(b"/registry/pods/apps/p", b"1").await?;
    link.primary.put(b"/registry/configmaps/kube-system/c", b"1").await?;
    let before = link.standby.revision().await?;
    let mut args = vec!["plan".to_owned()];
    args.extend(link.flags(&["-o", "json"]));
    let output = run_command(&args).await?;
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    let plan: Value = serde_json::from_str(&output.stdout)?;
    let keys = |outcome: &str| {
        let groups = plan["groups"].as_array().into_iter().flatten();
        groups
            .filter(|group| group["outcome"] == outcome)
            .flat_map(|group| group["keys"].as_array().cloned())
            .flatten()
            .collect::<Vec<_>>()
    };
    assert_eq!(keys("create"), [json!("/registry/configmaps/apps/c0100")]);
    assert_eq!(keys("overwrite"), [json!("/registry/configmaps/apps/c0001")]);
    assert_eq!(keys("delete"), [json!("/registry/configmaps/apps/c0002")]);
    assert_eq!(keys("keep-local"), [json!("/registry/configmaps/apps/only-here")]);
    assert_eq!(keys("filtered").len(), 2);
    assert_eq!(link.standby.revision().await?, before, "a plan wrote something");
    Ok(())
}

/// Asserts that `check` and `/check`, as text and as JSON, find no difference and report this state of the source.
async fn assert_source(flags: &[String], monitor: &Daemon, state: Option<&str>, is_protected: bool) -> Result<()> {
    await_until("the monitor has read the source's role", WAIT_TIMEOUT, || async {
        let (status, body) = monitor.http_with("/check?format=json&fail=1", &[], WAIT_TIMEOUT).await?;
        let expected = if is_protected { 200 } else { 409 };
        let agrees = status == expected && serde_json::from_str::<Value>(&body)?["sourceRole"]["state"] == json!(state);
        Ok((!agrees).then_some(body))
    })
    .await?;
    let run = async |output: &str| run_command(&[&["check".to_owned(), output.to_owned()], flags].concat()).await;
    let (text, document) = (run("--output=text").await?, run("--output=json").await?);
    assert_eq!((text.code, document.code), (Some(0), Some(0)), "{text:?} {document:?}");
    assert_eq!(report(&document)?["sourceRole"]["state"], json!(state), "{document:?}");
    let page = monitor.http_with("/check", &[], WAIT_TIMEOUT).await?.1;
    assert!(page.starts_with(if is_protected { "CONSISTENT: " } else { "NOT PROTECTED: " }), "{page}");
    for text in [text.stdout, page] {
        assert!(state.is_none() || text.lines().any(|line| line.starts_with("CONSISTENT: ")), "{text}");
        let demoted = text.contains("no longer the primary") && text.contains("Set --primary-endpoints");
        let unknown = text.contains("\nWARN: it is unknown whether the source is still the primary");
        assert_eq!((demoted, unknown), (state == Some("demoted"), state == Some("unknown")), "{text}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_demoted_primary_only_on_standby_not_involved_in_switchover() -> Result<()> {
    let (link, _daemon) = start_link(3).await?;
    let (second, folder) = (Cluster::start(ClusterOptions::default()).await?, tempfile::tempdir()?);
    let (own, other) = (link.flags(&[]), [link.primary.flags(Side::Primary), second.flags(Side::Standby)].concat());
    let follower = Daemon::start(&other, &[])?;
    follower.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let (own_monitor, other_monitor) = (link.monitor(&[])?, Daemon::start_monitor("127.0.0.1", &other, &[])?);
    for monitor in [&own_monitor, &other_monitor] {
        monitor.wait_line("check: consistent", WAIT_TIMEOUT).await?;
    }
    assert_source(&other, &other_monitor, Some("not-demoted"), true).await?;

    // The switchover waits between the demotion and the promotion until the file exists.
    let file = folder.path().join("continue");
    let wait =
        format!("--stop-writers-command=timeout 120 sh -c 'until [ -e {} ]; do sleep 0.1; done'", file.display());
    let journal = format!("--journal-folder={}", folder.path().display());
    let flags = ["--yes", &wait, &journal];
    let (output, ()) = tokio::try_join!(link.run("switchover", &flags), async {
        assert_source(&other, &other_monitor, Some("demoted"), false).await?;
        // Wait until the monitor of the switched link has also read the role after the demotion.
        let observed_at = async || -> Result<Value> {
            Ok(serde_json::from_str::<Value>(&own_monitor.http("/api/state").await?.1)?["observed"]["atMs"].clone())
        };
        for _ in 0..2 {
            let before = observed_at().await?;
            await_until("the monitor reads again", WAIT_TIMEOUT, || async {
                Ok((observed_at().await? == before).then(|| "not yet".to_owned()))
            })
            .await?;
        }
        assert_source(&own, &own_monitor, Some("not-demoted"), false).await?;
        Ok(std::fs::write(&file, "")?)
    })?;
    assert!(output.is_complete(), "{output:?}");
    assert_source(&own, &own_monitor, None, false).await?;
    assert_source(&other, &other_monitor, Some("demoted"), false).await?;

    // The shutdown of a demoted cluster must not be reported as a reason for a failover.
    link.primary.kill_all()?;
    await_until("the monitor has noticed it", WAIT_TIMEOUT, || async {
        let state: Value = serde_json::from_str(&other_monitor.http("/api/state").await?.1)?;
        Ok((state["observed"]["primary"]["reachable"] != false).then(|| state.to_string()))
    })
    .await?;
    let (status, text) = other_monitor.http_with("/check?full=1", &[], 2 * WAIT_TIMEOUT).await?;
    assert!(status == 503 && text.contains("\nDEMOTED SOURCE: ") && !text.contains("etcd-sync failover"), "{text}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_role_is_reported_as_unknown_without_failing_check() -> Result<()> {
    let link =
        Link::start(ClusterOptions { auth: true, ..ClusterOptions::default() }, ClusterOptions::default()).await?;
    link.primary.put(&key(0), "v").await?;
    let _daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    for command in [
        "role add reader",
        "role grant-permission reader read --prefix=true /registry/",
        // Every program reads this one key to identify the cluster. The role is stored in keys below it.
        "role grant-permission reader read /etcd-sync/",
        "user add reader:secret",
        "user grant-role reader reader",
    ] {
        link.primary.etcdctl(&command.split(' ').collect::<Vec<_>>()).await?;
    }
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("password");
    std::fs::write(&file, "secret")?;
    let mut flags = link.flags(&[]);
    flags.retain(|flag| !flag.starts_with("--primary-user=") && !flag.starts_with("--primary-password-file="));
    flags.extend(["--primary-user=reader".to_owned(), format!("--primary-password-file={}", file.display())]);
    let monitor = Daemon::start_monitor("127.0.0.1", &flags, &[])?;
    monitor.wait_line("check: consistent", WAIT_TIMEOUT).await?;
    assert_source(&flags, &monitor, Some("unknown"), true).await
}
