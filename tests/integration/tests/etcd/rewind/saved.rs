//! Lost writes, the target of a restore, and the values that a rewind saves.

use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::link::saved::{Origin, Reason};
use etcd_sync_harness::docs::{arguments, commands, page};
use etcd_sync_harness::load::load;

use super::*;
use crate::waiting::{claim, volume};

/// Loses a new key and an edit in a failover, and restores them. The rejoin saves them in `file`, or else in etcd.
async fn recover_lost_writes(file: Option<&str>) -> Result<()> {
    let keys = config_maps("shop", 30);
    let [created, edited, revoked, superseded, ..] = &keys[..] else { unreachable!() };
    let (link, daemon) = start_link(&keys[1..], &[]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    for key in [created, edited, revoked] {
        link.primary.put(key, object(key, "lost")).await?;
    }
    fail_over(&link, None).await?;
    link.standby.delete(revoked).await?;
    link.standby.put(superseded, object(superseded, "newer")).await?;
    link.primary.restart_all().await?;
    let backup = Vec::from_iter(file.into_iter().flat_map(|file| ["--backup", file]));
    let rejoined = run_in_pod(&link, &[&["rejoin"], &backup[..]].concat()).await?;
    ensure!(rejoined.is_complete() && rejoined.contains_text("`etcd-sync restore` brings"), "{rejoined:?}");

    let [from_file, from_etcd] = commands(&page("rewind.md"), "restore-lost-writes")?;
    let documented = file.map_or(from_etcd, |file| from_file.replace("saved.jsonl", file));
    let command = ["rewind", "restore", "--from", file.unwrap_or("saved"), "--revert-edits"];
    for command in [&arguments(&documented, "etcd-sync")?[..], &command] {
        let output = run_in_pod(&link, command).await?;
        ensure!(output.code == Some(0) && output.contains_text("not known to be lost writes"), "{output:?}");
        for (key, data) in [(created, "lost"), (edited, "lost"), (superseded, "newer")] {
            ensure!(link.standby.get(key).await?.is_some_and(|kv| kv.value == object(key, data)), "{key}: {output:?}");
        }
    }
    let selected = [&command[..], &["--name=002"]].concat();
    let refused = run_in_pod(&link, &selected).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("--other-values=restore"), "{refused:?}");
    ensure!(link.standby.get(revoked).await?.is_none());
    let output = run_in_pod(&link, &[&selected[..], &["--other-values=restore"]].concat()).await?;
    ensure!(output.code == Some(0) && link.standby.get(revoked).await?.is_some(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn only_lost_writes_return_by_default_from_a_file() -> Result<()> {
    let folder = tempfile::tempdir()?;
    recover_lost_writes(Some(&folder.path().join("saved.jsonl").to_string_lossy())).await
}

#[tokio::test]
async fn only_lost_writes_return_by_default_from_etcd() -> Result<()> {
    recover_lost_writes(None).await
}

#[tokio::test]
async fn both_commands_choose_the_same_saved_value() -> Result<()> {
    let keys = config_maps("shop", 3);
    let key = &keys[0];
    let (link, daemon) = start_link(&keys[1..], &[]).await?;
    fail_over(&link, Some(daemon)).await?;
    link.primary.restart_all().await?;
    for command in [&["restore", "--saved"][..], &["rewind", "restore", "--from=saved"]] {
        for (run, reason) in [("rejoin-default-2026", Reason::NotReplicated), ("prune-default-2027", Reason::Pruned)] {
            let entry = link.keys.saved_run_entry(&Origin { run: run.to_owned(), reason }, key.as_bytes());
            link.standby.put(&entry, object(key, reason.name())).await?;
        }
        let output = run_in_pod(&link, command).await?;
        let restored = link.standby.get(key).await?;
        ensure!(restored.is_some_and(|kv| kv.value == object(key, "not-replicated")), "{output:?}");
        link.standby.delete(key).await?;
    }
    Ok(())
}

#[tokio::test]
async fn lost_volume_is_not_restored_without_its_claim() -> Result<()> {
    let (link, daemon) = start_link(&config_maps("shop", 30), &[]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let (claim_key, lost_claim) = claim("data", Some("disk"));
    let (volume_key, lost_volume) = volume("disk", "handle", Some(("apps", "data", "uid-data")));
    link.primary.put(&claim_key, lost_claim).await?;
    link.primary.put(&volume_key, lost_volume).await?;
    fail_over(&link, None).await?;
    link.standby.put(&claim_key, claim("created-again", None).1).await?;
    link.primary.restart_all().await?;
    ensure!(run_in_pod(&link, &["rejoin"]).await?.is_complete());

    for command in [&["restore", "--saved"][..], &["rewind", "restore", "--from=saved", "--revert-edits"]] {
        let output = run_in_pod(&link, command).await?;
        ensure!(output.code == Some(1) && output.contains_text("without its claim"), "{output:?}");
        ensure!(link.standby.get(&volume_key).await?.is_none(), "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn restore_never_writes_to_a_standby_or_a_former_primary() -> Result<()> {
    let keys = config_maps("shop", 3);
    let (link, daemon) = start_link(&keys, &[]).await?;
    let to = to_now(&link).await?;
    link.primary.delete(&keys[0]).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    for (primary, standby, text) in
        [("standby", "", "is a standby"), ("demoted:run", "standby", "was demoted"), ("", "primary", "has taken over")]
    {
        for (cluster, role) in [(&link.primary, primary), (&link.standby, standby)] {
            match role {
                "" => cluster.delete(&link.keys.role).await?,
                role => cluster.put(&link.keys.role, role).await?,
            };
        }
        let refused = rewind(&link, "restore", &[&to, "--yes", "--accept-unchecked"]).await?;
        ensure!(refused.code == Some(1) && refused.contains_text(text), "{refused:?}");
    }
    link.standby.put(&link.keys.role, "standby").await?;
    fail_over(&link, None).await?;
    link.primary.restart_all().await?;
    let output = rewind(&link, "restore", &[&to, "--yes"]).await?;
    ensure!(link.standby.get(&keys[0]).await?.is_some() && link.primary.get(&keys[0]).await?.is_none(), "{output:?}");
    Ok(())
}

/// Starts a link, and creates 1,200 keys of this size by mistake. Returns the flag for the moment before.
async fn flood(value_bytes: usize) -> Result<(Link, Daemon, String)> {
    flood_with_reserve(value_bytes, 50).await
}

async fn flood_with_reserve(value_bytes: usize, percent: u8) -> Result<(Link, Daemon, String)> {
    let standby = ClusterOptions { quota_bytes: Some(32 << 20), ..ClusterOptions::default() };
    let link = Link::start(ClusterOptions::default(), standby).await?;
    link.primary.put(&config_maps("other", 1)[0], "first").await?;
    let daemon = link.daemon(&[&format!("--standby-quota-reserve={percent}")])?;
    await_recording(&link).await?;
    let to = to_now(&link).await?;
    let values = config_maps("shop", 1_200).into_iter().map(|key| (key.into_bytes(), vec![b'x'; value_bytes]));
    load(&link.primary.client(), values.collect(), 1).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    Ok((link, daemon, to))
}

async fn ensure_flood_returns(link: &Link, from: &str) -> Result<()> {
    let range = KeyRange::prefix(b"/registry/configmaps/shop/");
    ensure!(link.standby.client().count(&range).await? == 0);
    let output = run_in_pod(link, &["rewind", "restore", "--from", from]).await?;
    ensure!(output.code == Some(0) && link.standby.client().count(&range).await? == 1_200, "{output:?}");
    Ok(())
}

#[tokio::test]
async fn rewind_in_a_pod_saves_more_than_a_thousand_values_in_etcd() -> Result<()> {
    let (link, _daemon, to) = flood(10).await?;
    let output = run_in_pod(&link, &["failover", &to, "--accept-unchecked", "--stop-writers-command=true"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure_flood_returns(&link, "saved").await
}

#[tokio::test]
async fn rewind_in_a_pod_offers_stdout_before_it_would_use_the_quota_reserve() -> Result<()> {
    let (link, _daemon, to) = flood(5_000).await?;
    let command = ["failover", &to, "--accept-unchecked", "--stop-writers-command=true", "--accept=quota"];
    let refused = run_in_pod(&link, &command).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("--backup -"), "{refused:?}");
    ensure!(
        link.primary.get(&link.keys.role).await?.is_none() && link.standby.get(&link.keys.open_run).await?.is_none()
    );

    let output = run_in_pod(&link, &[&command[..], &["--backup", "-"]].concat()).await?;
    ensure!(output.is_complete(), "{}", output.stderr);
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, output.stdout)?;
    ensure_flood_returns(&link, &file.path().to_string_lossy()).await
}

#[tokio::test]
async fn rewind_that_would_fill_the_standby_is_refused_before_it_begins() -> Result<()> {
    let (link, _daemon, _) = flood_with_reserve(10_000, 0).await?;
    let to = to_now(&link).await?;
    let values = config_maps("shop", 1_200).into_iter().map(|key| (key.into_bytes(), b"emptied".to_vec()));
    load(&link.primary.client(), values.collect(), 1).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;

    let output = run_in_pod(&link, &["failover", &to, "--accept-unchecked", "--backup", "-"]).await?;
    ensure!(output.code == Some(1) && output.contains_text("etcdctl defrag"), "{output:?}");
    ensure!(link.standby.get(&link.keys.open_run).await?.is_none(), "{output:?}");
    Ok(())
}
