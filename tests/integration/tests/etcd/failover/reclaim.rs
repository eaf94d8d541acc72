//! The new primary is lost after a switchover, and the demoted cluster is reclaimed.

use anyhow::ensure;
use common_text::UnixMs;
use etcd_sync_core::link::reclaim::{RECLAIM, Reclaim};
use etcd_sync_harness::docs::{arguments, commands, page};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_model::journal::State;

use super::*;

const ON_RECLAIMED: &str = "/registry/configmaps/team-a/on-reclaimed";
const ON_PROMOTED: &str = "/registry/configmaps/team-a/on-promoted";

/// Switches over, writes to the new primary, and kills it. The link's `primary` is then demoted.
async fn lose_new_primary(folder: &Path) -> Result<Link> {
    let (link, daemon) = start_caught_up_link().await?;
    let output = run(&link, "switchover", folder, &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;
    let refused = link.run("undo", &["--reclaim", "--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("answers, so it is not lost"), "{refused:?}");
    link.standby.put(ON_PROMOTED, "1").await?;
    link.standby.kill_all()?;
    Ok(link)
}

async fn reclaim(link: &Link, more: &[&str]) -> Result<()> {
    let [_, command] = commands(&page("way-back.md"), "reclaim-demoted-primary")?;
    let flags = arguments(&command, "etcd-sync undo")?;
    let output = link.run("undo", &[&flags[..], &["--yes", "-o=json"], more].concat()).await?;
    ensure!(output.code == Some(3) && json(&output)?["loss"]["known"] == false, "{output:?}");
    ensure!(role(&link.primary, link).await? == "primary");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advice_names_the_reclaim_and_a_new_standby_can_follow() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let link = lose_new_primary(folder.path()).await?;
    for (command, flags) in [("status", &[][..]), ("undo", &["--yes"]), ("undo", &["--yes", "--follow-roles"])] {
        let output = link.run(command, flags).await?;
        ensure!(!output.is_complete() && output.contains_text("etcd-sync undo --reclaim"), "{output:?}");
    }
    let [preview, _] = commands(&page("way-back.md"), "reclaim-demoted-primary")?;
    let planned = link.run("undo", &arguments(&preview, "etcd-sync undo")?).await?;
    ensure!(planned.code == Some(0) && planned.contains_text("LOSS: everything that was written"), "{planned:?}");
    assert_fits(&planned.stdout)?;
    ensure!(link.run("undo", &["--reclaim"]).await?.code == Some(1), "nobody confirmed it");
    ensure!(role(&link.primary, &link).await?.starts_with("demoted:"));
    reclaim(&link, &[]).await?;
    // A repetition has the same result.
    reclaim(&link, &["--follow-roles"]).await?;

    let link = Link { standby: Cluster::start(ClusterOptions::default()).await?, ..link };
    let daemon = link.daemon(&["--follow-roles"])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    // The next promotion is an ordinary one.
    let output = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    let output = run(&link, "rejoin", folder.path(), &["--yes"]).await?;
    ensure!(output.code == Some(0) && role(&link.primary, &link).await? == "standby", "{output:?}");
    Ok(())
}

/// Reclaims, lets the promoted cluster return, and names the cluster that `loser` selects.
async fn rejoin_after_reclaim(loser: fn(&Link) -> [(&Cluster, &str); 2], flags: &[&str]) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let link = lose_new_primary(folder.path()).await?;
    reclaim(&link, flags).await?;
    link.primary.put(ON_RECLAIMED, "1").await?;
    link.standby.restart_all().await?;
    let rejoin = async |more: &[&str]| run(&link, "rejoin", folder.path(), &[&["--yes"], flags, more].concat()).await;

    let refused = rejoin(&[]).await?;
    ensure!(refused.code == Some(1), "{refused:?}");
    let [(loser, lost_key), (winner, kept_key)] = loser(&link);
    let name = format!("--loser={}", loser.endpoint(0));
    for part in [ON_RECLAIMED, ON_PROMOTED, &name.replace('=', " ")] {
        ensure!(refused.contains_text(part), "no {part} in {refused:?}");
    }
    ensure!(rejoin(&["--loser=http://127.0.0.1:1"]).await?.code == Some(1), "an unknown cluster was accepted");
    ensure!(role(winner, &link).await? == "primary" && role(loser, &link).await? == "primary");

    let file = folder.path().join("saved");
    let output = rejoin(&[&name, &format!("--backup={}", file.display())]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    ensure!(role(winner, &link).await? == "primary" && role(loser, &link).await? == "standby");
    ensure!(loser.get(kept_key).await?.is_some() && loser.get(lost_key).await?.is_none());
    ensure!(std::fs::read_to_string(file)?.contains(lost_key), "the loser's write is not saved");
    let repeated = rejoin(&[&name]).await?;
    ensure!(repeated.code == Some(0) && repeated.contains_text("Nothing to do"), "{repeated:?}");
    let other = rejoin(&[&format!("--loser={}", winner.endpoint(0))]).await?;
    ensure!(other.code == Some(1) && role(winner, &link).await? == "primary", "{other:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_cluster_can_be_named_as_the_loser() -> Result<()> {
    rejoin_after_reclaim(|link| [(&link.standby, ON_PROMOTED), (&link.primary, ON_RECLAIMED)], &[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reclaimed_cluster_can_be_named_as_the_loser() -> Result<()> {
    rejoin_after_reclaim(|link| [(&link.primary, ON_RECLAIMED), (&link.standby, ON_PROMOTED)], &["--follow-roles"])
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overridden_switchover_cannot_be_continued() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let link = lose_new_primary(folder.path()).await?;
    reclaim(&link, &[]).await?;
    link.standby.restart_all().await?;
    // The cluster was lost before the last step was recorded.
    let mut unfinished = journal(&link).await?.pop().context("there is no run")?;
    unfinished.state = State::Open;
    unfinished.steps.pop();
    link.standby.put(link.keys.journal_entry(&unfinished.id), unfinished.encode()).await?;
    link.standby.put(&link.keys.open_run, &unfinished.id).await?;

    let refused = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("has overridden run"), "{refused:?}");
    let status = link.run("status", &[]).await?;
    ensure!(status.contains_text("journal --abandon") && !status.contains_text("etcd-sync switchover"), "{status:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_can_be_reclaimed_after_the_lost_one_was_rebuilt() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let link = lose_new_primary(folder.path()).await?;
    link.standby.wipe().await?;
    let status = link.run("status", &[]).await?;
    ensure!(status.contains_text("etcd-sync undo --reclaim"), "{status:?}");
    let refused = link.run("undo", &["--reclaim", "--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("it serves nothing"), "{refused:?}");
    reclaim(&link, &["--despite-live-primary=it serves nothing"]).await
}

#[tokio::test]
async fn abandoned_switchover_returns_the_role_of_a_reclaimed_cluster() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (link, _daemon) = start_caught_up_link().await?;
    link.primary.put(&link.keys.role, "primary").await?;
    link.primary.put(RECLAIM, Reclaim::new("earlier", "ada", UnixMs(1)).encode()).await?;
    let stopped = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=false"]).await?;
    ensure!(role(&link.primary, &link).await?.starts_with("demoted:"), "{stopped:?}");
    let output = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(output.code == Some(0) && role(&link.primary, &link).await? == "primary", "{output:?}");
    Ok(())
}
