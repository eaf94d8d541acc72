//! Tests that run earlier releases, built from git.

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::{Keys, WAIT_TIMEOUT, delete_all, put_all};
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use etcd_sync_harness::load::{Writer, WriterOptions};

use crate::build::{Build, json};
use crate::recording::{testdata, text};
use crate::surface::Surface;
use crate::{FIFTH, FIRST, FOURTH, RELEASES, SECOND, SIXTH, THIRD, scenario};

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

/// `UPDATE_RECORDINGS=COMMIT` writes the test data of a release.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn recorded_interfaces_match_the_release_binaries() -> Result<()> {
    let update = std::env::var("UPDATE_RECORDINGS").ok();
    for release in RELEASES.into_iter().filter(|release| update.as_ref().is_none_or(|list| list.contains(release))) {
        let (build, directory) = (Build::of_release(release)?, tempfile::tempdir()?);
        let surface = scenario::record(&build, directory.path()).await?;
        if update.is_some() {
            surface.write(directory.path())?;
            std::fs::write(
                directory.path().join("values.yaml"),
                build.source("charts/etcd-sync/ci/everything-values.yaml")?,
            )?;
            std::fs::create_dir_all(testdata(release, ""))?;
            for file in std::fs::read_dir(directory.path())? {
                let file = file?;
                std::fs::write(testdata(release, &file.file_name().to_string_lossy()), std::fs::read(file.path())?)?;
            }
        }
        let recorded = Surface::read(release)?;
        let differences = [surface.missing_in(&recorded), recorded.missing_in(&surface)].concat();
        ensure!(differences.is_empty(), "{release}: {differences:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn an_upgrade_from_the_second_release_and_a_rollback_lose_nothing() -> Result<()> {
    upgrade_and_roll_back(SECOND).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn an_upgrade_from_the_third_release_and_a_rollback_lose_nothing() -> Result<()> {
    upgrade_and_roll_back(THIRD).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn an_upgrade_from_the_fourth_release_and_a_rollback_lose_nothing() -> Result<()> {
    upgrade_and_roll_back(FOURTH).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn an_upgrade_from_the_fifth_release_and_a_rollback_lose_nothing() -> Result<()> {
    upgrade_and_roll_back(FIFTH).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn an_upgrade_from_the_sixth_release_and_a_rollback_lose_nothing() -> Result<()> {
    upgrade_and_roll_back(SIXTH).await
}

async fn upgrade_and_roll_back(release: &'static str) -> Result<()> {
    let (earlier, current) = (Build::of_release(release)?, Build::current()?);
    let (link, writer) = loaded_link().await?;
    let mut leader = earlier.daemon(&link, &[])?;
    leader.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    for build in [&current, &earlier, &current] {
        leader = replace_leader(&link, leader, build).await?;
    }
    stop_writer_and_verify(&link, writer).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn migration_marker_blocks_writes_by_first_release_until_deleted() -> Result<()> {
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

    // Follow the rollback procedure in docs/upgrades.md.
    link.standby.delete("/etcd-sync/default/role").await?;
    earlier.start_caught_up_daemon(&link, &[]).await?;
    ensure!(text(&link.standby, key).await?.as_deref() == Some("later"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn earlier_releases_continue_from_a_checkpoint_with_a_manifest() -> Result<()> {
    for release in [SECOND, THIRD, FOURTH] {
        let (earlier, current) = (Build::of_release(release)?, Build::current()?);
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        let key = "/registry/configmaps/team-a/settings";
        link.primary.put(key, "first").await?;
        earlier.start_caught_up_daemon(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;

        let leader = current.start_caught_up_daemon(&link, &["--rewind-window=1h"]).await?;
        let has_manifest = async || {
            link.primary.put(key, "second").await?;
            link.await_caught_up(WAIT_TIMEOUT).await?;
            Ok(text(&link.standby, "/etcd-sync/default/checkpoint")
                .await?
                .is_some_and(|json| json.contains("manifest")))
        };
        await_true("the checkpoint has a manifest", WAIT_TIMEOUT, has_manifest).await?;
        leader.terminate(WAIT_TIMEOUT).await?;

        link.primary.put(key, "third").await?;
        earlier.start_caught_up_daemon(&link, &[]).await?;
        ensure!(text(&link.standby, key).await?.as_deref() == Some("third"), "{release}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn current_commands_work_beside_a_replica_of_the_first_release() -> Result<()> {
    let (earlier, current) = (Build::of_release(FIRST)?, Build::current()?);
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, &config_keys(20)).await?;
    let replica = earlier.start_caught_up_daemon(&link, &[]).await?;
    link.standby.put(scenario::SURPLUS, "surplus").await?;
    let folder = tempfile::tempdir()?;
    current.json(&link, "prune", &["--yes", &format!("--backup={}/pruned.jsonl", folder.path().display())]).await?;
    link.primary.put(scenario::SYNCHRONIZED[0], "after the prune").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    current.json(&link, "switchover", scenario::SWITCHOVER).await?;
    link.primary.put(scenario::UNREPLICATED, "after the switchover").await?;
    replica.wait_line("migrated-to-cluster-role", WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(scenario::UNREPLICATED).await?.is_none());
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
async fn approvals_work_in_both_directions_during_an_upgrade_from_the_third_release() -> Result<()> {
    let (old, new) = (&Build::of_release(THIRD)?, &Build::current()?);
    let flags = ["--brake-keys=10"];
    for (requester, approver, successor) in
        [(old, new, None), (new, old, None), (old, old, Some(new)), (new, new, Some(old))]
    {
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        let keys = config_keys(60);
        put_all(&link.primary, &keys).await?;
        // The earlier release creates the link, because it cannot read the record of a passive one.
        old.start_caught_up_daemon(&link, &flags).await?.terminate(WAIT_TIMEOUT).await?;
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
    let stopped = link.synchronized_state().await?;
    ensure!(link.standby.get(link.keys.waiting_entry(b"/registry/persistentvolumes/data")).await?.is_some());

    // Later releases know rewinds, and may finish this one.
    for release in [FIRST, SECOND, THIRD] {
        let earlier = Build::of_release(release)?;
        let replica = earlier.daemon(&link, &[])?;
        replica.wait_line("ERROR", WAIT_TIMEOUT).await?;
        replica.terminate(WAIT_TIMEOUT).await?;
        let failover = ["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes"];
        for (command, flags) in
            [("failover", &failover[..]), ("switchover", scenario::SWITCHOVER), ("before-uninstall", &[])]
        {
            let output = earlier.run(&link, command, flags).await?;
            let role = link.standby.get(&link.keys.role).await?;
            ensure!(role.is_some_and(|role| role.value == "standby"), "{release} {command}: {output:?}");
        }
        ensure!(link.synchronized_state().await? == stopped, "{release} has written");
        ensure!(link.checkpoint().await?.is_some_and(|checkpoint| checkpoint.is_rewinding()), "{release}");
    }
    Ok(())
}
