//! Tests that run earlier releases, built from git.

use std::collections::VecDeque;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::state::Phase;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::{Keys, WAIT_TIMEOUT, delete_all, put_all};
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use etcd_sync_harness::load::{Writer, WriterOptions};

use crate::build::{Build, json};
use crate::guarded_scenario::FORCED;
use crate::recording::text;
use crate::{FIFTH, FIRST, FOURTH, LAST, RELEASES, SECOND, SIXTH, THIRD, scenario};

async fn loaded_link() -> Result<(Link, Writer)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let keys = config_keys(200);
    put_all(&link.primary, &keys).await?;
    let writer = Writer::start(link.primary.client(), WriterOptions::new(keys));
    Ok((link, writer))
}

/// Replaces the leader as a Deployment does: the new pod is ready before the old one stops.
async fn replace_leader(link: &Link, leader: Daemon, build: &Build) -> Result<Daemon> {
    let next = build.daemon(link, &[])?;
    await_ready(&next, 200, "standing by", WAIT_TIMEOUT).await?;
    leader.terminate(WAIT_TIMEOUT).await?;
    await_ready(&next, 200, "caught up", WAIT_TIMEOUT).await?;
    link.await_checkpoint_reaches(link.primary.revision().await? + 50, WAIT_TIMEOUT).await?;
    ensure!(!next.lines().iter().any(|line| line.contains("paused")), "{}", next.tail());
    Ok(next)
}

async fn stop_writer_and_verify(link: &Link, writer: Writer) -> Result<()> {
    writer.stop().await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    link.verify(&Keys::new()).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn upgrade_from_every_release_loses_nothing() -> Result<()> {
    for release in RELEASES {
        let (link, writer) = loaded_link().await?;
        let leader = Build::of_release(release)?.daemon(&link, &[])?;
        leader.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        let _leader = replace_leader(&link, leader, &Build::current()?).await.context(release)?;
        stop_writer_and_verify(&link, writer).await.context(release)?;
    }
    Ok(())
}

/// A replica of the last release that restarts during the upgrade can lead after an upgraded one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn two_replicas_of_the_last_release_are_replaced_without_a_resync() -> Result<()> {
    let (last, current) = (Build::of_release(LAST)?, Build::current()?);
    for flags in [&[][..], &["--prefix=none", "--plain-prefix=/registry/"]] {
        let (link, writer) = loaded_link().await?;
        let mut replicas = VecDeque::from([last.daemon(&link, flags)?]);
        replicas[0].wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        let before = link.standby.revision().await?;
        for build in [&last, &current, &last, &current, &current] {
            let next = build.daemon(&link, flags)?;
            await_ready(&next, 200, "standing by", WAIT_TIMEOUT).await?;
            replicas.push_back(next);
            if replicas.len() > 2 {
                replicas.pop_front().context("no replica")?.terminate(WAIT_TIMEOUT).await?;
            }
            await_ready(&replicas[0], 200, "caught up", WAIT_TIMEOUT).await?;
            link.await_checkpoint_reaches(link.primary.revision().await? + 50, WAIT_TIMEOUT).await?;
            ensure!(!replicas[0].lines().iter().any(|line| line.contains("paused")), "{}", replicas[0].tail());
        }
        stop_writer_and_verify(&link, writer).await?;
        let history = link.standby_history(before + 1).await?;
        ensure!(link.checkpoints(&history)?.iter().all(|(_, checkpoint)| checkpoint.phase == Phase::Streaming));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn releases_before_format_6_neither_replicate_nor_promote_a_current_pair() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, &config_keys(20)).await?;
    // A pair without guards, which earlier releases could otherwise use.
    let flags = ["--prefix=none", "--plain-prefix=/registry/"];
    Build::current()?.start_caught_up_daemon(&link, &flags).await?.terminate(WAIT_TIMEOUT).await?;
    link.primary.put(scenario::UNREPLICATED, "new").await?;
    for release in [FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH] {
        ensure_refuses(release, &link, &flags).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn no_running_replica_of_any_release_writes_after_the_current_build_promotes() -> Result<()> {
    for release in RELEASES {
        let earlier = Build::of_release(release)?;
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        put_all(&link.primary, &config_keys(20)).await?;
        let running = earlier.start_caught_up_daemon(&link, &[]).await?;
        Build::current()?.json(&link, "failover", FORCED).await.context(release)?;
        link.primary.put(scenario::UNREPLICATED, "after the promotion").await?;
        await_ready(&running, 503, "", WAIT_TIMEOUT).await.context(release)?;
        running.terminate(WAIT_TIMEOUT).await?;
        earlier.daemon(&link, &[])?.wait_line("ERROR", WAIT_TIMEOUT).await.context(release)?;
        ensure!(link.standby.get(scenario::UNREPLICATED).await?.is_none(), "{release}");
    }
    Ok(())
}

/// Checks that a release's synchronizer writes no data, and that none of its commands promotes the standby.
async fn ensure_refuses(release: &str, link: &Link, flags: &[&str]) -> Result<()> {
    let earlier = Build::of_release(release)?;
    let before = (link.synchronized_state().await?, link.checkpoint().await?);
    let replica = earlier.daemon(link, flags)?;
    replica.wait_line("ERROR", WAIT_TIMEOUT).await?;
    replica.terminate(WAIT_TIMEOUT).await?;
    for (command, more) in [("failover", FORCED), ("switchover", scenario::SWITCHOVER), ("before-uninstall", &[])] {
        let output = earlier.run(link, command, &[flags, more].concat()).await?;
        let role = link.standby.get(&link.keys.role).await?;
        ensure!(role.is_some_and(|role| role.value == "standby"), "{release} {command}: {output:?}");
    }
    ensure!((link.synchronized_state().await?, link.checkpoint().await?) == before, "{release} has written");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn migration_marker_blocks_writes_by_first_release() -> Result<()> {
    let (earlier, current) = (Build::of_release(FIRST)?, Build::current()?);
    let (link, writer) = loaded_link().await?;
    let leader = earlier.daemon(&link, &[])?;
    leader.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let leader = replace_leader(&link, leader, &current).await?;
    stop_writer_and_verify(&link, writer).await?;
    leader.terminate(WAIT_TIMEOUT).await?;

    let key = "/registry/configmaps/team-a/later";
    link.primary.put(key, "later").await?;
    for is_unlinked in [false, true] {
        if is_unlinked {
            current.json(&link, "unlink", &["default", "--yes"]).await?;
        }
        let replica = earlier.daemon(&link, &[])?;
        replica.wait_line("migrated-to-cluster-role", WAIT_TIMEOUT).await?;
        replica.terminate(WAIT_TIMEOUT).await?;
        ensure!(link.standby.get(key).await?.is_none());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn first_release_writes_to_neither_cluster_after_the_current_build_promotes() -> Result<()> {
    let (earlier, current) = (Build::of_release(FIRST)?, Build::current()?);
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, &config_keys(20)).await?;
    let daemon = current.start_caught_up_daemon(&link, &[]).await?;
    current.json(&link, "switchover", scenario::SWITCHOVER).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.put(&config_keys(1)[0], "unreplicated").await?;
    earlier.daemon(&link, &["--link=another"])?.wait_line("promoted_elsewhere", WAIT_TIMEOUT).await?;
    let link = crate::build::reversed(link);
    earlier.daemon(&link, &[])?.wait_line("old_primary", WAIT_TIMEOUT).await?;
    ensure!(text(&link.standby, &config_keys(1)[0]).await?.as_deref() == Some("unreplicated"));
    Ok(())
}

/// Uses the deletion brake, because its approval must match the request's evidence exactly.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn approvals_work_in_both_directions_during_an_upgrade() -> Result<()> {
    let (old, new) = (&Build::of_release(LAST)?, &Build::current()?);
    let flags = ["--brake-keys=10"];
    for (requester, approver, successor) in
        [(old, new, None), (new, old, None), (old, old, Some(new)), (new, new, Some(old))]
    {
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        let keys = config_keys(60);
        put_all(&link.primary, &keys).await?;
        let leader = requester.start_caught_up_daemon(&link, &flags).await?;
        delete_all(&link.primary.client(), &keys[..50]).await?;
        await_ready(&leader, 503, "the brake is on", WAIT_TIMEOUT).await?;

        let status = json(&approver.run(&link, "status", &["--output=json"]).await?)?;
        ensure!(status["question"]["topic"] == "brake" && status["question"]["evidence"].is_string(), "{status}");
        let monitor = Daemon::start_monitor_program(&approver.monitor, &link.flags(&[]))?;
        let is_paused = || async { Ok(monitor.metric("etcd_sync_monitor_paused").await == Some(1.0)) };
        await_true("the monitor reports the pause", WAIT_TIMEOUT, is_paused).await?;

        if let Some(successor) = successor {
            // The request survives a change of leader. The approval is then given while no leader runs.
            leader.terminate(WAIT_TIMEOUT).await?;
            let next = successor.daemon(&link, &flags)?;
            await_ready(&next, 503, "the brake is on", WAIT_TIMEOUT).await?;
            next.terminate(WAIT_TIMEOUT).await?;
        }
        ensure!(link.standby.get(&keys[0]).await?.is_some(), "a key was deleted without an approval");
        let folder = tempfile::tempdir()?;
        let backup = format!("--backup={}/saved.jsonl", folder.path().display());
        let accepted = approver.json(&link, "accept", &["--yes", &backup]).await?;
        ensure!(accepted["result"]["saved"] == 50, "{accepted}");
        let _next = successor.map(|build| build.daemon(&link, &flags)).transpose()?;
        link.await_equal(WAIT_TIMEOUT).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn no_release_replicates_or_promotes_during_an_unfinished_rewind() -> Result<()> {
    let (current, keys) = (Build::current()?, config_keys(20));
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, &keys).await?;
    // The uninstall hook considers a promotion only if an object waits.
    let volume = r#"{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":"data","uid":"data"}}"#;
    link.primary.put("/registry/persistentvolumes/data", volume).await?;
    let leader = current.start_caught_up_daemon(&link, &[]).await?;
    leader.wait_line("the undo log records", WAIT_TIMEOUT).await?;
    let to = format!("--to=revision:{}", link.primary.revision().await?);
    link.primary.put(&keys[0], "a mistake").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    leader.terminate(WAIT_TIMEOUT).await?;

    // The run fails after it has stopped replication, because the directory of its file disappears.
    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}/newer.jsonl", folder.path().display());
    let stop = format!("--stop-writers-command=rmdir {}", folder.path().display());
    let failed = current.run(&link, "failover", &[&to, &backup, &stop, "--yes", "--accept-unchecked"]).await?;
    ensure!(link.checkpoint().await?.is_some_and(|checkpoint| checkpoint.is_rewinding()), "{failed:?}");
    link.primary.put(&keys[1], "written after the stop").await?;
    ensure!(link.standby.get(link.keys.waiting_entry(b"/registry/persistentvolumes/data")).await?.is_some());

    // The last release may finish this rewind, so only its synchronizer must refuse.
    for release in [FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH] {
        ensure_refuses(release, &link, &[]).await?;
    }
    let stopped = link.synchronized_state().await?;
    Build::of_release(LAST)?.daemon(&link, &[])?.wait_line("ERROR", WAIT_TIMEOUT).await?;
    ensure!(link.synchronized_state().await? == stopped);
    Ok(())
}
