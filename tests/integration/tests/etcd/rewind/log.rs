//! The undo log's limits and gaps, and which links have one.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::{Scope, ScopeConfig};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::delete_all;
use etcd_sync_harness::load::load;
use etcd_sync_pair::Side;
use etcd_sync_pair::undo_log::recorder_at;

use super::*;

async fn reach(link: &Link) -> Result<Value> {
    let status = link.run("status", &["-o=json"]).await?;
    Ok(serde_json::from_str::<Value>(&status.stdout).with_context(|| format!("{status:?}"))?["rewind"].take())
}

async fn stored_keys(link: &Link) -> Result<usize> {
    link.standby.client().count(&KeyRange::prefix(b"/etcd-sync/default/undo-log/")).await
}

/// Asserts that `rewind restore` refuses with this text, and writes nothing.
async fn ensure_refused(link: &Link, to: &str, text: &str) -> Result<()> {
    let before = link.primary.revision().await?;
    let output = rewind(link, "restore", &[to, "--yes"]).await?;
    ensure!(output.code == Some(1) && output.contains_text(text), "{output:?}");
    ensure!(link.primary.revision().await? == before, "the refused command has changed the primary");
    Ok(())
}

#[tokio::test]
async fn existing_link_gets_an_undo_log_unless_the_window_is_zero() -> Result<()> {
    let keys = config_maps("shop", 3);
    let (link, daemon) = start_link(&keys, &[]).await?;
    link.primary.delete(&keys[0]).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_stored(&link).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;

    let daemon = link.daemon(&["--rewind-window=0"])?;
    await_true("the log is deleted", WAIT_TIMEOUT, || async { Ok(stored_keys(&link).await? == 0) }).await?;
    let to = to_now(&link).await?;
    link.primary.delete(&keys[1]).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    ensure!(stored_keys(&link).await? == 0 && reach(&link).await?["enabled"] == false);
    ensure_refused(&link, &to, "Set --rewind-window").await?;
    daemon.terminate(WAIT_TIMEOUT).await?;

    // The link now looks like one of an earlier release.
    let _daemon = link.daemon(&[])?;
    await_recording(&link).await?;
    let to = to_now(&link).await?;
    link.primary.delete(&keys[2]).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let output = rewind(&link, "restore", &[&to, "--yes"]).await?;
    ensure!(output.code == Some(0) && link.primary.get(&keys[2]).await?.is_some(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn moment_inside_a_backlog_can_be_named_only_by_revision() -> Result<()> {
    let keys = config_maps("shop", 2);
    let (link, daemon) = start_link(&keys, &[]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.delete(&keys[0]).await?;
    let to = to_now(&link).await?;
    // A time is trusted for two seconds after the last contact with the primary.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let time = format!("--to={}", common_text::moment(now_ms()));
    link.primary.delete(&keys[1]).await?;

    let _daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    ensure_refused(&link, &time, "is inside a backlog").await?;
    ensure_refused(&link, "--to=2h", "is before the undo log begins").await?;
    ensure_refused(&link, "--to=revision:999999", "has not applied revision 999999").await?;
    let listed = rewind(&link, "list", &[]).await?;
    ensure!(listed.contains_text("comes from a backlog"), "{listed:?}");

    let output = rewind(&link, "restore", &[&to, "--yes"]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    ensure!(link.primary.get(&keys[0]).await?.is_none() && link.primary.get(&keys[1]).await?.is_some());
    Ok(())
}

/// Deletes a key, kills the leader, and compacts one cluster past its checkpoint. Returns the revision before the deletion.
async fn compact_without_leader(link: &Link, daemon: &Daemon, key: &str, cluster: &Cluster) -> Result<Revision> {
    let revision = link.primary.revision().await?;
    link.primary.delete(key).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.kill()?;
    link.expire_leader().await?;
    for value in ["one", "two"] {
        cluster.put("/registry/leases/kube-system/holder", value).await?;
    }
    cluster.compact(cluster.revision().await?).await?;
    Ok(revision)
}

/// Asserts that a failover to this revision is refused with this text, and that the deleted key can be restored.
async fn ensure_only_restorable(link: &Link, revision: Revision, key: &str, text: &str) -> Result<()> {
    let to = format!("--to=revision:{revision}");
    let refused = run_in_pod(link, &["failover", &to]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text(text), "{refused:?}");
    let output = rewind(link, "restore", &[&to, "--yes"]).await?;
    ensure!(output.code == Some(0) && link.primary.get(key).await?.is_some(), "{output:?}");
    Ok(())
}

/// Waits until `status` and the metric show the same earliest moment after `revision`, and returns the report.
async fn await_earliest_after(link: &Link, daemon: &Daemon, revision: Revision) -> Result<Value> {
    await_until("the log has begun again", WAIT_TIMEOUT, || async {
        let (reach, shown) = (reach(link).await?, daemon.metric("etcd_sync_rewind_earliest_timestamp_seconds").await);
        let seconds = reach["earliest"]["atMs"].as_f64().map(|ms| ms / 1e3);
        let is_shown = shown.zip(seconds).is_some_and(|(shown, seconds)| (shown - seconds).abs() < 1.0);
        let is_later = reach["earliest"]["revision"].as_i64() > Some(revision);
        Ok((!is_later || !is_shown).then(|| format!("{reach}, {shown:?}")))
    })
    .await?;
    reach(link).await
}

#[tokio::test]
async fn compaction_of_the_standby_without_a_leader_is_a_gap() -> Result<()> {
    let keys = config_maps("shop", 30);
    let (link, daemon) = start_link(&keys, &[]).await?;
    let revision = compact_without_leader(&link, &daemon, &keys[0], &link.standby).await?;
    let reach = reach(&link).await?;
    ensure!(reach["earliest"].is_null() && reach["gap"]["reason"] == "compaction", "{reach}");
    ensure_only_restorable(&link, revision, &keys[0], "the standby compacted").await?;

    // The new leader may also resync, so the gap's reason can change.
    await_earliest_after(&link, &link.daemon(&[])?, revision).await.map(drop)
}

#[tokio::test]
async fn resync_ends_the_reach_of_a_failover() -> Result<()> {
    let keys = config_maps("shop", 30);
    let (link, daemon) = start_link(&keys, &[]).await?;
    let revision = compact_without_leader(&link, &daemon, &keys[0], &link.primary).await?;
    let daemon = link.daemon(&[])?;
    let reach = await_earliest_after(&link, &daemon, revision).await?;
    ensure!(reach["gap"]["reason"] == "copy", "{reach}");
    let status = link.run("status", &[]).await?;
    ensure!(status.contains_text(&format!("back to revision {}", reach["earliest"]["revision"])), "{status:?}");
    let monitor = link.monitor(&[])?;
    let shown = format!(r#""earliest":{{"revision":{},"#, reach["earliest"]["revision"]);
    await_true("the dashboard has the moment", WAIT_TIMEOUT, || async {
        Ok(monitor.http("/api/state").await.is_ok_and(|(_, state)| state.contains(&shown)))
    })
    .await?;
    ensure_only_restorable(&link, revision, &keys[0], "is before the undo log begins").await
}

#[tokio::test]
async fn deleted_values_leave_the_log_after_the_window() -> Result<()> {
    let keys = config_maps("shop", 30);
    let (link, _daemon) = start_link(&keys, &["--rewind-window=1s"]).await?;
    let to = to_now(&link).await?;
    // The manifest of so many changes has its own key, which must expire too.
    let deleted: Vec<_> = keys[1..].iter().map(|key| key.clone().into()).collect();
    delete_all(&link.primary.client(), &deleted).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_stored(&link).await?;
    await_true("only the head is left", WAIT_TIMEOUT, || async { Ok(stored_keys(&link).await? == 1) }).await?;
    ensure_refused(&link, &to, "is before the undo log begins").await
}

#[tokio::test]
async fn mass_deletion_beyond_the_size_limit_is_reported_and_stays_restorable() -> Result<()> {
    let (link, daemon) = start_link(&config_maps("other", 1), &["--rewind-max-bytes=1MiB"]).await?;
    let (keys, mut random) = (config_maps("shop", 30), Random::new(1));
    for key in &keys {
        let data: String = (0..100_000).map(|_| char::from(b'a' + random.range(0..26) as u8)).collect();
        link.primary.put(key, object(key, &data)).await?;
    }
    let to = to_now(&link).await?;
    for key in &keys {
        link.primary.delete(key).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;

    daemon.wait_line("the undo log reached its size limit", WAIT_TIMEOUT).await?;
    await_true("the metric is set", WAIT_TIMEOUT, || async {
        Ok(daemon.metric("etcd_sync_undo_log_full").await == Some(1.0))
    })
    .await?;
    let status = link.run("status", &[]).await?;
    ensure!(status.contains_text("Raise --rewind-max-bytes"), "{status:?}");
    ensure!(head(&link).await?["bytes"].as_u64().is_some_and(|bytes| bytes <= 1 << 20));

    // The changes that did not fit are still in the standby's history.
    let output = rewind(&link, "restore", &[&to, "--yes"]).await?;
    ensure!(output.code == Some(0) && output.contains_text("30 restored"), "{output:?}");
    link.await_equal(WAIT_TIMEOUT).await
}

#[tokio::test]
async fn etcd_that_never_compacts_can_be_rewound_after_the_limit_has_passed_through_the_log() -> Result<()> {
    let scope = ["--prefix=none", "--plain-prefix=/app/"];
    let flags = [&scope[..], &["--rewind-max-bytes=1MiB", "--rewind-window=2s"]].concat();
    let (link, daemon) = start_link(&["/app/key".to_owned()], &flags).await?;
    let mut random = Random::new(1);
    let mut overflow = async || {
        for _ in 0..15 {
            let data: Vec<u8> = (0..100_000).map(|_| random.range(0..256) as u8).collect();
            link.primary.put("/app/large", data).await?;
        }
        link.await_caught_up(WAIT_TIMEOUT).await
    };
    overflow().await?;
    // The log must move past changes that never fit.
    await_stored(&link).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;

    let _daemon = link.daemon(&[&scope[..], &["--rewind-max-bytes=1MiB", "--rewind-window=1h"]].concat())?;
    let to = to_now(&link).await?;
    link.primary.delete("/app/key").await?;
    overflow().await?;
    let output = rewind(&link, "restore", &[&scope[..], &[&to, "--yes"]].concat()).await?;
    ensure!(output.code == Some(0) && link.primary.get("/app/key").await?.is_some(), "{output:?}");
    ensure!(head(&link).await?["gap"].is_null(), "{}", head(&link).await?);
    let preflight = link.run("preflight", &scope).await?;
    ensure!(preflight.contains_text("--auto-compaction-retention"), "{preflight:?}");
    Ok(())
}

#[tokio::test]
async fn log_gives_way_before_replication_pauses_for_space() -> Result<()> {
    const QUOTA_BYTES: u64 = 32 << 20;
    let standby = ClusterOptions { quota_bytes: Some(QUOTA_BYTES), ..ClusterOptions::default() };
    let (link, key) = (Link::start(ClusterOptions::default(), standby).await?, &config_maps("shop", 1)[0]);
    link.primary.put(key, object(key, "first")).await?;
    let daemon = link.daemon(&["--standby-quota-reserve=30"])?;
    await_recording(&link).await?;
    let to = to_now(&link).await?;
    link.primary.delete(key).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_stored(&link).await?;
    ensure!(head(&link).await?["limitBytes"] == QUOTA_BYTES / 100 * 5 && stored_keys(&link).await? > 1);

    // The log ends at 60% of the quota, and replication would pause at 70%.
    let filler = (0..300).map(|number| (format!("/other/{number:03}").into_bytes(), vec![b'x'; 64 << 10]));
    load(&link.standby.client(), filler.collect(), 1).await?;
    await_true("only the head is left", WAIT_TIMEOUT, || async { Ok(stored_keys(&link).await? == 1) }).await?;
    ensure!(reach(&link).await?["gap"]["reason"] == "space");
    ensure_refused(&link, &to, "the standby had too little space").await?;
    // A commit that merges these edits would store the superseded values in its manifest.
    daemon.pause()?;
    for edit in 0..20 {
        link.primary.put(key, object(key, &format!("edit-{edit}"))).await?;
    }
    daemon.resume()?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(daemon.metric("etcd_sync_paused").await == Some(0.0) && stored_keys(&link).await? == 1);

    link.standby.make_space("/other/").await?;
    await_recording(&link).await?;
    let to = to_now(&link).await?;
    link.primary.delete(key).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let output = rewind(&link, "restore", &[&to, "--yes"]).await?;
    ensure!(output.code == Some(0) && output.contains_text("1 restored"), "{output:?}");
    Ok(())
}

/// A command or a new leader continues the log at a revision that the ledger of local keys does not cover yet.
#[tokio::test]
async fn recorder_knows_local_keys_that_the_ledger_does_not_list_yet() -> Result<()> {
    let keys = config_maps("shop", 2);
    let (copy, local) = (&keys[0], &keys[1]);
    let (link, daemon) = start_link(&keys[..1], &[]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.put("/other/first", "").await?;
    let before = link.standby.put("/other/second", "").await?;
    link.standby.put(local, object(local, "local")).await?;
    link.standby.put(copy, object(copy, "edited")).await?;
    let revision = link.standby.put(local, object(local, "edited")).await?;

    let (standby, scope) = (link.standby.store(Side::Standby)?, Arc::new(Scope::new(&ScopeConfig::default())?));
    let are_local = async || -> Result<[bool; 2]> {
        let recorder =
            recorder_at(&standby, &link.keys, &scope, StandbyRevision(revision)).await?.ok().context("no recorder")?;
        Ok([copy, local].map(|key| recorder.is_local(key.as_bytes())))
    };
    assert_eq!(are_local().await?, [false, true]);
    link.standby.compact(before).await?;
    assert_eq!(are_local().await?, [false, true]);
    // The log continues without the creation too.
    link.standby.compact(revision).await?;
    assert_eq!(are_local().await?, [false, false]);
    Ok(())
}
