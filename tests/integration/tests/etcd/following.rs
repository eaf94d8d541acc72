//! Between full comparisons, the monitor checks only the changes. That gives the same result with little traffic.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, put_all, single};
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use etcd_sync_harness::load::load;
use etcd_sync_harness::tools::EtcdVersion;
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use etcd_sync_pair::Side;
use serde_json::{Value, json};

/// Keeps a suspended synchronizer elected, so that it counts as streaming but repairs nothing.
const LONG_LEASE: &str = "--leader-ttl=60s";
const ON_DEMAND: [&str; 2] = ["--check-interval=1d", "--deep-check-interval=0"];

async fn start_streaming(link: &Link) -> Result<Daemon> {
    let daemon = link.daemon(&[LONG_LEASE])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    Ok(daemon)
}

async fn check(monitor: &Daemon) -> Result<Value> {
    Ok(serde_json::from_str(&monitor.http_with("/check?format=json", &[], WAIT_TIMEOUT).await?.1)?)
}

async fn await_following(monitor: &Daemon) -> Result<()> {
    await_true("it follows", WAIT_TIMEOUT, || async { Ok(check(monitor).await?["followedSinceMs"].is_u64()) }).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn incremental_check_matches_full_check_after_random_changes() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/namespaces/apps", "apps").await?;
    link.standby.put("/registry/namespaces/kube-system", "own").await?;
    let daemon = start_streaming(&link).await?;
    let monitor = link.monitor(&ON_DEMAND)?;
    await_following(&monitor).await?;
    let (mut random, mut differed) = (Random::new(3), 0);
    for round in 0..24 {
        make_random_changes(&link, &mut random).await?;
        link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
        daemon.pause()?;
        make_random_changes(&link, &mut random).await?;
        // Repeat if a commit in flight landed between the two checks.
        let (followed, compared) = loop {
            let followed = check(&monitor).await?;
            let compared: Value = serde_json::from_str(&link.run("check", &["-o=json", "--limit=0"]).await?.stdout)?;
            if followed["standbyRevision"] == compared["standbyRevision"] {
                break (followed, compared);
            }
        };
        ensure!(followed["followedSinceMs"].is_u64(), "{followed}: {}", monitor.tail());
        for part in ["primaryRevision", "keysCompared", "localMissedKeys", "localSurplusKeys"] {
            ensure!(followed[part] == compared[part], "round {round}, {part}: {followed}, not {compared}");
        }
        let deep: Value = serde_json::from_str(&link.run("check", &["-o=json", "--limit=0", "--deep"]).await?.stdout)?;
        for part in ["mismatchedKeys", "waitingKeys"] {
            ensure!(followed[part] == deep[part], "round {round}, {part}: {followed}, not {deep}");
        }
        differed += usize::from(["missed", "surplus", "mismatched"].iter().all(|kind| followed[kind] != 0));
        daemon.resume()?;
    }
    ensure!(differed > 0, "no round had differences of all kinds");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn leftovers_of_deleted_namespace_are_found_incrementally() -> Result<()> {
    const NAMESPACE: &str = "/registry/namespaces/apps";
    let [lease, pod] = ["/registry/leases/apps/made-later", "/registry/pods/apps/made-before"];
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(NAMESPACE, "apps").await?;
    link.standby.put("/registry/namespaces/kube-system", "own").await?;
    let _daemon = start_streaming(&link).await?;
    link.standby.put(pod, "own").await?;
    let monitor = link.monitor(&ON_DEMAND)?;
    await_following(&monitor).await?;
    let since = check(&monitor).await?["followedSinceMs"].take();
    let must_leave = async |keys: &[&str]| {
        link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
        let report = check(&monitor).await?;
        ensure!(report["localSurplusKeys"] == json!(keys) && report["followedSinceMs"] == since, "{report}");
        Ok(())
    };
    link.standby.put(lease, "own").await?;
    must_leave(&[]).await?;
    link.primary.delete(NAMESPACE).await?;
    must_leave(&[lease, pod]).await?;
    link.standby.delete(lease).await?;
    must_leave(&[pod]).await?;
    link.primary.put(NAMESPACE, "again").await?;
    must_leave(&[]).await
}

/// Changes objects, deferred volumes, locks filtered by content, and pods without a namespace.
async fn make_random_changes(link: &Link, random: &mut Random) -> Result<()> {
    for _ in 0..16 {
        let kind = ["configmaps/apps/", "secrets/apps/", "persistentvolumes/", "configmaps/apps/lock-", "pods/gone/"]
            [random.range(0..5)];
        let key = format!("/registry/{kind}{}", random.range(0..6));
        let annotations = kind.ends_with("lock-").then(|| json!({"control-plane.alpha.kubernetes.io/leader": "a"}));
        let data = random.range(0..3);
        let is_primary = random.one_in(2);
        // A live volume with the primary's UID would be a copy that must wait, and would cause a resync.
        let uid = if !is_primary && kind == "persistentvolumes/" { "own" } else { &key };
        let value = json!({"kind": "ConfigMap", "metadata": {"uid": uid, "annotations": annotations}, "data": data});
        let side = if is_primary { &link.primary } else { &link.standby };
        if random.one_in(3) {
            side.delete(key).await?
        } else {
            side.put(key, value.to_string()).await?
        };
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_detects_unapplied_changes_and_has_no_result_if_primary_hangs() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, &config_keys(3_000)).await?;
    let daemon = start_streaming(&link).await?;
    let proxy = Toxiproxy::in_front_of(&link.primary, NetworkProfile::NEAR).await?;
    let flags = [&ON_DEMAND[..], &["--check-timeout=10s", "--primary-compression=none"]].concat();
    let monitor = Daemon::start_monitor("127.0.0.1", &link.flags_over(&[(Side::Primary, &proxy)], &flags), &[])?;
    await_ready(&monitor, 200, "answering", WAIT_TIMEOUT).await?;
    await_following(&monitor).await?;
    let before = proxy.bytes_forwarded()?;
    for _ in 0..10 {
        ensure!(check(&monitor).await?["keysCompared"] == 3_000);
    }
    ensure!(proxy.bytes_forwarded()? - before < before / 2, "{before}, then {}", proxy.bytes_forwarded()?);

    daemon.pause()?;
    let mut checkpoint = link.checkpoint().await?.context("a checkpoint")?;
    checkpoint.revision = PrimaryRevision(link.primary.put("/registry/secrets/apps/never-sent", "lost").await?);
    link.standby.put(&link.keys.checkpoint, checkpoint.encode()).await?;
    let report = check(&monitor).await?;
    ensure!(
        report["localMissedKeys"] == json!(["/registry/secrets/apps/never-sent"]) && report["followedSinceMs"].is_u64(),
        "{report}"
    );

    proxy.silence().await?;
    await_until("there is no verdict", WAIT_TIMEOUT, || async {
        let report = check(&monitor).await?;
        Ok(report["error"].is_null().then(|| report.to_string()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_retains_value_differences_and_has_no_result_if_checkpoint_is_compacted() -> Result<()> {
    const KEY: &str = "/registry/secrets/apps/one";
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(KEY, "first").await?;
    let daemon = start_streaming(&link).await?;
    daemon.pause()?;
    link.standby.put(KEY, "changed before the monitor came").await?;
    let monitor = link.monitor(&[&ON_DEMAND[..], &["--check-timeout=4s"]].concat())?;
    await_following(&monitor).await?;
    for query in ["&deep=1", "", "&full=1", ""] {
        let (status, text) = monitor.http_with(&format!("/check?fail=1{query}"), &[], WAIT_TIMEOUT).await?;
        ensure!(status == 409 && text.contains(KEY), "{query}: {text}");
    }
    link.primary.compact(link.primary.put(KEY, "second").await?).await?;
    await_true("there is no verdict", WAIT_TIMEOUT, || async { Ok(check(&monitor).await?["error"].is_string()) }).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn running_comparison_is_interrupted_when_a_copy_starts() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, &config_keys(3_000)).await?;
    let daemon = start_streaming(&link).await?;
    daemon.pause()?;
    let monitor = link.monitor(&[&ON_DEMAND[..], &["--check-keys-per-second=500", "--check-timeout=24s"]].concat())?;
    await_true("a page is compared", WAIT_TIMEOUT, || async {
        let state: Value = serde_json::from_str(&monitor.http("/api/state").await?.1)?;
        Ok(state["running"]["done"].as_u64() > Some(0))
    })
    .await?;
    let mut checkpoint = link.checkpoint().await?.context("a checkpoint")?;
    checkpoint.phase = Phase::Resync;
    link.standby.put(&link.keys.checkpoint, checkpoint.encode()).await?;
    let line = monitor.wait_line("check: ", WAIT_TIMEOUT).await?;
    ensure!(line.contains("is under way"), "{line}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_and_watches_are_compressed_on_high_latency_link() -> Result<()> {
    const BYTES: usize = 4_000;
    for (version, how, is_compressed) in
        [(EtcdVersion::V3_6, "auto", true), (EtcdVersion::V3_5, "gzip", true), (EtcdVersion::V3_6, "none", false)]
    {
        let link = Link::start(single(version), ClusterOptions::default()).await?;
        let proxy = Toxiproxy::in_front_of(
            &link.primary,
            NetworkProfile { round_trip: Duration::from_millis(30), ..NetworkProfile::NEAR },
        )
        .await?;
        let write = async |letter| {
            load(
                &link.primary.client(),
                config_keys(200).iter().map(|key| (key.to_vec(), vec![letter; BYTES])).collect(),
                1,
            )
            .await
        };
        write(b'a').await?;
        let _daemon = Daemon::start(
            &link.flags_over(&[(Side::Primary, &proxy)], &[&format!("--primary-compression={how}")]),
            &[],
        )?;
        link.await_equal(WAIT_TIMEOUT).await?;
        write(b'b').await?;
        link.await_equal(WAIT_TIMEOUT).await?;
        let carried = proxy.bytes_forwarded()?;
        ensure!((carried < 100 * BYTES as u64) == is_compressed, "{how}: {carried} bytes");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn range_response_too_large_after_decompression_is_retried_with_fewer_keys() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in config_keys(40) {
        link.primary.put(key, vec![b'a'; 200_000]).await?;
    }
    let daemon = link.daemon(&["--primary-compression=gzip"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await.map(drop)
}
