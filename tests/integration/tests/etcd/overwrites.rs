//! A first sync into a standby that already has data: replaced values are saved, and many of them need an approval.

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_harness::compare::{await_true, dump};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::{Keys, WAIT_TIMEOUT};
use etcd_sync_harness::link::{Link, await_ready};
use etcd_sync_harness::load::load;
use etcd_sync_pair::Side;
use serde_json::{Value, json};

const SHOP: [&str; 2] = ["--prefix=none", "--plain-prefix=/shop/"];
const SYNCED: &str = "Start Sync update";
const SWAPPED: &str = "The endpoints may be swapped";
const EARLIER: &str = "2024-03-01T10:00:00Z";
const LATER: &str = "2025-06-01T10:00:00Z";

#[tokio::test]
async fn swapped_endpoints_replace_nothing_and_can_be_corrected() -> Result<()> {
    let link = start_swapped_link(500).await?;
    let production = shop_keys(&link.standby).await?;
    // A new leader must count again, and pause too.
    for _ in 0..2 {
        let daemon = link.daemon(&SHOP)?;
        await_ready(&daemon, 503, SWAPPED, WAIT_TIMEOUT).await?;
        await_ready(&daemon, 503, "would replace 500 of the 550 values", WAIT_TIMEOUT).await?;
        daemon.kill()?;
        link.expire_leader().await?;
    }
    ensure!(shop_keys(&link.standby).await? == production, "production was changed");
    ensure!(link.standby.get(&link.keys.role).await?.is_none(), "production has become a standby");

    // Correct the direction. The standby's outdated values are then replaced after an approval.
    let link = Link { primary: link.standby, standby: link.primary, keys: link.keys };
    let daemon = link.daemon(&SHOP)?;
    await_ready(&daemon, 503, SWAPPED, WAIT_TIMEOUT).await?;
    let saved = accept(&link, &daemon).await?;
    assert_eq!(saved, 500);
    ensure!(shop_keys(&link.standby).await?.values().map(|kv| &kv.value).eq(production.values().map(|kv| &kv.value)));
    ensure!(link.standby.get(&link.keys.approval).await?.is_none(), "the approval can be used again");
    Ok(())
}

#[tokio::test]
async fn plan_counts_the_replaced_values_and_predicts_the_pause() -> Result<()> {
    let link = start_swapped_link(500).await?;
    let plan = link.run("plan", &SHOP).await?;
    ensure!(!plan.contains_text("No conflicts found"), "{plan:?}");
    ensure!(plan.code == Some(1) && plan.contains_text("would replace 500 of the standby's 550 values"), "{plan:?}");
    ensure!(plan.contains_text("ask for an approval"), "{plan:?}");

    let plan = link.run("plan", &[SHOP[0], SHOP[1], "--deletion-limit-percent=100", "--output=json"]).await?;
    let expected = json!({ "replaced": 500, "installer_objects": 0, "needs_approval": false });
    assert_eq!((plan.code, &serde_json::from_str::<Value>(&plan.stdout)?["first_sync"]), (Some(0), &expected));
    Ok(())
}

#[tokio::test]
async fn first_sync_backs_up_and_overwrites_a_few_values_without_approval() -> Result<()> {
    let link = start_swapped_link(60).await?;
    let before = shop_keys(&link.standby).await?;
    let daemon = link.daemon(&SHOP)?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    let saved = dump(&link.standby.client(), &KeyRange::prefix(&link.keys.saved_prefix), 0).await?;
    assert_eq!(saved.len(), 60);
    for (key, kv) in before.iter().take(60) {
        assert_eq!(saved[&link.keys.saved_entry(key)].value, kv.value);
        assert_eq!(link.standby.get(key).await?.context("it exists")?.value, "last month");
    }
    Ok(())
}

/// The old and the new value do not fit in one transaction.
#[tokio::test]
async fn overwriting_value_too_large_to_back_up_needs_approval() -> Result<()> {
    let link = start_swapped_link(0).await?;
    link.primary.put("/shop/large", vec![b'p'; 900 << 10]).await?;
    link.standby.put("/shop/large", vec![b's'; 900 << 10]).await?;
    let daemon = link.daemon(&SHOP)?;
    await_ready(&daemon, 503, "would replace 1 of the 551 values", WAIT_TIMEOUT).await?;
    assert_eq!(accept(&link, &daemon).await?, 1);
    ensure!(link.standby.get("/shop/large").await?.is_some_and(|kv| kv.value[0] == b'p'));
    Ok(())
}

/// Both clusters have the same 2,000 installer objects, with different UIDs. The two cases differ only in the direction
/// of replication.
#[tokio::test]
async fn first_sync_overwrites_fresh_install_but_pauses_before_overwriting_production() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    write_installer_objects(&link.primary, 2_000, EARLIER).await?;
    write_installer_objects(&link.standby, 2_000, LATER).await?;
    let swapped = Daemon::start(&[link.standby.flags(Side::Primary), link.primary.flags(Side::Standby)].concat(), &[])?;
    await_ready(&swapped, 503, "would replace 2000 of the 2000 values", WAIT_TIMEOUT).await?;
    swapped.terminate(WAIT_TIMEOUT).await?;

    let plan = link.run("plan", &[]).await?;
    ensure!(plan.contains_text("The standby is newly installed") && !plan.contains_text("PAUSED"), "{plan:?}");
    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.verify(&Keys::new()).await?;
    let saved = dump(&link.standby.client(), &KeyRange::prefix(&link.keys.saved_runs_prefix()), 0).await?;
    assert_eq!(saved.len(), 2_000);
    ensure!(saved.values().all(|kv| String::from_utf8_lossy(&kv.value).contains(LATER)), "a copy was saved");
    Ok(())
}

#[tokio::test]
async fn swapped_endpoint_detection_prefers_object_count_to_cluster_age() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    write_installer_objects(&link.primary, 550, LATER).await?;
    write_installer_objects(&link.standby, 500, EARLIER).await?;
    let swapped = Daemon::start(&[link.standby.flags(Side::Primary), link.primary.flags(Side::Standby)].concat(), &[])?;
    await_ready(&swapped, 503, "would replace 500 of the 550 values", WAIT_TIMEOUT).await?;
    swapped.terminate(WAIT_TIMEOUT).await?;

    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.verify(&Keys::new()).await?;
    Ok(())
}

#[tokio::test]
async fn installer_objects_overwritten_by_first_sync_are_not_reported_as_data_loss() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    write_installer_objects(&link.primary, 12, LATER).await?;
    write_installer_objects(&link.standby, 12, EARLIER).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    let saved = link.run("restore", &["--saved", "--dry-run"]).await?;
    ensure!(saved.contains_text("12 values"), "{saved:?}");
    let preflight = link.run("preflight", &["--verbose"]).await?;
    ensure!(preflight.contains_text("is streaming") && !preflight.contains_text("has saved"), "{preflight:?}");
    let plan = link.run("failover", &["--dry-run", "--despite-live-primary=lose its writes"]).await?;
    ensure!(plan.contains_text("may be lost") && !plan.contains_text("LOSS:"), "{plan:?}");

    link.standby.put(link.keys.saved_entry(b"/registry/auth.example.com/templates/role-0"), "saved later").await?;
    let preflight = link.run("preflight", &[]).await?;
    ensure!(preflight.contains_text("has saved 1 value"), "{preflight:?}");
    Ok(())
}

/// Writes objects whose names are the same on every cluster, and whose UIDs depend on the time.
async fn write_installer_objects(cluster: &Cluster, count: usize, created: &str) -> Result<()> {
    let objects = (0..count).map(|number| {
        let (name, uid) = (format!("role-{number}"), format!("{created}-{number}"));
        let metadata = json!({ "name": name, "uid": uid, "creationTimestamp": created });
        let object = json!({ "apiVersion": "auth.example.com/v1", "kind": "Template", "metadata": metadata });
        (format!("/registry/auth.example.com/templates/{name}").into_bytes(), object.to_string().into_bytes())
    });
    load(&cluster.client(), objects.collect(), 4).await?;
    Ok(())
}

/// Returns a link in the wrong direction: its standby is the production cluster, with 550 keys. The primary has older
/// values for `outdated` of them.
async fn start_swapped_link(outdated: usize) -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let fill = async |cluster: &Cluster, numbers: Range<usize>, value: &str| {
        let items = numbers.map(|number| (format!("/shop/{number:03}").into_bytes(), value.as_bytes().to_vec()));
        load(&cluster.client(), items.collect(), 1).await
    };
    fill(&link.standby, 0..550, "today").await?;
    fill(&link.primary, 0..550, "today").await?;
    fill(&link.primary, 0..outdated, "last month").await?;
    Ok(link)
}

async fn shop_keys(cluster: &Cluster) -> Result<Keys> {
    dump(&cluster.client(), &KeyRange::prefix(b"/shop/"), 0).await
}

/// Approves the first sync and waits for its end. Returns the number of values in the saved file.
async fn accept(link: &Link, daemon: &Daemon) -> Result<usize> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved.jsonl");
    let is_pending = || async { Ok(link.standby.get(&link.keys.approval_request).await?.is_some()) };
    await_true("an approval is pending", WAIT_TIMEOUT, is_pending).await?;
    let output = link.run("accept", &[SHOP[0], SHOP[1], "--yes", &format!("--backup={}", file.display())]).await?;
    ensure!(output.code == Some(0) && output.contains_text(SWAPPED), "{output:?}");
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    Ok(std::fs::read_to_string(file)?.lines().filter(|line| line.contains("\"/shop/")).count())
}
