//! Each command that hides or deletes an owner names and saves the dependents that have no copy. `kubernetes::platform`
//! adds a real garbage collector.

use std::path::Path;

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Output;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

use crate::passive::stream;
use crate::passive::switches::{FORCED, run};

/// A CronJob, which waits on a standby.
const WAITING: &str = "/registry/cronjobs/shop/report";
/// An object that is live on both clusters.
const LIVE: &str = "/registry/configmaps/shop/settings";
const DEPENDENTS: [&str; 2] = ["/registry/configmaps/shop/local-child", "/registry/secrets/shop/local-grandchild"];
const RULE: &str = "--rule=exclude * namespace=shop name=local-*";

/// Stores an object whose UID is its key.
async fn put(cluster: &Cluster, key: &str, owners: &[&str]) -> Result<()> {
    let reference =
        |uid: &&str| json!({"apiVersion": "v1", "kind": "Owner", "name": uid.rsplit('/').next(), "uid": uid});
    let metadata = json!({"name": key.rsplit('/').next(), "uid": key, "ownerReferences": Value::from_iter(owners.iter().map(reference))});
    cluster.put(key, json!({"apiVersion": "v1", "kind": "Object", "metadata": metadata}).to_string()).await.map(drop)
}

/// Creates [`DEPENDENTS`], and two objects that need no saving: one has another owner, and one is a pod.
async fn add_dependents(cluster: &Cluster, owner: &str) -> Result<()> {
    put(cluster, DEPENDENTS[0], &[owner]).await?;
    put(cluster, DEPENDENTS[1], &[DEPENDENTS[0]]).await?;
    put(cluster, "/registry/configmaps/shop/local-shared", &[owner, LIVE]).await?;
    put(cluster, "/registry/pods/shop/worker", &[owner]).await
}

async fn start_pair() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in ["/registry/namespaces/shop", WAITING, LIVE] {
        put(&link.primary, key, &[]).await?;
    }
    Ok(link)
}

async fn start_promoted_pair() -> Result<Link> {
    let link = start_pair().await?;
    stream(&link, &[RULE]).await?.terminate(WAIT_TIMEOUT).await?;
    let failover = run(&link, "failover", None, &[&FORCED[..], &[RULE]].concat()).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    Ok(link)
}

fn verify_named(output: &Output) -> Result<()> {
    let expected = format!("They are saved first: 2 {} {}", DEPENDENTS[0], DEPENDENTS[1]);
    ensure!(output.contains_text(&expected), "{output:?}");
    Ok(())
}

/// Runs a command that saves values in a file, and checks its plan and that file.
async fn verify_command(link: &Link, command: &str, flags: &[&str]) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved");
    let flag = if command == "discard" { "--save-to" } else { "--backup" };
    let backup = format!("{flag}={}", file.display());
    let flags = [flags, &[RULE, &backup]].concat();
    let is_journaled = !matches!(command, "prune" | "accept");
    let output = if is_journaled { run(link, command, None, &flags).await? } else { link.run(command, &flags).await? };
    ensure!(output.is_complete(), "{output:?}");
    verify_named(&output)?;
    verify_saved(&file)
}

fn verify_saved(file: &Path) -> Result<()> {
    let text = std::fs::read_to_string(file)?;
    let lines: Vec<Value> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let saved = Vec::from_iter(lines.iter().filter(|line| line["reason"] == "dependent").map(|line| &line["key"]));
    ensure!(saved == DEPENDENTS, "{text}");
    Ok(())
}

#[tokio::test]
async fn rejoin_saves_the_dependents_of_an_owner_that_begins_to_wait() -> Result<()> {
    let link = start_promoted_pair().await?;
    add_dependents(&link.primary, WAITING).await?;
    verify_command(&link, "rejoin", &["--yes"]).await
}

#[tokio::test]
async fn discard_saves_the_dependents_of_an_owner_that_it_deletes() -> Result<()> {
    let link = start_promoted_pair().await?;
    put(&link.standby, "/registry/configmaps/shop/new", &[]).await?;
    add_dependents(&link.standby, "/registry/configmaps/shop/new").await?;
    let cluster = format!("--cluster={}", link.standby.endpoint(0));
    verify_command(&link, "discard", &[&cluster, "--yes", "--stop-discarded-command=true"]).await
}

#[tokio::test]
async fn undo_saves_the_dependents_of_an_owner_that_waits_again() -> Result<()> {
    let link = start_promoted_pair().await?;
    add_dependents(&link.standby, WAITING).await?;
    verify_named(&link.run("undo", &[RULE, "--yes"]).await?)?;
    let _daemon = stream(&link, &[RULE]).await?;
    let saved = link.run("restore", &[RULE, "--saved", "--dry-run"]).await?;
    ensure!(DEPENDENTS.iter().all(|key| saved.contains_text(key)), "{saved:?}");
    Ok(())
}

#[tokio::test]
async fn prune_and_a_rewind_save_the_dependents_of_the_owners_that_they_delete() -> Result<()> {
    let link = start_pair().await?;
    let _daemon = stream(&link, &[RULE]).await?;
    put(&link.standby, "/registry/configmaps/shop/surplus", &[]).await?;
    add_dependents(&link.standby, "/registry/configmaps/shop/surplus").await?;
    verify_command(&link, "prune", &["--yes"]).await?;

    let to = format!("--to=revision:{}", link.primary.revision().await?);
    put(&link.primary, "/registry/configmaps/shop/new", &[]).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    add_dependents(&link.standby, "/registry/configmaps/shop/new").await?;
    verify_command(&link, "failover", &[&FORCED[..], &[&to]].concat()).await
}

#[tokio::test]
async fn accept_saves_the_dependents_of_the_approved_deletions() -> Result<()> {
    let link = start_pair().await?;
    let owners = Vec::from_iter((0..5).map(|number| format!("/registry/configmaps/shop/old-{number}")));
    for owner in &owners {
        put(&link.primary, owner, &[]).await?;
    }
    let _daemon = stream(&link, &[RULE, "--brake-keys=2", "--brake-percent=0"]).await?;
    add_dependents(&link.standby, &owners[4]).await?;
    for owner in &owners {
        link.primary.delete(owner).await?;
    }
    let is_requested = || async { Ok(link.standby.get(link.keys.approval_request.clone()).await?.is_some()) };
    await_true("an approval is requested", WAIT_TIMEOUT, is_requested).await?;
    verify_command(&link, "accept", &["--yes"]).await
}
