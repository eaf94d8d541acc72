//! `failover --to` promotes the standby as it was at an earlier revision of the primary.

mod afterwards;
mod interrupted;

use anyhow::{Result, ensure};
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_harness::compare::{Difference, await_true, dump, dump_standby};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::exact::{Keys, put_all};
use etcd_sync_harness::link::{await_ready, registry};
use etcd_sync_harness::load::{Writer, WriterOptions};
use etcd_sync_harness::saved_keys::read_saved_entries;
use etcd_sync_harness::soak;
use serde_json::json;

use super::*;
use crate::rewind::{await_recording, await_stored, head};

/// Fails unless the standby's live and waiting values are those of the snapshot, plus `local`.
async fn ensure_standby_equals(link: &Link, snapshot: &Keys, local: &Keys) -> Result<()> {
    let expected = snapshot.clone().into_iter().chain(local.clone()).collect();
    let difference = Difference::between(&expected, &dump_standby(&link.standby.client(), &link.keys, 0).await?);
    ensure!(difference.is_empty(), "{difference}");
    Ok(())
}

async fn snapshot(link: &Link, revision: Revision) -> Result<Keys> {
    dump(&link.primary.client(), &registry(), revision).await
}

/// Deletes, edits and creates keys. Returns the flag for the revision before, and the primary's keys at it.
async fn make_mistake(link: &Link) -> Result<(String, Keys)> {
    await_recording(link).await?;
    let (revision, keys) = (link.primary.revision().await?, config_keys(45));
    for key in &keys[..10] {
        link.primary.delete(key).await?;
    }
    for key in &keys[35..] {
        link.primary.put(key, "newer").await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    Ok((format!("--to=revision:{revision}"), snapshot(link, revision).await?))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rewind_to_a_random_revision_equals_the_primary_after_kills_and_compactions() -> Result<()> {
    let (link, mut daemon) = start_caught_up_link().await?;
    await_recording(&link).await?;
    let local = put_all(&link.standby, &["/registry/configmaps/team-a/local"]).await?;
    let first = link.primary.revision().await?;
    let options = WriterOptions { seed: soak::seed()?, changes_per_txn: 4, ..WriterOptions::new(config_keys(60)) };
    let writer = Writer::start(link.primary.client(), options);
    for _ in 0..2 {
        await_stored(&link).await?;
        let mark = writer.transactions();
        kill_leader(&link, &daemon).await?;
        let cursor = head(&link).await?["span"]["cursor"].as_i64().context("the log has no span")?;
        // A later compaction would be a gap in the log, or make the next leader resync.
        let seen = link.checkpoint().await?.context("there is no checkpoint")?.seen;
        link.standby.compact(cursor.min(seen.get())).await?;
        // The next leader merges this backlog into few commits.
        await_true("a backlog has built up", WAIT_TIMEOUT, || async { Ok(writer.transactions() > mark + 50) }).await?;
        daemon = link.daemon(&[])?;
    }
    writer.stop().await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let last = link.primary.revision().await?;
    let target = first + Random::new(soak::seed()?).range(0..(last - first) as usize) as i64;
    let (expected, newest) = (snapshot(&link, target).await?, snapshot(&link, last).await?);

    let folder = tempfile::tempdir()?;
    let file = folder.path().join("newer.jsonl");
    let (to, backup) = (format!("--to=revision:{target}"), format!("--backup={}", file.display()));
    let flags = [&to, &backup, "--yes", "--accept-unchecked", "--stop-writers-command=true"];
    let output = run(&link, "failover", folder.path(), &flags).await?;
    ensure!(output.is_complete() && output.contains_text(&format!("revision {target}")), "{output:?}");
    ensure!(output.contains_text(&format!("The rewind drops the writes after revision {target}.")), "{output:?}");
    assert_fits(&output.stdout)?;
    ensure_standby_equals(&link, &expected, &local).await?;
    ensure!(role(&link.standby, &link).await? == "primary" && role(&link.primary, &link).await?.starts_with("demoted"));
    ensure!(link.checkpoint().await?.is_some_and(|checkpoint| checkpoint.revision == PrimaryRevision(target)));

    let newer = newest.into_iter().filter(|(key, kv)| expected.get(key) != Some(kv));
    let newer: Vec<_> = newer.map(|(key, kv)| (key, kv.value)).collect();
    ensure!(read_saved_entries(&file) == newer, "the file does not have exactly the removed values");
    Ok(())
}

#[tokio::test]
async fn rewind_does_not_drain_past_the_brake() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let (to, expected) = make_mistake(&link).await?;
    let from = link.standby.revision().await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/"]).await?;
    await_ready(&daemon, 503, "the brake is on", WAIT_TIMEOUT).await?;

    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}/newer.jsonl", folder.path().display());
    let flags = [&to, &backup, "--yes", "--accept-unchecked", "--stop-writers-command=true"];
    let output = run(&link, "failover", folder.path(), &flags).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure_standby_equals(&link, &expected, &Keys::new()).await?;
    let untouched = &config_keys(21)[20];
    ensure!(!link.standby_history(from + 1).await?.iter().any(|event| event.key() == untouched));
    Ok(())
}

#[tokio::test]
async fn newer_claim_stays_with_its_namespace_unless_its_deletion_is_approved() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let (to, _) = make_mistake(&link).await?;
    let (namespace, claim) = ("/registry/namespaces/new", "/registry/persistentvolumeclaims/new/data");
    for (key, kind) in [(namespace, "Namespace"), (claim, "PersistentVolumeClaim")] {
        let metadata = json!({"name": key.rsplit('/').next(), "uid": key});
        link.primary.put(key, json!({"apiVersion": "v1", "kind": kind, "metadata": metadata}).to_string()).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}/newer.jsonl", folder.path().display());
    let flags = [&to, &backup, "--accept-unchecked", "--stop-writers-command=true"];
    let failover = async |more: &[&str]| run(&link, "failover", folder.path(), &[&flags[..], more].concat()).await;

    let approved = failover(&["--dry-run", "--accept-destroyed=1"]).await?;
    ensure!(
        approved.contains_text(&format!("DESTROYED: these objects stand for real resources {claim}")),
        "{approved:?}"
    );
    let wrong = failover(&["--yes", "--accept-destroyed=2"]).await?;
    ensure!(wrong.code == Some(1) && role(&link.primary, &link).await?.is_empty(), "{wrong:?}");

    let output = failover(&["--yes"]).await?;
    ensure!(output.is_complete() && output.contains_text("--accept-destroyed 1"), "{output:?}");
    let standby = dump_standby(&link.standby.client(), &link.keys, 0).await?;
    ensure!([namespace, claim].iter().all(|key| standby.contains_key(key.as_bytes())), "{output:?}");
    ensure!(link.standby.client().count(&KeyRange::prefix(b"/registry/configmaps/")).await? == 40);
    Ok(())
}
