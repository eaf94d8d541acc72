//! Runs the current programs on the recordings of the scenario with guards.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::holds::HOLDER;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::object::lease::Lease;
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::link::Link;
use etcd_sync_model::journal::{Action, Run};
use etcd_sync_pair::record::snapshot::read_snapshot;

use crate::GUARDED_RELEASES;
use crate::build::{Build, reversed};
use crate::guarded_scenario::{EDITED, FORCED, LEASE, MACHINE, braked_keys, guard_keys};
use crate::recording::{guarded, replay, testdata, text};
use crate::scenario::{SYNCHRONIZED, UNREPLICATED, object};

/// Checks that the cluster has the role, and all guards or none.
async fn ensure_role(link: &Link, cluster: &Cluster, role: &str) -> Result<()> {
    let found = text(cluster, &link.keys.role).await?;
    ensure!(found.as_deref() == Some(role), "the role is {found:?}, not {role}");
    let is_standby = role == "standby";
    for key in guard_keys(link) {
        ensure!(cluster.get(key.clone()).await?.is_some() == is_standby, "{role}: {}", key.escape_ascii());
    }
    let lease = cluster.get(LEASE).await?.and_then(|stored| Lease::decode(&stored.value));
    ensure!(lease.is_some_and(|lease| lease.holder == HOLDER) == is_standby, "{role}: the hold");
    ensure!(cluster.get(MACHINE).await?.is_some() != is_standby, "{role}: the waiting object");
    Ok(())
}

/// Gives the open run the address of the replayed standby, because a run continues only with the same endpoints.
async fn move_open_run(link: &Link) -> Result<()> {
    let key = link.keys.journal_entry(&text(&link.standby, &link.keys.open_run).await?.context("no open run")?);
    let stored = text(&link.standby, &key).await?.context("no journal")?;
    let recorded = Run::decode(stored.as_bytes())?.plan.into_iter().find_map(|planned| match planned.action {
        Action::Promote { endpoints } => endpoints.into_iter().next(),
        _ => None,
    });
    let moved = stored.replace(&recorded.context("no promotion is planned")?, &link.standby.endpoint(0));
    link.standby.put(key, moved).await.map(drop)
}

async fn restore_on_primary(link: &Link, from: &str) -> Result<()> {
    let command = vec!["rewind".to_owned(), "restore".to_owned()];
    let flags = link.flags(&["--yes", "--from", from, "--namespace=apps", "--revert-edits", "--other-values=restore"]);
    let output = run_command(&[command, flags].concat()).await?;
    ensure!(output.code == Some(0), "{output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_lifts_the_guards_without_an_upgraded_synchronizer() -> Result<()> {
    for release in GUARDED_RELEASES {
        let link = replay(&guarded(release), "guarded").await?;
        ensure_role(&link, &link.standby, "standby").await?;
        link.primary.kill_all()?;
        Build::current()?.json(&link, "failover", &["--yes", "--accept-unchecked"]).await?;
        ensure_role(&link, &link.standby, "primary").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn synchronizer_resumes_without_a_resync_and_keeps_the_guards() -> Result<()> {
    for release in GUARDED_RELEASES {
        let link = replay(&guarded(release), "guarded").await?;
        let before = link.standby.revision().await?;
        link.primary.put(UNREPLICATED, object("ConfigMap", UNREPLICATED, "new")).await?;
        let _daemon = Build::current()?.start_caught_up_daemon(&link, &[]).await?;
        ensure!(link.standby.get(UNREPLICATED).await?.is_some());
        let history = link.standby_history(before + 1).await?;
        ensure!(history.iter().all(|event| *event.key() != link.keys.copied), "{release}: it has copied");
        ensure_role(&link, &link.standby, "standby").await?;
    }
    Ok(())
}

/// A recorded approval has expired, so this only reads it.
#[tokio::test(flavor = "multi_thread")]
async fn approval_is_read_and_its_file_is_restored() -> Result<()> {
    for release in GUARDED_RELEASES {
        let link = replay(&guarded(release), "approved").await?;
        let record = read_snapshot(&link.standby.store(Side::Standby)?, &link.keys).await?;
        let approval = record.approval.get()?.context("no approval")?;
        let request = record.approval_request.get()?.context("no request")?;
        ensure!(approval.matches(Topic::Brake, &request.evidence), "{approval:?} {request:?}");
        restore_on_primary(&link, &testdata(&guarded(release), "approved.jsonl").display().to_string()).await?;
        for key in braked_keys() {
            ensure!(link.primary.get(key).await?.is_some());
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reverted_edit_is_restored_after_a_failover() -> Result<()> {
    for release in GUARDED_RELEASES {
        let (build, link) = (Build::current()?, replay(&guarded(release), "reverted").await?);
        build.json(&link, "failover", FORCED).await?;
        build.json(&link, "restore", &["--saved", "--yes"]).await?;
        let edited = object("ConfigMap", SYNCHRONIZED[0], "edited on the standby");
        ensure!(text(&link.standby, SYNCHRONIZED[0]).await? == Some(edited), "{release}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_undo_is_continued_and_its_saved_values_are_restored() -> Result<()> {
    for release in GUARDED_RELEASES {
        let (build, link) = (Build::current()?, replay(&guarded(release), "undo-unfinished").await?);
        ensure!(link.standby.get(&link.keys.open_run).await?.is_some());
        build.json(&link, "undo", &[]).await?;
        ensure!(link.standby.get(&link.keys.open_run).await?.is_none());
        let _daemon = build.start_caught_up_daemon(&link, &[]).await?;
        ensure_role(&link, &link.standby, "standby").await?;
        restore_on_primary(&link, "saved").await?;
        let written = object("ConfigMap", EDITED, "after the promotion");
        ensure!(text(&link.primary, EDITED).await? == Some(written), "{release}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_discard_is_continued() -> Result<()> {
    for release in GUARDED_RELEASES {
        let link = replay(&guarded(release), "discard-unfinished").await?;
        ensure!(link.standby.get(&link.keys.open_run).await?.is_some());
        let cluster = format!("--cluster={}", link.standby.endpoint(0));
        Build::current()?.json(&link, "discard", &["--yes", &cluster]).await?;
        ensure!(link.standby.get(&link.keys.open_run).await?.is_none());
        ensure!(text(&link.standby, EDITED).await? == Some(object("ConfigMap", EDITED, "first")), "{release}");
        ensure_role(&link, &link.standby, "standby").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn demoted_cluster_rejoins_or_is_reclaimed() -> Result<()> {
    let build = Build::current()?;
    for release in GUARDED_RELEASES {
        let link = reversed(replay(&guarded(release), "demoted").await?);
        let folder = tempfile::tempdir()?;
        build.json(&link, "rejoin", &["--yes", &format!("--backup={}/saved.jsonl", folder.path().display())]).await?;
        ensure_role(&link, &link.standby, "standby").await?;

        let link = replay(&guarded(release), "demoted").await?;
        link.standby.kill_all()?;
        build.json(&link, "undo", &["--reclaim", "--yes"]).await?;
        ensure_role(&link, &link.primary, "primary").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn promotion_that_a_reclaim_has_overridden_is_discarded() -> Result<()> {
    for release in GUARDED_RELEASES {
        let link = replay(&guarded(release), "reclaimed").await?;
        // The reclaim has released the hold, and the operator leads again.
        let leader = Lease { holder: "pod".to_owned(), duration_seconds: Some(1), ..Lease::default() };
        link.primary.put(LEASE, leader.encode()).await?;
        let folder = tempfile::tempdir()?;
        let cluster = format!("--cluster={}", link.standby.endpoint(0));
        let save_to = format!("--save-to={}/saved.jsonl", folder.path().display());
        Build::current()?
            .json(&link, "discard", &["--yes", "--stop-discarded-command=true", &cluster, &save_to])
            .await?;
        ensure_role(&link, &link.standby, "standby").await?;
        ensure_role(&link, &link.primary, "primary").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_rewind_is_continued_from_the_recorded_undo_log() -> Result<()> {
    for release in GUARDED_RELEASES {
        let link = replay(&guarded(release), "rewind-unfinished").await?;
        ensure!(link.checkpoint().await?.is_some_and(|checkpoint| checkpoint.is_rewinding()));
        let mistake = link.primary.get(SYNCHRONIZED[1]).await?.context("no mistake")?;
        link.primary.kill_all()?;
        move_open_run(&link).await?;
        let folder = tempfile::tempdir()?;
        let to = format!("--to=revision:{}", mistake.mod_revision - 1);
        let backup = format!("--backup={}/newer.jsonl", folder.path().display());
        Build::current()?.json(&link, "failover", &["--yes", "--accept-unchecked", &to, &backup]).await?;
        let earlier = object("ConfigMap", SYNCHRONIZED[1], "before the mistake");
        ensure!(text(&link.standby, SYNCHRONIZED[1]).await? == Some(earlier), "{release}");
        ensure_role(&link, &link.standby, "primary").await?;
    }
    Ok(())
}
