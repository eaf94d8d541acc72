//! Commands that an operator tries at the wrong moment, or with the wrong input.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::saved::{Origin, Reason};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::config_text;

use super::{Sites, key};
use crate::rewind::await_stored;

#[tokio::test]
async fn pair_that_was_never_switched_has_nothing_to_rejoin() -> Result<()> {
    let sites = Sites::start(3).await?;
    let with_fixed_roles = sites.link.run("rejoin", &["--all-keys", "--yes"]).await?;
    for rejoin in [sites.run(&["rejoin", "--yes"]).await?, with_fixed_roles] {
        ensure!(rejoin.contains_text("nothing to rejoin, because site-b is the standby of site-a"), "{rejoin:?}");
        ensure!(rejoin.code == Some(0) && !rejoin.contains_text("reversed"), "{rejoin:?}");
    }
    let switched_back = sites.run(&["rejoin", "--yes", "--switched-back"]).await?;
    ensure!(switched_back.code != Some(0), "{switched_back:?}");
    ensure!(sites.run(&["status"]).await?.stdout.starts_with("STATE: replicating\n"));
    Ok(())
}

#[tokio::test]
async fn rejoin_with_the_endpoint_of_a_third_cluster_is_refused() -> Result<()> {
    let mut sites = Sites::start(3).await?;
    let primary = std::mem::replace(&mut sites.link.primary, Cluster::start(ClusterOptions::default()).await?);
    let rejoin = sites.run(&["rejoin", "--yes"]).await?;
    ensure!(rejoin.code != Some(0) && !rejoin.contains_text("nothing to rejoin"), "{rejoin:?}");
    let third = std::mem::replace(&mut sites.link.primary, primary);
    ensure!(third.revision().await? == 1, "the third cluster was changed: {rejoin:?}");
    ensure!(sites.run(&["status"]).await?.stdout.starts_with("STATE: replicating\n"));
    Ok(())
}

#[tokio::test]
async fn restore_puts_lost_writes_on_the_primary_and_pruned_keys_on_the_standby() -> Result<()> {
    let sites = Sites::start(3).await?;
    sites.fail_over(2).await?;
    let (old, new) = (&sites.link.primary, &sites.link.standby);
    old.restart_all().await?;
    let file = sites.folder.path().join("lost writes.jsonl").display().to_string();
    let rejoin = sites.run(&["rejoin", "--yes", &format!("--backup={file}")]).await?;
    ensure!(rejoin.is_complete() && rejoin.contains_text("Next: Start site-a's API servers"), "{rejoin:?}");

    ensure!(rejoin.contains_text("`etcd-sync restore` brings the lost writes"), "{rejoin:?}");
    let restored = sites.run(&["restore", &file, "--yes"]).await?;
    ensure!(restored.code == Some(0) && restored.contains_text("RESTORE on the primary site-b"), "{restored:?}");
    ensure!(new.get("/app/lost/1").await?.is_some() && old.get("/app/lost/1").await?.is_none(), "{restored:?}");

    // The standby's etcd has values for both clusters. The newest go first, whatever the primary has saved.
    let keys = &sites.link.keys;
    new.put(keys.saved_entry(b"/app/installed"), "outdated").await?;
    for (key, reason) in [("/app/late", Reason::NotReplicated), ("/app/surplus", Reason::Pruned)] {
        old.put(keys.saved_run_entry(&Origin { run: "run".into(), reason }, key.as_bytes()), "saved").await?;
    }
    for (key, gets, lacks, text) in
        [("/app/surplus", old, new, "omits writes that users lost"), ("/app/late", new, old, "on the primary site-b")]
    {
        let output = sites.run(&["restore", "--saved", "--yes"]).await?;
        ensure!(output.code == Some(0) && output.contains_text(text), "{output:?}");
        ensure!(gets.get(key).await?.is_some() && lacks.get(key).await?.is_none(), "{output:?}");
    }
    ensure!(new.get("/app/installed").await?.is_none(), "a value that nobody lost was restored");
    Ok(())
}

#[tokio::test]
async fn keys_with_a_lease_are_not_listed_as_deletions() -> Result<()> {
    let sites = Sites::start(3).await?;
    let primary = &sites.link.primary;
    let granted = primary.etcdctl(&["lease", "grant", "600"]).await?;
    let lease = granted.split_whitespace().nth(1).context("no lease")?;
    for key in ["/app/lock", "/app/lock", &key(0)] {
        primary.etcdctl(&["put", key, "owner", "--lease", lease]).await?;
    }
    primary.etcdctl(&["lease", "revoke", lease]).await?;
    primary.delete(key(1)).await?;
    sites.link.await_caught_up(WAIT_TIMEOUT).await?;
    await_stored(&sites.link).await?;
    let list = sites.run(&["rewind", "list", "-o", "json"]).await?;
    let changes = &serde_json::from_str::<serde_json::Value>(&list.stdout)?["changes"];
    let row = &changes[0];
    ensure!(row["firstKey"] == key(1) && row["count"] == 1 && changes[1].is_null(), "{changes:#}");
    Ok(())
}

#[tokio::test]
async fn drill_of_a_healthy_plain_pair_counts_only_the_parts_that_apply() -> Result<()> {
    let sites = Sites::start(3).await?;
    let file = sites.folder.path().join("config.yaml");
    std::fs::write(&file, config_text(&sites.link.flags(&super::SETTINGS)))?;
    let drill = sites.run(&["drill", &format!("--config={}", file.display())]).await?;
    ensure!(drill.stdout.contains("\nREADY.\n") && drill.contains_text("does not apply"), "{drill:?}");
    Ok(())
}
