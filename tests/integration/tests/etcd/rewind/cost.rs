//! The memory, bytes and round trips of a restore follow its selection.

use std::process::Stdio;
use std::time::{Duration, Instant};

use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_harness::daemon::clean_command;
use etcd_sync_harness::data::Item;
use etcd_sync_harness::load::load;
use etcd_sync_harness::relay::{Relay, RelayOptions};
use etcd_sync_harness::tools;
use etcd_sync_model::recovery::object::key_value;
use etcd_sync_model::saved::{Encoder, FORMAT, FileHeader, SavedBy};
use etcd_sync_pair::Side;

use super::*;

const NO_BRAKE: &[&str] = &["--brake-keys=0", "--brake-resource-keys=0"];

fn item(key: String, data: &str) -> Item {
    let value = object(&key, data);
    (key.into_bytes(), value.into_bytes())
}

/// Starts a link with these objects, and deletes the first `deleted` of them. Returns the flag for the moment before.
async fn link_after_deletions(items: &[Item], deleted: usize) -> Result<(Link, Daemon, String)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    load(&link.primary.client(), items.to_vec(), 2).await?;
    let daemon = link.daemon(NO_BRAKE)?;
    await_recording(&link).await.with_context(|| daemon.tail())?;
    let to = to_now(&link).await?;
    for (key, _) in &items[..deleted] {
        link.primary.delete(key).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    Ok((link, daemon, to))
}

/// Runs a command that must succeed, and returns the most anonymous memory that it was seen to have, in bytes.
async fn peak_memory(link: &Link, words: &[&str]) -> Result<usize> {
    let errors = tempfile::NamedTempFile::new()?;
    let mut command = tokio::process::Command::from(clean_command(&tools::etcd_sync()?, &[]));
    command.args(words).args(link.flags(&[])).kill_on_drop(true);
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors.reopen()?).spawn()?;
    let path = format!("/proc/{}/status", child.id().context("the command has no process")?);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut peak_kib: usize = 0;
    while child.try_wait()?.is_none() {
        ensure!(Instant::now() < deadline, "{words:?} does not end");
        if let Some(kib) = std::fs::read_to_string(&path)?.lines().find_map(|line| line.strip_prefix("RssAnon:")) {
            peak_kib = peak_kib.max(kib.trim().trim_end_matches(" kB").parse()?);
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    ensure!(child.wait().await?.success(), "{words:?}: {}", std::fs::read_to_string(errors.path())?);
    Ok(peak_kib << 10)
}

/// A file in which `prune` has saved these objects.
fn saved_file(items: &[Item]) -> Result<tempfile::NamedTempFile> {
    let (mut encoder, mut content) = Encoder::begin(&FileHeader {
        etcd_sync_saved_keys: FORMAT,
        what: SavedBy::Prune,
        link: "default".into(),
        cluster: ClusterId(1),
        revision: 1,
        at: "2026-01-02T03:04:05Z".into(),
        keys: items.len() as u64,
    });
    for (key, value) in items {
        content.extend(encoder.key(&key_value(&key.clone().into(), &value.clone().into()), Reason::Pruned));
    }
    content.extend(encoder.end());
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), content)?;
    Ok(file)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn no_command_holds_all_deleted_values_in_memory() -> Result<()> {
    const RECORDS: usize = 960;
    const RECORD_BYTES: usize = 100_000;
    let record = |number: usize| {
        // LZ4 finds no repetition in this text.
        let word = |index: usize| ((number * RECORD_BYTES + index) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let data = String::from_iter((0..RECORD_BYTES / 16).map(|index| format!("{:016x}", word(index))));
        item(format!("/registry/secrets/team-{}/sh.helm.release.v1.app-{number}.v1", number % 20), &data)
    };
    let items = Vec::from_iter((0..=RECORDS).map(record));
    let (link, _daemon, to) = link_after_deletions(&items, RECORDS).await?;
    await_stored(&link).await?;
    // Watches on the standby also deliver the log's own writes. Move the cursor and the checkpoint past those.
    await_stored(&link).await?;
    let (key, value) = item("/registry/configmaps/shop/later".into(), "new");
    link.primary.put(key, value).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_stored(&link).await?;
    let before = link.standby.sent_bytes().await?;
    let shown = rewind(&link, "show", &[&to, "--name=sh.helm.release.v1.app-5.v1", "--show-values"]).await?;
    let sent = (link.standby.sent_bytes().await? - before) as usize;
    ensure!(shown.code == Some(0) && shown.stdout.len() > RECORD_BYTES, "{}", shown.stderr);
    ensure!(sent < RECORDS * RECORD_BYTES / 2, "the standby has sent {sent} bytes for one object");
    let file = saved_file(&items[..RECORDS])?;
    let path = file.path().to_string_lossy();
    let commands: [&[&str]; 3] = [
        &["rewind", "list"],
        &["rewind", "restore", &to, "--namespace=team-1", "--yes"],
        &["restore", &path, "--accept-other-cluster", "--yes"],
    ];
    for words in commands {
        link.await_caught_up(WAIT_TIMEOUT).await?;
        let peak = peak_memory(&link, words).await?;
        println!("{words:?}: {} MiB", peak >> 20);
        ensure!(peak < RECORDS * RECORD_BYTES, "{words:?} took {peak} bytes");
    }
    // The undo log has restored the second object, and the file the third.
    for (cluster, (key, value)) in [(&link.primary, &items[1]), (&link.standby, &items[2])] {
        ensure!(cluster.get(key).await?.is_some_and(|kv| kv.value == *value));
    }
    ensure!(link.primary.get(&items[2].0).await?.is_none());
    Ok(())
}

/// Restores a namespace and an object for each of many kinds, and returns the sequential round trips to the primary.
async fn round_trips(kinds: usize) -> Result<usize> {
    let keys = (0..kinds).flat_map(|number| {
        [format!("/registry/namespaces/team-{number}"), format!("/registry/example.com/kind{number}s/team-{number}/a")]
    });
    let items = Vec::from_iter(keys.chain(config_maps("shop", 1)).map(|key| item(key, "first")));
    let (link, _daemon, to) = link_after_deletions(&items, 2 * kinds).await?;
    let options =
        RelayOptions { round_trip: Duration::from_millis(30), counted: &[b"/registry/"], ..RelayOptions::default() };
    let relay = Relay::in_front_of(&link.primary, options.clone()).await?;
    let words = ["rewind", "restore", &to, "--yes", "--primary-compression=none"].map(str::to_owned);
    let flags = [&words[..], &[relay.flag(Side::Primary)], &link.standby.flags(Side::Standby)].concat();
    let output = run_command(&flags).await?;
    ensure!(output.code == Some(0) && link.primary.get(&items[2 * kinds - 1].0).await?.is_some(), "{output:?}");
    Ok(options.round_trips.count())
}

#[tokio::test(flavor = "multi_thread")]
async fn kinds_and_namespaces_need_no_round_trip_each() -> Result<()> {
    let (few, many) = tokio::try_join!(Box::pin(round_trips(15)), Box::pin(round_trips(150)))?;
    println!("round trips for 15 and 150 kinds: {few} and {many}");
    ensure!(few > 0 && many <= few + 10, "{few} and {many} round trips");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_of_one_object_reads_neither_all_crds_nor_its_whole_resource() -> Result<()> {
    let data = "x".repeat(10_000);
    let crd = |number| format!("/registry/apiextensions.k8s.io/customresourcedefinitions/kind{number}s.example.com");
    let keys = config_maps("shop", 200).into_iter().chain((0..200).map(crd));
    let items = Vec::from_iter(keys.map(|key| item(key, &data)));
    let (link, daemon, to) = link_after_deletions(&items, 2).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let before = link.primary.sent_bytes().await?;
    let output =
        rewind(&link, "restore", &[&to, "--kind=cm", "--name=000", "--yes", "--primary-compression=none"]).await?;
    ensure!(output.code == Some(0) && output.contains_text("omits 1 other deleted key"), "{output:?}");
    let sent = link.primary.sent_bytes().await? - before;
    ensure!(sent < 200_000, "the primary has sent {sent} bytes");
    Ok(())
}
