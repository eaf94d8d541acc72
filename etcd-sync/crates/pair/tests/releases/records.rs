//! Runs the current programs on the records and files that each release wrote.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::format::Completeness;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use serde_json::Value;

use crate::build::{Build, json, reversed};
use crate::recording::{replay, testdata, text};
use crate::scenario::{
    DEFINITION, PRIMARY_ENDPOINTS, STANDBY_ENDPOINTS, SURPLUS, SWITCHOVER, SYNCHRONIZED, UNREPLICATED, VOLUME,
    definition, object,
};
use crate::{FIRST, RELEASES};

#[tokio::test(flavor = "multi_thread")]
async fn streaming_link_resumes_and_keeps_local_keys() -> Result<()> {
    for release in RELEASES {
        let link = replay(release, "streaming").await?;
        // After this compaction, the standby's history no longer shows who wrote a key.
        link.standby.compact(link.standby.put("/elsewhere", "").await?).await?;
        link.primary.delete(SYNCHRONIZED[4]).await?;
        link.primary.put(UNREPLICATED, object("ConfigMap", UNREPLICATED, "new")).await?;
        // The three keys that were edited on the standby must not count as losses.
        let daemon = Build::current()?
            .start_caught_up_daemon(&link, &["--deletion-limit-count=1", "--deletion-limit-percent=0"])
            .await?;
        let waiting = link.keys.waiting_entry(VOLUME.as_bytes());
        for key in [
            UNREPLICATED.as_bytes(),
            PRIMARY_ENDPOINTS.as_bytes(),
            SURPLUS.as_bytes(),
            STANDBY_ENDPOINTS.as_bytes(),
            &waiting,
        ] {
            ensure!(
                link.standby.get(key).await?.is_some(),
                "{release}: {} is missing\n{}",
                key.escape_ascii(),
                daemon.tail()
            );
        }
        for key in [SYNCHRONIZED[4], VOLUME] {
            ensure!(link.standby.get(key).await?.is_none(), "{release}: {key} is live\n{}", daemon.tail());
        }
        let check = json(&link.run("check", &["--deep", "--output=json"]).await?)?;
        ensure!(check["missed"] == 0 && check["mismatched"] == 0 && check["surplus"] == 2, "{release}: {check}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_works_on_legacy_records_without_an_upgraded_daemon() -> Result<()> {
    for release in RELEASES {
        let link = replay(release, "streaming").await?;
        link.primary.kill_all()?;
        let run = Build::current()?.json(&link, "failover", &["--yes", "--accept-unchecked"]).await?;
        ensure!(
            run["run"]["account"]["position"]["seen"]["revision"].is_i64(),
            "{release}: the last contact is lost: {run}"
        );
        ensure!(text(&link.standby, "/etcd-sync/role").await?.as_deref() == Some("primary"), "{release}");
        ensure!(link.standby.get(VOLUME).await?.is_some(), "{release}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rejoin_on_legacy_records_does_not_write_to_the_new_primary() -> Result<()> {
    for release in RELEASES {
        for stage in ["switched-over", "failed-over"] {
            let link = reversed(replay(release, stage).await?);
            let (before, folder) = (link.primary.revision().await?, tempfile::tempdir()?);
            let backup = format!("--backup={}/saved.jsonl", folder.path().display());
            let rejoin = Build::current()?.json(&link, "rejoin", &["--yes", &backup]).await?;
            ensure!(rejoin["plan"]["unreplicated"]["count"] == 1, "{release} {stage}: {rejoin}");
            ensure!(std::fs::read_to_string(folder.path().join("saved.jsonl"))?.contains(UNREPLICATED));
            ensure!(text(&link.standby, "/etcd-sync/role").await?.as_deref() == Some("standby"), "{release} {stage}");
            ensure!(link.standby.get(UNREPLICATED).await?.is_none(), "{release} {stage}");
            ensure!(link.primary.revision().await? == before, "{release} {stage}: the primary was written");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn switchback_works_after_a_switch_by_an_earlier_release() -> Result<()> {
    let (build, link) = (Build::current()?, replay(FIRST, "rejoined").await?);
    let daemon = build.start_caught_up_daemon(&link, &[]).await?;
    build.json(&link, "switchover", SWITCHOVER).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    ensure!(text(&link.primary, "/etcd-sync/role").await?.is_some_and(|role| role.starts_with("demoted:")));
    let link = reversed(link);
    let folder = tempfile::tempdir()?;
    build.json(&link, "rejoin", &["--yes", &format!("--backup={}/saved.jsonl", folder.path().display())]).await?;
    ensure!(text(&link.standby, "/etcd-sync/role").await?.as_deref() == Some("standby"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_files_of_every_release_can_be_restored() -> Result<()> {
    for release in RELEASES {
        let link = replay(release, "pruned").await?;
        ensure!(link.standby.get(SURPLUS).await?.is_none());
        let restore = link.run("restore", &["--yes", &testdata(release, "pruned.jsonl").display().to_string()]).await?;
        let expected = object("ConfigMap", SURPLUS, "saved by prune");
        ensure!(text(&link.standby, SURPLUS).await? == Some(expected), "{release}: {restore:?}");

        let link = replay(release, "rejoined").await?;
        ensure!(link.standby.get(UNREPLICATED).await?.is_none() && link.primary.get(UNREPLICATED).await?.is_none());
        let file = testdata(release, "rejoined.jsonl").display().to_string();
        let restore = link.run("restore", &["--yes", &file]).await?;
        // Values that the file marks as lost writes belong on the primary.
        let is_marked = std::fs::read_to_string(&file)?.contains("not-replicated");
        let target = if is_marked { &link.primary } else { &link.standby };
        let expected = object("ConfigMap", UNREPLICATED, "after the switchover");
        ensure!(text(target, UNREPLICATED).await? == Some(expected), "{release}: {restore:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn journal_entries_of_every_release_can_be_read() -> Result<()> {
    for release in RELEASES {
        let (build, link) = (Build::current()?, replay(release, "failed-over").await?);
        let mut steps = Vec::new();
        let mut collect = |journal: Value, runs: usize| {
            let found = journal["runs"]
                .as_array()
                .filter(|found| found.len() == runs)
                .with_context(|| format!("{release}: {journal}"))?;
            let entries = found.iter().filter_map(|run| run["run"]["steps"].as_array()).flatten();
            steps.extend(entries.map(|entry| entry["step"].clone()));
            anyhow::Ok(())
        };
        collect(build.json(&link, "journal", &[]).await?, 2)?;
        collect(build.json(&reversed(link), "journal", &[]).await?, 1)?;
        ensure!(
            steps.contains(&"mark-primary-demoted".into()) && steps.contains(&"find-divergence".into()),
            "{steps:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn pause_is_reported_until_its_cause_is_gone() -> Result<()> {
    for release in RELEASES {
        let link = replay(release, "paused").await?;
        let status = json(&link.run("status", &["--output=json"]).await?)?;
        ensure!(status["paused"]["paused"].is_string(), "{status}");
        // The first release had no requests for an approval.
        ensure!(status["question"]["evidence"].is_string() == (release != FIRST), "{status}");
        let monitor = link.monitor(&[])?;
        let is_paused = || async { Ok(monitor.metric("etcd_sync_monitor_paused").await == Some(1.0)) };
        await_true("the monitor reports the pause", WAIT_TIMEOUT, is_paused).await?;
        // The pause ends once the daemon uses the correct primary.
        let _daemon = Build::current()?.start_caught_up_daemon(&link, &[]).await?;
        await_true("the pause is cleared", WAIT_TIMEOUT, || async {
            Ok(link.standby.get(&link.keys.condition).await?.is_none())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_kind_stays_paused_until_the_primary_is_upgraded() -> Result<()> {
    for release in RELEASES.into_iter().filter(|release| *release != FIRST) {
        let link = replay(release, "kind-paused").await?;
        let _daemon = Build::current()?.start_caught_up_daemon(&link, &[]).await?;
        ensure!(text(&link.standby, DEFINITION).await? == Some(definition(2, &["v1", "v2"])), "{release}");
        let completeness = link.checkpoint().await?.map(|checkpoint| checkpoint.completeness);
        ensure!(completeness == Some(Completeness::PausedKinds), "{release}");
        link.primary.put(DEFINITION, definition(3, &["v1", "v2"])).await?;
        await_true("the pause has ended", WAIT_TIMEOUT, || async {
            let is_paused = link.standby.get(&link.keys.paused_kinds).await?.is_some();
            Ok(!is_paused && text(&link.standby, DEFINITION).await? == Some(definition(3, &["v1", "v2"])))
        })
        .await?;
    }
    Ok(())
}
