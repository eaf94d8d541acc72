//! The brake keeps a mass deletion from the standby until the operator approves it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::{Event, KeyRange};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, Topic};
use etcd_sync_core::link::state::Phase;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, run_command};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};

const CRD: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";

async fn start_streaming_link(objects: &[String]) -> Result<(Link, Daemon)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link, objects).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    Ok((link, daemon))
}

fn objects(resource: &str, namespace: &str, count: usize) -> Vec<String> {
    (0..count).map(|i| format!("/registry/{resource}/{namespace}/{i:04}")).collect()
}

async fn put_all(link: &Link, objects: &[String]) -> Result<()> {
    for keys in objects.chunks(100) {
        let put = |key: &String| Op::Put { key: key.clone().into(), value: object(key, false), lease: 0 };
        let success = keys.iter().map(put).collect();
        link.primary.client().txn(Txn { success, ..Txn::default() }).await?;
    }
    Ok(())
}

/// The value of an object, perhaps marked for deletion.
fn object(key: &str, deleting: bool) -> Bytes {
    let name = key.rsplit('/').next();
    let mark = deleting.then_some("2026-01-01T00:00:00Z");
    let metadata = serde_json::json!({ "name": name, "uid": key, "deletionTimestamp": mark });
    serde_json::json!({ "apiVersion": "v1", "kind": "Any", "metadata": metadata }).to_string().into()
}

async fn mark_for_deletion(link: &Link, key: &str) -> Result<()> {
    link.primary.put(key, object(key, true)).await?;
    Ok(())
}

async fn count(link: &Link, prefix: &str) -> Result<usize> {
    link.standby.client().count(&KeyRange::prefix(prefix.as_bytes())).await
}

/// Waits until the brake is reported everywhere, and returns the approval request.
async fn await_brake(link: &Link, daemon: &Daemon, evidence: &str) -> Result<ApprovalRequest> {
    await_ready(daemon, 503, "the brake is on", WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    let line = daemon.wait_line(evidence, WAIT_TIMEOUT).await?;
    assert!(line.contains("ERROR") && line.contains("reason=\"brake\"") && line.contains("etcd-sync accept"), "{line}");
    assert_eq!(daemon.metric("etcd_sync_paused").await, Some(1.0));
    await_until("the approval request is stored", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(&link.keys.approval_request).await?.is_none().then(|| "none".to_owned()))
    })
    .await?;
    let found = link.standby.get(&link.keys.approval_request).await?.context("it was there")?;
    let request = ApprovalRequest::decode(&found.value)?;
    assert_eq!(request.topic, Topic::Brake);
    assert!(request.evidence.to_string().contains(evidence), "{request:?}");
    Ok(request)
}

async fn accept(link: &Link, request: &ApprovalRequest) -> Result<()> {
    let groups = request.losses.clone().context("what would be lost")?.groups.into_keys().collect();
    let approval = Approval {
        format: Approval::FORMAT,
        resync: false,
        topic: request.topic,
        evidence: request.evidence.clone(),
        primary: request.primary,
        primary_raft: None,
        standby_revision: None,
        groups,
        earlier: vec![],
        given_ms: UnixMs(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as u64),
        by: "operator".into(),
    };
    link.standby.put(&link.keys.approval, approval.encode()).await?;
    Ok(())
}

/// Approves with the command, and returns the number of values that it has saved.
async fn run_accept(link: &Link) -> Result<u64> {
    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}", folder.path().join("saved").display());
    let output = link.run("accept", &["--yes", "-o=json", &backup]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    serde_json::from_str::<serde_json::Value>(&output.stdout)?["result"]["saved"].as_u64().context("no number")
}

async fn await_resumed(link: &Link) -> Result<()> {
    link.await_equal(WAIT_TIMEOUT).await?;
    assert!(link.standby.get(&link.keys.approval_request).await?.is_none(), "the request remains after its approval");
    assert!(link.standby.get(&link.keys.condition).await?.is_none(), "the condition outlived its reason");
    Ok(())
}

#[tokio::test]
async fn prefix_deletion_of_a_resource_waits_for_approval() -> Result<()> {
    let all =
        [objects("deployments", "a", 20), objects("deployments", "b", 10), objects("configmaps", "a", 50)].concat();
    let (link, daemon) = start_streaming_link(&all).await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/deployments/"]).await?;
    let evidence = "all 30 deployments were deleted or marked for deletion on the primary within 60 s";
    let request = await_brake(&link, &daemon, evidence).await?;
    let losses = request.losses.as_ref().context("what would be lost")?;
    assert_eq!((losses.deletions, losses.groups.len()), (30, 2));
    assert_eq!(count(&link, "/registry/deployments/").await?, 30);
    let mut status = vec!["status".to_owned()];
    status.extend(link.flags(&[]));
    let status = run_command(&status).await?;
    assert!(status.stdout.contains("the brake is on"), "{status:?}");

    // Neither a new leader nor a compaction past the checkpoint releases the brake.
    daemon.kill()?;
    link.expire_leader().await?;
    link.primary.compact(link.primary.revision().await?).await?;
    let daemon = link.daemon(&[])?;
    await_brake(&link, &daemon, evidence).await?;
    assert_eq!(count(&link, "/registry/deployments/").await?, 30);
    // The command also finds a deletion that the synchronizer has not seen.
    link.primary.delete("/registry/configmaps/a/0000").await?;
    assert_eq!(run_accept(&link).await?, 31);
    await_resumed(&link).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn namespace_deletion_waits_for_approval() -> Result<()> {
    let namespace = "/registry/namespaces/big";
    let inside = [objects("configmaps", "big", 900), objects("secrets", "big", 600)].concat();
    let others = [objects("configmaps", "a", 50), objects("secrets", "a", 50), objects("namespaces", "x", 1)].concat();
    let (link, mut daemon) =
        start_streaming_link(&[vec![namespace.to_owned()], inside.clone(), others].concat()).await?;
    let unaffected = "x".repeat(1 << 20);
    link.primary.put("/registry/configmaps/a/large", unaffected.clone()).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    mark_for_deletion(&link, namespace).await?;
    let request = await_brake(&link, &daemon, "1501 keys of this standby").await?;
    let losses = request.losses.as_ref().context("what would be lost")?;
    let groups: Vec<_> = losses.groups.iter().map(|(group, keys)| (group.to_string(), *keys)).collect();
    let expected = [("configmaps in big", 900), ("namespaces", 1), ("secrets in big", 600)];
    assert_eq!(groups, expected.map(|(group, keys)| (group.to_owned(), keys)));
    let standby_namespace = link.standby.get(namespace).await?.context("it stays")?;
    assert!(standby_namespace.value == object(namespace, false), "the mark was written");
    // The paused leader compares the clusters too, to see whether it may release the brake.
    daemon.terminate(WAIT_TIMEOUT).await?;
    let before = link.primary.sent_bytes().await?;
    let plan = link.run("accept", &["--dry-run", "--primary-compression=none"]).await?;
    let sent = link.primary.sent_bytes().await? - before;
    ensure!(plan.contains_text("1501 keys (deleted)") && (sent as usize) < unaffected.len(), "{sent} bytes: {plan:?}");
    daemon = link.daemon(&[])?;
    await_brake(&link, &daemon, "1501 keys of this standby").await?;

    // After the approval, delete the namespace's contents, and replace the leader partway through.
    assert_eq!(run_accept(&link).await?, 1501);
    await_resumed(&link).await.with_context(|| daemon.tail())?;
    for (i, key) in inside.iter().enumerate() {
        link.primary.delete(key).await?;
        if i == 700 {
            daemon.kill()?;
            link.expire_leader().await?;
            daemon = link.daemon(&[])?;
        }
    }
    link.primary.delete(namespace).await?;
    await_resumed(&link).await.with_context(|| daemon.tail())?;
    assert!(!daemon.lines().iter().any(|line| line.contains("paused")), "{}", daemon.tail());
    Ok(())
}

#[tokio::test]
async fn deletion_of_crd_with_objects_waits_for_approval() -> Result<()> {
    let widgets = [objects("example.com/widgets", "a", 2), objects("example.com/widgets", "b", 1)].concat();
    let (link, daemon) = start_streaming_link(&[vec![CRD.to_owned()], widgets.clone()].concat()).await?;
    mark_for_deletion(&link, CRD).await?;
    let request =
        await_brake(&link, &daemon, "the CRD widgets.example.com was deleted or marked for deletion on the primary")
            .await?;
    assert!(request.evidence.to_string().ends_with("this standby has 3 objects of that kind"), "{request:?}");
    let there = link.standby.get(CRD).await?.context("it stays")?;
    assert!(there.value == object(CRD, false), "the mark was written");
    accept(&link, &request).await?;
    for key in &widgets {
        link.primary.delete(key).await?;
    }
    link.primary.delete(CRD).await?;
    await_resumed(&link).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn ordinary_deletions_replicate_without_approval() -> Result<()> {
    let namespace = "/registry/namespaces/small";
    let inside = [objects("configmaps", "small", 30), objects("secrets", "small", 20)].concat();
    let others = [objects("configmaps", "a", 900), objects("secrets", "a", 600), objects("jobs", "a", 40)].concat();
    let (link, daemon) = start_streaming_link(&[vec![namespace.to_owned()], inside.clone(), others].concat()).await?;
    // Delete an ordinary namespace, most ConfigMaps at once, and all Jobs.
    mark_for_deletion(&link, namespace).await?;
    for key in &inside {
        link.primary.delete(key).await?;
    }
    link.primary.delete(namespace).await?;
    link.primary.etcdctl(&["del", "/registry/configmaps/a/0000", "/registry/configmaps/a/0800"]).await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/jobs/"]).await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    assert!(!daemon.lines().iter().any(|line| line.contains("paused")), "{}", daemon.tail());
    Ok(())
}

#[tokio::test]
async fn one_by_one_deletions_count_toward_deletion_limit_across_restarts() -> Result<()> {
    let all: Vec<String> = (0..30).flat_map(|i| objects("configmaps", &format!("team-{i}"), 50)).collect();
    let (link, mut daemon) = start_streaming_link(&all).await?;
    for key in &all[..1_200] {
        link.primary.delete(key).await?;
    }
    let request = await_brake(
        &link,
        &daemon,
        "keys of this standby were deleted or marked for deletion on the primary within 60 s",
    )
    .await?;
    let remaining_count = count(&link, "/registry/configmaps/").await?;
    ensure!(remaining_count >= 500, "{remaining_count} are left");
    for _ in 0..2 {
        daemon.kill()?;
        link.expire_leader().await?;
        daemon = link.daemon(&[])?;
        await_brake(
            &link,
            &daemon,
            "keys of this standby were deleted or marked for deletion on the primary within 60 s",
        )
        .await?;
    }
    assert_eq!(count(&link, "/registry/configmaps/").await?, remaining_count);
    let checkpoint = link.checkpoint().await?.context("it has streamed")?;
    assert_eq!(checkpoint.phase, Phase::Streaming);

    // The approval covers the requested kinds and namespaces. The other deletions are below the limit.
    accept(&link, &request).await?;
    await_resumed(&link).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn disabled_brake_allows_all_deletions() -> Result<()> {
    let all = [objects("deployments", "a", 30), objects("configmaps", "a", 5)].concat();
    let (link, daemon) = start_streaming_link(&all).await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/deployments/"]).await?;
    await_brake(&link, &daemon, "all 30 deployments").await?;
    assert!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let daemon = link.daemon(&["--brake-keys=0", "--brake-resource-keys=0", "--brake-crd=false"])?;
    await_resumed(&link).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn deleting_all_keys_of_plain_prefix_waits_for_approval() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link, &(0..303).map(|i| format!("/app/config/{i}")).collect::<Vec<_>>()).await?;
    let daemon = link.daemon(&["--plain-prefix=/app/"])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.etcdctl(&["del", "--prefix", "/app/"]).await?;
    let request = await_brake(&link, &daemon, "all 303 keys below /app/").await?;
    assert_eq!(count(&link, "/app/").await?, 303);

    accept(&link, &request).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    assert_eq!(count(&link, "/app/").await?, 0);
    Ok(())
}

#[tokio::test]
async fn replication_pauses_for_approval_if_small_primary_restarts_empty() -> Result<()> {
    tokio::try_join!(check_emptied_primary_needs_approval(31), check_emptied_primary_needs_approval(20))?;
    Ok(())
}

async fn check_emptied_primary_needs_approval(keys: usize) -> Result<()> {
    let (link, daemon) = start_streaming_link(&objects("configmaps", "a", keys)).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    link.primary.wipe().await?;
    for write in 0..40 {
        link.primary.put(&objects("configmaps", "a", 1)[0], write.to_string()).await?;
    }
    link.primary.compact(link.primary.revision().await?).await?;
    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, "etcd-sync accept", WAIT_TIMEOUT).await?;
    assert_eq!(count(&link, "/registry/configmaps/").await?, keys);
    Ok(())
}

#[tokio::test]
async fn deletion_brake_releases_only_after_all_deleted_keys_are_recreated() -> Result<()> {
    let namespace = "/registry/namespaces/big";
    let inside = objects("configmaps", "big", 120);
    let others = [objects("configmaps", "a", 10), objects("namespaces", "x", 1)].concat();
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link, &[vec![namespace.to_owned()], inside.clone(), others].concat()).await?;
    let daemon = link.daemon(&["--brake-keys=100"])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let start_revision = link.standby.revision().await?;

    mark_for_deletion(&link, namespace).await?;
    await_brake(&link, &daemon, "121 keys of this standby").await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/configmaps/big/"]).await?;
    link.primary.delete(namespace).await?;
    let recreate = async |key: &str| {
        let value = String::from_utf8(object(key, false).to_vec())?.replace("\"uid\":\"", "\"uid\":\"new");
        link.primary.put(key, value).await
    };
    recreate(namespace).await?;
    let (last, rest) = inside.split_last().context("there are objects")?;
    for key in rest {
        recreate(key).await?;
    }
    // A paused link retries every five seconds, so this wait covers two retries.
    ensure!(
        daemon.wait_line("the brake is released", Duration::from_secs(12)).await.is_err(),
        "one key is still missing"
    );

    recreate(last).await?;
    daemon.wait_line("the brake is released", WAIT_TIMEOUT).await?;
    await_resumed(&link).await.with_context(|| daemon.tail())?;
    let history = link.standby_history(start_revision + 1).await?;
    let is_mark =
        |event: &Event| matches!(event, Event::Put(kv) if kv.key == namespace && kv.value == object(namespace, true));
    ensure!(!history.iter().any(is_mark), "the deletion mark was replayed");
    let saved = link.standby.get(link.keys.saved_entry(last.as_bytes())).await?;
    ensure!(saved.is_some_and(|kv| kv.value == object(last, false)), "the replaced value is not saved");
    let preflight = link.run("preflight", &[]).await?;
    ensure!(
        preflight.contains_text("has saved 121 values") && !preflight.contains_text("Everything passed"),
        "{preflight:?}"
    );
    Ok(())
}

#[tokio::test]
async fn deletion_brake_stays_engaged_until_deferred_objects_are_recreated() -> Result<()> {
    let crd = "/registry/apiextensions.k8s.io/customresourcedefinitions/volumes.longhorn.io";
    let volumes = objects("longhorn.io/volumes", "a", 30);
    let (link, daemon) = start_streaming_link(&[vec![crd.to_owned()], volumes.clone()].concat()).await?;
    mark_for_deletion(&link, crd).await?;
    await_brake(&link, &daemon, "this standby has 30 objects of that kind").await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/"]).await?;
    put_all(&link, &[&[crd.to_owned()], &volumes[..29]].concat()).await?;
    ensure!(
        daemon.wait_line("the brake is released", Duration::from_secs(12)).await.is_err(),
        "one volume is still missing"
    );

    put_all(&link, &volumes[29..]).await?;
    daemon.wait_line("the brake is released", WAIT_TIMEOUT).await?;
    await_resumed(&link).await.with_context(|| daemon.tail())?;
    for volume in &volumes {
        mark_for_deletion(&link, volume).await?;
    }
    await_brake(&link, &daemon, "all 30 volumes.longhorn.io").await.map(drop)
}
