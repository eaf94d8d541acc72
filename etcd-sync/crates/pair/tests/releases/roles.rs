//! The migration from a role for each link to a role for each cluster.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::migrate::roles::MARKER;
use etcd_sync_harness::compare::dump;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::await_ready;

use crate::FIRST;
use crate::build::{Build, json};
use crate::recording::{replay, text};
use crate::scenario::{SYNCHRONIZED, UNREPLICATED, object};

const ROLE: &str = "/etcd-sync/role";
const LINK_ROLE: &str = "/etcd-sync/default/role";
const OTHER_LINK_ROLE: &str = "/etcd-sync/other/role";

async fn ensure_value(cluster: &Cluster, key: &str, value: &str) -> Result<()> {
    let found = text(cluster, key).await?;
    ensure!(found.as_deref() == Some(value), "{key} is {found:?}, not {value}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn per_link_roles_migrate_atomically_to_one_cluster_role_by_precedence() -> Result<()> {
    for (others, expected) in [
        (["standby", "standby"], "standby"),
        (["primary", "standby"], "primary"),
        (["fenced:run-1", "primary"], "demoted:run-1"),
    ] {
        let link = replay(FIRST, "streaming").await?;
        let roles = [OTHER_LINK_ROLE, "/etcd-sync/third/role", LINK_ROLE];
        for (key, role) in roles.into_iter().zip(others) {
            link.standby.put(key, role).await?;
        }
        link.primary.put(UNREPLICATED, "new").await?;
        let is_standby = expected == "standby";
        let daemon = link.daemon(&[])?;
        daemon.wait_line(if is_standby { "Start Sync update" } else { "paused:" }, WAIT_TIMEOUT).await?;
        ensure_value(&link.standby, ROLE, expected).await?;
        let migrated_at = link.standby.get(ROLE).await?.context("a role")?.mod_revision;
        for key in roles {
            let marker = link.standby.get(key).await?.context("a marker")?;
            ensure!(marker.value == MARKER && marker.mod_revision == migrated_at, "{key}");
        }
        ensure!(link.standby.get(UNREPLICATED).await?.is_some() == is_standby, "{expected}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_that_only_read_do_not_migrate() -> Result<()> {
    let (build, link) = (Build::current()?, replay(FIRST, "streaming").await?);
    let before = link.standby.revision().await?;
    let status = json(&build.run(&link, "status", &["--output=json"]).await?)?;
    ensure!(status["role"] == "standby" && status["phase"] == "streaming", "{status}");
    let check = json(&build.run(&link, "check", &["--output=json"]).await?)?;
    ensure!(check["surplus"] == 2, "{check}");
    let plan = build.json(&link, "plan", &[]).await?;
    ensure!(plan["paused"].is_null(), "{plan}");
    for (command, flags) in [("preflight", &[][..]), ("prune", &["--dry-run"]), ("unlink", &["default", "--dry-run"])] {
        build.run(&link, command, flags).await?;
    }
    ensure!(link.standby.revision().await? == before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn roles_that_disagree_pause_the_link_until_the_operator_chooses() -> Result<()> {
    let link = replay(FIRST, "streaming").await?;
    link.standby.put(ROLE, "standby").await?;
    link.standby.put(LINK_ROLE, "primary").await?;
    link.primary.put(UNREPLICATED, "new").await?;
    let remedy = format!("etcdctl put {LINK_ROLE} {MARKER}");
    for command in ["status", "prune"] {
        let output = link.run(command, &[]).await?;
        let words: Vec<&str> = output.stdout.split_whitespace().chain(output.stderr.split_whitespace()).collect();
        ensure!(output.code != Some(0) && words.join(" ").contains(&remedy), "{output:?}");
    }
    let daemon = link.daemon(&[])?;
    daemon.wait_line("two roles", WAIT_TIMEOUT).await?;
    await_ready(&daemon, 503, &remedy, WAIT_TIMEOUT).await?;
    ensure_value(&link.standby, LINK_ROLE, "primary").await?;
    ensure!(link.standby.get(UNREPLICATED).await?.is_none());
    link.standby.put(LINK_ROLE, MARKER).await?;
    link.await_caught_up(WAIT_TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn unlink_keeps_the_migration_marker_in_the_legacy_role_key() -> Result<()> {
    let (build, link) = (Build::current()?, replay(FIRST, "streaming").await?);
    build.json(&link, "unlink", &["default", "--yes"]).await?;
    ensure_value(&link.standby, LINK_ROLE, MARKER).await?;
    ensure!(link.checkpoint().await?.is_none() && link.standby.get(ROLE).await?.is_none());
    let again = build.run(&link, "unlink", &["default", "--yes"]).await?;
    ensure!(again.code == Some(1) && again.stderr.contains("no record"), "{again:?}");
    build.start_caught_up_daemon(&link, &[]).await?;
    ensure_value(&link.standby, LINK_ROLE, MARKER).await
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_saves_what_was_written_between_the_promotion_and_the_migration() -> Result<()> {
    let (build, link) = (Build::current()?, replay(FIRST, "failed-over").await?);
    let edited = object("ConfigMap", SYNCHRONIZED[0], "written after the promotion");
    link.standby.put(SYNCHRONIZED[0], &edited).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("paused:", WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    ensure_value(&link.standby, ROLE, "primary").await?;
    build.json(&link, "undo", &["--yes"]).await?;
    ensure_value(&link.standby, ROLE, "standby").await?;
    let saved = dump(&link.standby.client(), &KeyRange::prefix(&link.keys.saved_runs_prefix()), 0).await?;
    ensure!(saved.values().any(|kv| kv.key.ends_with(SYNCHRONIZED[0].as_bytes()) && kv.value == edited));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_clears_a_per_link_demotion_mark() -> Result<()> {
    let (build, link) = (Build::current()?, replay(FIRST, "switched-over").await?);
    build.json(&link, "undo", &["--yes"]).await?;
    ensure!(link.primary.get(ROLE).await?.is_none());
    ensure_value(&link.primary, LINK_ROLE, MARKER).await?;
    ensure_value(&link.standby, ROLE, "standby").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_of_the_first_release_is_refused_as_a_primary() -> Result<()> {
    let link = crate::build::reversed(replay(FIRST, "streaming").await?);
    let before = link.primary.revision().await?;
    let plan = json(&link.run("plan", &["--output=json"]).await?)?;
    ensure!(plan["paused"].as_str().is_some_and(|why| why.contains("standby")), "{plan}");
    ensure!(link.primary.revision().await? == before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_stops_remaining_links_after_older_release_promoted_only_one() -> Result<()> {
    let link = replay(FIRST, "streaming").await?;
    link.standby.put(OTHER_LINK_ROLE, "primary").await?;
    link.run("failover", &["--dry-run"]).await?;
    ensure_value(&link.standby, LINK_ROLE, "standby").await?;
    Build::current()?.run(&link, "failover", &["--yes"]).await?;
    ensure_value(&link.standby, LINK_ROLE, MARKER).await?;
    ensure_value(&link.standby, ROLE, "primary").await
}

#[tokio::test(flavor = "multi_thread")]
async fn saved_values_are_restored_to_a_cluster_that_the_first_release_promoted() -> Result<()> {
    let link = replay(FIRST, "switched-over").await?;
    link.standby.put(link.keys.saved_entry(UNREPLICATED.as_bytes()), "saved").await?;
    Build::current()?.json(&link, "restore", &["--saved", "--yes", "--other-values=restore"]).await?;
    ensure_value(&link.standby, UNREPLICATED, "saved").await
}
