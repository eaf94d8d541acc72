//! Deletions during the daemon's downtime arrive later, even after a compaction. Local keys survive.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::scope::{Scope, ScopeConfig};
use etcd_sync_harness::compare::{await_true, dump};
use etcd_sync_harness::data;
use etcd_sync_harness::exact::{Keys, WAIT_TIMEOUT, delete_all, put_all, single};
use etcd_sync_harness::link::{Link, await_ready, registry};
use etcd_sync_harness::load::load;
use etcd_sync_harness::tools::EtcdVersion;
use etcd_sync_session::SAVED_KEYS_MAX;

const SYNCED: &str = "Start Sync update";
const RESYNC: &str = "resync by difference begins";

/// The clusters that compact while the daemon is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Compacted {
    Neither,
    Primary,
    Both,
}

#[tokio::test]
async fn deletions_during_downtime_arrive_after_restart() -> Result<()> {
    deletions_arrive(Compacted::Neither).await
}

#[tokio::test]
async fn deletions_during_downtime_replicate_despite_compaction() -> Result<()> {
    deletions_arrive(Compacted::Primary).await
}

#[tokio::test]
async fn deletions_replicate_after_both_clusters_are_compacted() -> Result<()> {
    deletions_arrive(Compacted::Both).await
}

async fn deletions_arrive(compacted: Compacted) -> Result<()> {
    let link = Link::start(single(EtcdVersion::V3_6), single(EtcdVersion::V3_6)).await?;
    let client = link.primary.client();
    let keys = load_keys(&link, 600).await?;
    let mut local = put_all(&link.standby, &local_key_names("before", 20)).await?;
    let mut daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;

    // The second round must not misclassify keys whose origin was unknown in the first.
    for (round, to_delete) in keys.chunks(50).take(2).enumerate() {
        local.extend(put_all(&link.standby, &local_key_names(&format!("running-{round}"), 20)).await?);
        // Write to the primary too, so that copied and local keys interleave in the standby's history.
        put_all(&link.primary, &[format!("/registry/configmaps/apps/more-{round}")]).await?;
        local.extend(put_all(&link.standby, &local_key_names(&format!("last-{round}"), 5)).await?);
        link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
        daemon.kill()?;

        delete_all(&client, to_delete).await?;
        // Also delete the key of the daemon's last transaction. The daemon had not yet seen that transaction in the
        // standby's history when it wrote the checkpoint.
        delete_all(&client, &[format!("/registry/configmaps/apps/more-{round}").into()]).await?;
        put_all(
            &link.primary,
            &[&format!("/registry/configmaps/apps/new-{round}")[..], "/registry/configmaps/apps/c-0500"],
        )
        .await?;
        local.extend(put_all(&link.standby, &local_key_names(&format!("down-{round}"), 20)).await?);
        if compacted != Compacted::Neither {
            link.primary.compact(link.primary.revision().await?).await?;
        }
        if compacted == Compacted::Both {
            link.standby.compact(link.standby.revision().await?).await?;
        }
        let before = link.checkpoint().await?.map_or(0, |checkpoint| checkpoint.revision.get());
        ensure!(before < link.primary.revision().await?, "the record is ahead: nothing was compacted away");

        link.expire_leader().await?;
        daemon = link.daemon(&[])?;
        link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
        let standby = link.verify(&local).await?;
        ensure!(to_delete.iter().all(|key| !standby.keys.contains_key(key)));
        let log = daemon.lines().join("\n");
        match compacted {
            Compacted::Neither => ensure!(!log.contains(RESYNC), "it need not have resynced:\n{log}"),
            _ => {
                ensure!(log.contains(RESYNC), "{log}");
                ensure!(log.contains("counted what the resync would delete or overwrite"), "{log}");
            }
        }
        ensure!(!log.contains("ERROR"), "{log}");
    }
    Ok(())
}

/// A local key created during a copy has an unknown origin after a compaction. Every later resync keeps it.
#[tokio::test]
async fn resync_keeps_standby_key_not_known_to_come_from_primary() -> Result<()> {
    let link = Link::start(single(EtcdVersion::V3_6), single(EtcdVersion::V3_6)).await?;
    let client = link.primary.client();
    let keys = load_keys(&link, 20_000).await?;
    let daemon = link.daemon(&["--transactions-in-flight=1"])?;
    let copied = || async { anyhow::Ok(link.standby.get(&link.keys.copied).await?.map_or(0, |kv| kv.mod_revision)) };
    daemon.run_in_slices("the copy has begun", async || Ok(copied().await? > 0)).await?;
    let local = put_all(&link.standby, &local_key_names("in-between", 3)).await?;
    let newest = local.values().map(|kv| kv.mod_revision).max().unwrap_or(0);
    daemon.run_in_slices("the copy has gone on", async || Ok(copied().await? > newest)).await?;
    daemon.kill()?;
    let phase = link.checkpoint().await?.map(|checkpoint| checkpoint.phase.name());
    ensure!(phase == Some("first-sync"), "the first sync was over too soon for this test: {phase:?}");

    link.standby.compact(link.standby.revision().await?).await?;
    link.expire_leader().await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.verify(&local).await?;
    let report = link.run("check", &[]).await?.stdout;
    ensure!(report.matches("(copied earlier, or of unknown origin)").count() == local.len(), "{report}");
    daemon.kill()?;

    delete_all(&client, &keys[..10]).await?;
    put_all(&link.primary, &["/registry/configmaps/apps/more-1", "/registry/configmaps/apps/more-2"]).await?;
    link.primary.compact(link.primary.revision().await?).await?;
    link.expire_leader().await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line(RESYNC, WAIT_TIMEOUT).await?;
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    link.verify(&local).await?;
    Ok(())
}

/// A first sync is killed twice and a resync once. Each time, the primary deletes copied keys and both clusters compact.
#[tokio::test]
async fn keys_from_killed_copy_are_deleted_if_primary_deleted_them() -> Result<()> {
    let link = Link::start(single(EtcdVersion::V3_6), single(EtcdVersion::V3_6)).await?;
    load_keys(&link, 4_000).await?;
    let mut local = Keys::new();
    for round in 0..2 {
        local.extend(kill_copy(&link, &format!("first-{round}"), "first-sync").await?);
    }
    let finish = async |local: &Keys| {
        let daemon = link.daemon(&[])?;
        link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT)
            .await
            .with_context(|| daemon.tail())?;
        link.verify(local).await?;
        daemon.terminate(WAIT_TIMEOUT).await
    };
    finish(&local).await?;

    let more = (0..3_000).map(|i| (format!("/registry/configmaps/more/c-{i:04}").into_bytes(), b"value".to_vec()));
    load(&link.primary.client(), more.collect(), 4).await?;
    link.primary.compact(link.primary.revision().await?).await?;
    local.extend(kill_copy(&link, "resync", "resync").await?);
    finish(&local).await?;
    Ok(())
}

/// Kills a copy in `phase`, deletes 20 of its keys on the primary, and compacts both clusters. Returns the keys that
/// another client created on the standby between the copy's transactions.
async fn kill_copy(link: &Link, name: &str, phase: &str) -> Result<Keys> {
    let start_revision = link.standby.revision().await?;
    let daemon = link.daemon(&["--copy-writes-per-second=1000"])?;
    let copied = || async { anyhow::Ok(link.standby.get(&link.keys.copied).await?.map_or(0, |kv| kv.mod_revision)) };
    daemon.run_in_slices("the copy has begun", async || Ok(copied().await? > start_revision)).await?;
    let local = put_all(&link.standby, &local_key_names(name, 3)).await?;
    let newest = link.standby.revision().await?;
    daemon.run_in_slices("the copy has gone on", async || Ok(copied().await? > newest + 2)).await?;
    daemon.kill()?;
    link.expire_leader().await?;
    let found = link.checkpoint().await?.map(|checkpoint| checkpoint.phase.name());
    ensure!(found == Some(phase), "the copy ended too soon for this test: {found:?}");

    let mut copies: Vec<KeyValue> = dump(&link.standby.client(), &registry(), 0).await?.into_values().collect();
    copies.retain(|kv| kv.create_revision > start_revision && !local.contains_key(&kv.key));
    let to_delete: Vec<Bytes> = copies.iter().step_by(copies.len() / 20).take(20).map(|kv| kv.key.clone()).collect();
    delete_all(&link.primary.client(), &to_delete).await?;
    for cluster in [&link.primary, &link.standby] {
        cluster.compact(cluster.revision().await?).await?;
    }
    Ok(local)
}

#[tokio::test]
async fn mass_deletion_in_resync_needs_approval() -> Result<()> {
    let link = Link::start(single(EtcdVersion::V3_6), single(EtcdVersion::V3_6)).await?;
    let keys = load_keys(&link, 1000).await?;
    let local = put_all(&link.standby, &local_key_names("before", 10)).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    daemon.kill()?;
    delete_all(&link.primary.client(), &keys[..300]).await?;
    link.primary.compact(link.primary.revision().await?).await?;
    let client = link.standby.client();
    let before = dump(&client, &registry(), 0).await?;
    ensure!(before.len() == 1010);

    // A new leader must refuse too.
    for _ in 0..2 {
        link.expire_leader().await?;
        let daemon = link.daemon(&[])?;
        let line = daemon.wait_line("paused", WAIT_TIMEOUT).await?;
        ensure!(line.contains("would delete 300 keys and overwrite 0 with older data, out of 1000"), "{line}");
        ensure!(line.contains("run `etcd-sync accept`"), "{line}");
        await_ready(&daemon, 503, "would delete 300", WAIT_TIMEOUT).await?;
        ensure!(dump(&client, &registry(), 0).await? == before, "a paused resync changed the standby");
        let printed = link.standby.get(&link.keys.condition).await?.context("the pause is not recorded")?;
        // The daemon retries every five seconds, and writes nothing meanwhile.
        let log_mark = daemon.mark();
        daemon.wait_line_from(log_mark, "resync by difference begins", WAIT_TIMEOUT).await?;
        await_ready(&daemon, 503, "would delete 300", WAIT_TIMEOUT).await?;
        let again = link.standby.get(&link.keys.condition).await?.context("it is not paused any more")?;
        ensure!(again.mod_revision == printed.mod_revision, "the reason was taken back and given again");
        daemon.kill()?;
    }

    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}", folder.path().join("saved.jsonl").display());
    link.expire_leader().await?;
    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, "would delete 300", WAIT_TIMEOUT).await?;
    let output = link.run("accept", &[&backup, "--yes"]).await?;
    ensure!(output.code == Some(0) && output.stdout.contains("300 keys (deleted)"), "{output:?}");
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    let standby = link.verify(&local).await?;
    assert_eq!(standby.keys.len(), 710);
    await_ready(&daemon, 200, "", WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(&link.keys.condition).await?.is_none(), "it still reports a pause");
    Ok(())
}

/// No recorded key remains on the primary. Removed values are saved, or need approval if there are too many.
#[tokio::test]
async fn resync_backs_up_values_or_needs_approval_if_primary_history_is_unverifiable() -> Result<()> {
    tokio::try_join!(resync_with_unverified_history(300), resync_with_unverified_history(1_100)).map(drop)
}

async fn resync_with_unverified_history(count: usize) -> Result<()> {
    let link = Link::start(single(EtcdVersion::V3_6), single(EtcdVersion::V3_6)).await?;
    let keys = load_keys(&link, count).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let client = link.standby.client();
    let before = dump(&client, &registry(), 0).await?;
    delete_all(&link.primary.client(), &keys).await?;
    put_all(&link.primary, &["/registry/configmaps/apps/new"]).await?;
    link.primary.compact(link.primary.revision().await?).await?;

    let daemon = link.daemon(&["--deletion-limit-count=100000", "--deletion-limit-percent=100"])?;
    let needs_approval = count > SAVED_KEYS_MAX as usize;
    if needs_approval {
        await_ready(&daemon, 503, "its history cannot be verified", WAIT_TIMEOUT).await?;
        let now = dump(&client, &registry(), 0).await?;
        ensure!(before.iter().all(|(key, kv)| now.get(key) == Some(kv)), "something is gone:\n{}", daemon.tail());
        let folder = tempfile::tempdir()?;
        let backup = format!("--backup={}", folder.path().join("saved.jsonl").display());
        let output = link.run("accept", &[&backup, "--yes"]).await?;
        ensure!(output.code == Some(0) && output.stdout.contains("1100 keys (deleted)"), "{output:?}");
    }
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    link.verify(&Keys::new()).await?;
    let saved = dump(&client, &KeyRange::prefix(&link.keys.saved_prefix), 0).await?;
    let is_saved = |(key, kv): (&Bytes, &KeyValue)| {
        saved.get(&link.keys.saved_entry(key)).is_some_and(|saved| saved.value == kv.value)
    };
    ensure!(
        saved.len() == if needs_approval { 0 } else { count } && (needs_approval || before.iter().all(is_saved)),
        "{}",
        saved.len()
    );
    Ok(())
}

/// A scope change causes a resync, which must keep local keys.
#[tokio::test]
async fn widening_scope_copies_previously_filtered_keys() -> Result<()> {
    let link = Link::start(single(EtcdVersion::V3_6), single(EtcdVersion::V3_6)).await?;
    load_keys(&link, 200).await?;
    let theirs: Vec<String> = (0..30).map(|i| format!("/registry/configmaps/team-x/c-{i}")).collect();
    put_all(&link.primary, &theirs).await?;
    let mut local = put_all(&link.standby, &local_key_names("before", 5)).await?;
    // Local keys in the namespace that is filtered at first.
    local.extend(
        put_all(&link.standby, &["/registry/configmaps/team-x/own-0", "/registry/secrets/team-x/own-1"]).await?,
    );

    let narrow = ScopeConfig { excluded_namespaces: vec!["team-x".into()], ..Default::default() };
    let daemon = link.daemon(&["--exclude-namespace=team-x"])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    link.verify_in(&Scope::new(&narrow)?, &local).await?;
    local.extend(put_all(&link.standby, &["/registry/configmaps/team-x/own-2"]).await?);
    // Advance the checkpoint past the creation of that local key. Otherwise the test would prove nothing.
    put_all(&link.primary, &["/registry/configmaps/apps/more"]).await?;
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;

    let daemon = link.daemon(&[])?;
    daemon.wait_line(RESYNC, WAIT_TIMEOUT).await?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    let standby = link.verify_in(&Scope::new(&ScopeConfig::default())?, &local).await?;
    ensure!(theirs.iter().all(|key| standby.keys.contains_key(key.as_bytes())));
    Ok(())
}

/// Loads ConfigMaps into the primary; returns their keys.
async fn load_keys(link: &Link, count: usize) -> Result<Vec<Bytes>> {
    let mut random = data::Random::new(3);
    let items: Vec<data::Item> = (0..count)
        .map(|i| (format!("/registry/configmaps/apps/c-{i:04}").into_bytes(), random.text(300).into_bytes()))
        .collect();
    let keys = items.iter().map(|(key, _)| Bytes::copy_from_slice(key)).collect();
    load(&link.primary.client(), items, 4).await?;
    Ok(keys)
}

/// Names of keys in scope that only the standby has.
fn local_key_names(when: &str, count: usize) -> Vec<String> {
    (0..count).map(|i| format!("/registry/configmaps/standby-team/{when}-{i}")).collect()
}

/// A local value that enters the scope is saved before the primary's value replaces it.
#[tokio::test]
async fn keys_entering_scope_are_saved_before_overwrite() -> Result<()> {
    let link = Link::start(single(EtcdVersion::V3_6), single(EtcdVersion::V3_6)).await?;
    let (joining, edited) = ("/registry/configmaps/kube-system/joining", "/registry/configmaps/apps/edited");
    for key in [joining, edited] {
        link.primary.put(key, "of the primary").await?;
    }
    link.standby.put(joining, "of the standby").await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    // Simulate an edit by a controller on the standby.
    link.standby.put(edited, "edited on the standby").await?;
    await_true("the edit is reverted", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(edited).await?.is_some_and(|found| found.value == "of the primary"))
    })
    .await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let daemon = link.daemon(&[&format!("--rule=include key={joining}")])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    for key in [joining, edited] {
        let found = link.standby.get(key).await?.context("it is gone")?;
        assert_eq!(found.value, "of the primary", "{key}");
    }
    let saved = link.standby.get(link.keys.saved_entry(joining.as_bytes())).await?.context("it was not saved")?;
    assert_eq!(saved.value, "of the standby");
    let saved = link.standby.get(link.keys.saved_entry(edited.as_bytes())).await?;
    ensure!(saved.is_none(), "a key that was already in scope must be repaired without saving");
    Ok(())
}
