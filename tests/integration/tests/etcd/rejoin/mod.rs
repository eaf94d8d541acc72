//! `etcd-sync rejoin` reports and saves the old primary's unreplicated data, then replaces it.

mod by_hand;
mod concurrent_writes;
mod kills;

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::rejoining::{Rejoining, Resync};
use etcd_sync_core::link::role::{Promotion, PromotionKind};
use etcd_sync_core::link::state::{Checkpoint, Phase, ROLE_STANDBY};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::{Scope, ScopeConfig};
use etcd_sync_harness::compare::{await_true, dump};
use etcd_sync_harness::daemon::{Output, clean_command, run_command, run_command_with};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, delete_all};
use etcd_sync_harness::link::{Link, await_ready, config_keys, registry};
use etcd_sync_harness::load::load;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::saved_keys::read_saved_entries;
use etcd_sync_harness::{data, tools};
use etcd_sync_model::journal::{Command as Procedure, Run, State, Step, StepOutcome};
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_pair::Side;
use nix::sys::signal::Signal;
use serde_json::Value;

/// Part of every value in these tests. It must never appear in output.
const SECRET: &str = "hunter2";

type Values = BTreeMap<Bytes, Bytes>;

fn key(name: &str) -> String {
    format!("/registry/configmaps/team-a/{name}")
}

/// Synchronizes two clusters, stops the daemon and promotes the standby. In the returned link, `standby` is the old
/// primary.
async fn start_failed_over_link(keys: usize) -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    fill(&link, keys).await?;
    let daemon = link.daemon(&["--checkpoint-interval=100ms"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    promote_and_reverse(link).await
}

async fn fill(link: &Link, keys: usize) -> Result<()> {
    let items: Vec<data::Item> = config_keys(keys)
        .into_iter()
        .map(|key| (key.to_vec(), [SECRET.as_bytes(), b" mirrored ", &key].concat()))
        .collect();
    load(&link.primary.client(), items, 4).await?;
    Ok(())
}

/// Promotes the standby as the failover command does, and turns the link around.
async fn promote_and_reverse(link: Link) -> Result<Link> {
    let checkpoint = link.standby.get(&link.keys.checkpoint).await?.context("no checkpoint")?;
    let record = Checkpoint::decode(&checkpoint.value)?;
    let promotion = Promotion {
        format: Promotion::FORMAT,
        promoted_revision: None,
        run: "test".into(),
        how: PromotionKind::Failover,
        primary: record.primary,
        revision: record.revision,
        offset: record.offset,
        at_ms: UnixMs(1),
    };
    let leaders: Vec<Bytes> = link.candidates().await?.into_iter().map(|kv| kv.key).collect();
    let client = link.standby.client();
    let success = RoleChange::promote(&link.keys, &promotion, Vec::new()).ops(&leaders);
    client.txn(Txn { success, ..Txn::default() }).await?;
    let Link { primary, standby, keys } = link;
    Ok(Link { primary: standby, standby: primary, keys })
}

async fn rejoin(link: &Link, more: &[&str]) -> Result<Output> {
    let mut args = vec!["rejoin".to_owned()];
    args.extend(link.flags(more));
    let output = run_command(&args).await?;
    for text in [&output.stdout, &output.stderr] {
        ensure!(!text.contains(SECRET), "a value is in an output");
    }
    Ok(output)
}

/// The runs in the old primary's journal, oldest first.
async fn journal(link: &Link) -> Result<Vec<Run>> {
    let mut args = vec!["journal".to_owned()];
    args.extend(link.flags(&["-o", "json"]));
    let document = json_of(&run_command(&args).await?)?;
    let runs = document["runs"].as_array().context("there are runs")?.iter();
    runs.map(|run| Ok(serde_json::from_value(run["run"].clone())?)).collect()
}

async fn only_run(link: &Link) -> Result<Run> {
    let mut runs = journal(link).await?;
    ensure!(runs.len() == 1, "{runs:?}");
    runs.pop().context("there is one")
}

/// Which steps were begun, in their order, and how each ended.
fn step_outcomes(run: &Run) -> Vec<(Step, &str)> {
    run.steps.iter().map(|record| (record.step, record.outcome.as_ref().map_or("-", StepOutcome::name))).collect()
}

/// Stores `run` as unfinished, as a killed command leaves it.
async fn leave_open(link: &Link, run: &Run) -> Result<()> {
    link.standby.put(link.keys.journal_entry(&run.id), run.encode()).await?;
    link.standby.put(&link.keys.open_run, &run.id).await?;
    Ok(())
}

fn json_of(output: &Output) -> Result<Value> {
    serde_json::from_str(&output.stdout).with_context(|| format!("no JSON: {}{}", output.stdout, output.stderr))
}

/// The old primary's keys, with their values and revisions.
async fn dump_old_primary(link: &Link) -> Result<BTreeMap<Bytes, KeyValue>> {
    dump(&link.standby.client(), &registry(), 0).await
}

async fn stored_values(link: &Link) -> Result<Values> {
    Ok(dump_old_primary(link).await?.into_values().map(|kv| (kv.key, kv.value)).collect())
}

/// Returns the saved values, or none if the file is truncated.
fn read(path: &Path) -> Values {
    read_saved_entries(path).into_iter().collect()
}

fn names(list: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let keys = list["keys"].as_array().into_iter().flatten();
    keys.map(|one| (text(&one["key"]), text(&one[if one["origin"].is_null() { "change" } else { "origin" }]))).collect()
}

fn expected(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(name, what)| (key(name), (*what).to_owned())).collect()
}

/// Both sides write after the point of divergence, every kind of change on each.
async fn write_divergent_changes(link: &Link) -> Result<()> {
    let (old, new) = (&link.standby, &link.primary);
    let value = |text: &str| format!("{SECRET} {text}");
    old.put(key("made"), value("made")).await?;
    old.put(key("settings-0000"), value("changed")).await?;
    old.put(key("settings-0001"), value("changed on both")).await?;
    new.put(key("settings-0001"), value("changed on both, other")).await?;
    old.put(key("settings-0002"), value("changed, deleted there")).await?;
    new.delete(key("settings-0002")).await?;
    old.delete(key("settings-0003")).await?;
    old.delete(key("settings-0004")).await?;
    new.delete(key("settings-0004")).await?;
    // Recreating a key still loses its previous value.
    old.delete(key("settings-0005")).await?;
    old.put(key("settings-0005"), value("made again")).await?;
    // Writing the value that the new primary already has is not a loss.
    let same = new.get(key("settings-0006")).await?.context("not synchronized")?;
    old.put(key("settings-0006"), &same.value).await?;
    old.put(key("made-on-both"), value("old")).await?;
    new.put(key("made-on-both"), value("new")).await?;
    old.put(key("gone-again"), value("x")).await?;
    old.delete(key("gone-again")).await?;
    // Ordinary writes to the new primary.
    new.put(key("settings-0007"), value("newer")).await?;
    new.delete(key("settings-0008")).await?;
    new.put(key("new"), value("new")).await?;
    // Filtered and local keys.
    old.put("/registry/configmaps/kube-system/own", value("own")).await?;
    old.put("/registry/minions/own", r#"{"apiVersion":"v1","kind":"Node","metadata":{"name":"own"}}"#).await?;
    Ok(())
}

const UNREPLICATED: [(&str, &str); 6] = [
    ("made", "created"),
    ("made-on-both", "created"),
    ("settings-0000", "changed"),
    ("settings-0001", "changed"),
    ("settings-0002", "changed"),
    ("settings-0005", "created"),
];

/// The old primary's values that are not there any more.
fn removed_or_replaced_values(before: &Values, after: &Values) -> Values {
    before.iter().filter(|(key, value)| after.get(*key) != Some(*value)).map(|(k, v)| (k.clone(), v.clone())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_unreplicated_values_are_reported_and_saved() -> Result<()> {
    let link = start_failed_over_link(20).await?;
    write_divergent_changes(&link).await?;
    let before = dump_old_primary(&link).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved.jsonl");
    let backup = format!("--backup={}", file.display());

    let planned = rejoin(&link, &["--dry-run", "-o", "json", &backup]).await?;
    assert_eq!(planned.code, Some(0), "{}", planned.stderr);
    let plan = &json_of(&planned)?["plan"];
    assert_eq!(names(&plan["unreplicated"]), expected(&UNREPLICATED));
    assert_eq!(names(&plan["deletedHere"]), expected(&[("settings-0003", "")]));
    assert_eq!(names(&plan["onlyHere"]), expected(&[("settings-0008", "deleted-there")]));
    assert_eq!((&plan["toSave"], &plan["deletions"], &plan["sameWrittenLater"]), (&8.into(), &3.into(), &1.into()));
    ensure!(dump_old_primary(&link).await? == before && !file.exists(), "a dry run did something");
    ensure!(link.standby.get(&link.keys.role).await?.is_none(), "a dry run changed the role");
    let unconfirmed = rejoin(&link, &[&backup]).await?;
    ensure!(
        unconfirmed.code == Some(1) && unconfirmed.stderr.contains("no terminal to ask on"),
        "{}",
        unconfirmed.stderr
    );
    ensure!(dump_old_primary(&link).await? == before && !file.exists(), "something was done without a word");
    let wide = |line: &&str| line.chars().count() > 80 && !line.contains("/registry/");
    assert_eq!(unconfirmed.stdout.lines().filter(wide).count(), 0, "{}", unconfirmed.stdout);

    let output = rejoin(&link, &[&backup, "--yes"]).await?;
    assert_eq!(output.code, Some(0), "{}{}", output.stdout, output.stderr);
    let end = output.stdout.rsplit("\n\n").next().unwrap_or_default();
    ensure!(end.starts_with("The rejoin is complete") && end.contains("\nNext: "), "{}", output.stdout);
    ensure!(output.stdout.to_lowercase().matches("complete").count() == 1, "{}", output.stdout);
    let difference = link.difference().await?;
    ensure!(difference.is_empty(), "not equal:\n{difference}");
    let before: Values = before.into_values().map(|kv| (kv.key, kv.value)).collect();
    let lost = removed_or_replaced_values(&before, &stored_values(&link).await?);
    ensure!(read(&file) == lost, "not exactly what is lost is saved");
    assert_eq!(lost.len(), 8);
    assert_eq!(std::fs::metadata(&file)?.permissions().mode() & 0o7777, 0o600);
    for own in ["/registry/configmaps/kube-system/own", "/registry/minions/own"] {
        ensure!(link.standby.get(own).await?.is_some(), "{own} is gone");
    }
    let record = link.checkpoint().await?.context("no record")?;
    assert_eq!((record.phase, record.accepted_deletions), (Phase::Streaming, None));

    let rerun_output = rejoin(&link, &["--yes", "-o", "json"]).await?;
    let printed = json_of(&rerun_output)?;
    assert_eq!(rerun_output.code, Some(0), "{}", rerun_output.stderr);
    ensure!(printed["skipped"].as_str().is_some_and(|why| why.contains("already")), "{printed}");
    // A new daemon resumes from the rejoin's checkpoint.
    let daemon = link.daemon(&["--checkpoint-interval=100ms"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.primary.put(key("after"), "x").await?;
    link.await_equal(WAIT_TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_that_waited_at_the_promotion_count_as_replicated() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let volume = |name: &str| format!("/registry/persistentvolumes/{name}");
    let value =
        |name: &str| format!(r#"{{"apiVersion":"v1","kind":"PersistentVolume","metadata":{{"name":"{name}"}}}}"#);
    fill(&link, 5).await?;
    for name in ["gone", "deleted"] {
        link.primary.put(volume(name), value(name)).await?;
    }
    let daemon = link.daemon(&["--checkpoint-interval=100ms"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let link = promote_and_reverse(link).await?;
    for name in ["gone", "deleted"] {
        let entry = link.keys.waiting_entry(volume(name).as_bytes());
        ensure!(link.primary.get(&entry).await?.is_some(), "{name} does not wait");
        link.primary.put(volume(name), value(name)).await?;
        link.primary.delete(&entry).await?;
    }
    link.primary.delete(volume("gone")).await?;
    link.standby.delete(volume("deleted")).await?;

    let planned = json_of(&rejoin(&link, &["--dry-run", "-o=json"]).await?)?;
    assert_eq!(names(&planned["plan"]["onlyHere"]), [(volume("gone"), "deleted-there".to_owned())], "{planned:#}");
    assert_eq!(names(&planned["plan"]["deletedHere"]), [(volume("deleted"), String::new())], "{planned:#}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_embedded_synchronizer_logs_only_warnings_unless_a_level_is_set() -> Result<()> {
    for (level, is_logged) in [(None, false), (Some("--log-level=info"), true)] {
        let link = start_failed_over_link(5).await?;
        // No folder can be created there, which causes a warning.
        let flags: Vec<&str> = ["--yes", "--journal-folder=/proc/etcd-sync"].into_iter().chain(level).collect();
        let output = rejoin(&link, &flags).await?;
        ensure!(output.code == Some(0) && output.stderr.contains("cannot write a copy of the journal"), "{output:?}");
        ensure!(output.stderr.contains(" INFO ") == is_logged, "{}", output.stderr);
        ensure!(output.stderr.contains("Acquired leader lease") == is_logged, "{}", output.stderr);
    }
    Ok(())
}

/// The resync deletion limit applies to deletions beyond the confirmed ones.
#[tokio::test(flavor = "multi_thread")]
async fn embedded_synchronizer_obeys_the_settings_of_the_configuration_file() -> Result<()> {
    let link = start_failed_over_link(10).await?;
    for index in 0..1_000 {
        link.primary.put(key(&format!("bulk-{index}")), "new").await?;
    }
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("config.yaml");
    std::fs::write(&file, "copy-writes-per-second: 1\n")?;
    let config = format!("--config={}", file.display());
    let backup = format!("--backup={}", folder.path().join("saved").display());
    let limited = rejoin(&link, &["--yes", &backup, &config, "--timeout=3s"]).await?;
    ensure!(limited.code == Some(2) && limited.contains_text("the copy took longer than --timeout"), "{limited:?}");

    link.expire_leader().await?;
    std::fs::write(&file, "rewind-window: 2h\n")?;
    let finished = rejoin(&link, &["--yes", &config]).await?;
    ensure!(finished.code == Some(0), "{finished:?}");
    let status = json_of(&link.run("status", &["-o", "json"]).await?)?;
    ensure!(status["rewind"]["windowMs"] == 7_200_000, "{:#}", status["rewind"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rejoin_applies_deletion_limit_to_deletions_beyond_those_confirmed() -> Result<()> {
    let link = start_failed_over_link(1_000).await?;
    delete_all(&link.primary.client(), &config_keys(400)).await?;
    let rejoining = Rejoining {
        format: Rejoining::FORMAT,
        primary: ClusterId(link.primary.client().cluster_id().await?),
        from: StandbyRevision(link.standby.revision().await?),
        file: String::new(),
        saved: 0,
        at_ms: UnixMs(1),
        done: false,
    };
    let scope = Scope::new(&ScopeConfig::default())?.fingerprint();
    let before = dump_old_primary(&link).await?;
    for (accepted, fits) in [(299, false), (300, true)] {
        let resync = Resync { scope: scope.clone(), writes: 7, deletions: accepted, pods: Default::default() };
        let success = RoleChange::rejoin(&link.keys, "test", &rejoining, &resync).ops(&[]);
        link.standby.client().txn(Txn { success, ..Txn::default() }).await?;
        let daemon = link.daemon(&[])?;
        if fits {
            // The limit allows 100 deletions beyond the confirmed ones.
            link.await_equal(WAIT_TIMEOUT).await?;
        } else {
            daemon
                .wait_line("would delete 400 keys and overwrite 0 with older data, out of 1000", WAIT_TIMEOUT)
                .await?;
            ensure!(dump_old_primary(&link).await? == before, "something was deleted");
        }
        daemon.terminate(WAIT_TIMEOUT).await?;
    }
    let record = link.checkpoint().await?.context("no record")?;
    assert_eq!((record.phase, record.accepted_deletions), (Phase::Streaming, None));
    Ok(())
}

/// The keys and values in all complete files of the folder.
fn all_saved_values(folder: &Path) -> Result<std::collections::BTreeSet<(Bytes, Bytes)>> {
    let mut all = std::collections::BTreeSet::new();
    for entry in std::fs::read_dir(folder)? {
        all.extend(read_saved_entries(&entry?.path()));
    }
    Ok(all)
}

fn start(link: &Link, journal: &Path, more: &[&str]) -> Result<Process> {
    let mut command = clean_command(&tools::etcd_sync()?, &[]);
    command.arg("rejoin").args(link.flags(more)).arg(format!("--journal-folder={}", journal.display()));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Process::spawn("etcd-sync rejoin", command)
}

async fn await_role(link: &Link) -> Result<()> {
    await_true("the role has changed", WAIT_TIMEOUT, || has_role(link)).await
}

async fn has_role(link: &Link) -> Result<bool> {
    Ok(link.standby.get(&link.keys.role).await?.is_some_and(|kv| kv.value == ROLE_STANDBY))
}

/// State from a cluster's earlier role must have no effect.
#[tokio::test(flavor = "multi_thread")]
async fn failover_and_rejoin_can_be_repeated() -> Result<()> {
    let mut link = start_failed_over_link(20).await?;
    let folder = tempfile::tempdir()?;
    for round in 0..4 {
        let (mine, yours) = (key(&format!("mine-{round}")), key(&format!("yours-{round}")));
        link.standby.put(&mine, SECRET).await?;
        link.primary.put(&yours, SECRET).await?;
        if round > 0 {
            // This key was local in the previous round, was copied after the switch, and is now deleted on the new
            // primary.
            link.primary.delete(key(&format!("local-{}", round - 1))).await?;
        }
        let file = folder.path().join(format!("{round}"));
        let output = rejoin(&link, &["--yes", "-o", "json", &format!("--backup={}", file.display())]).await?;
        assert_eq!(output.code, Some(0), "round {round}: {}{}", output.stdout, output.stderr);
        let plan = &json_of(&output)?["plan"];
        assert_eq!(names(&plan["unreplicated"]), expected(&[(&format!("mine-{round}"), "created")]), "{plan}");
        let difference = link.difference().await?;
        ensure!(difference.is_empty(), "round {round}: not equal:\n{difference}");
        ensure!(link.standby.get(&link.keys.promotion).await?.is_none(), "it is promoted still");
        let (client, local) = (link.standby.client(), KeyRange::prefix(&link.keys.local_prefix));
        ensure!(dump(&client, &local, 0).await?.is_empty(), "the ledger is not new");

        let daemon = link.daemon(&["--checkpoint-interval=100ms"])?;
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        link.standby.put(key(&format!("local-{round}")), SECRET).await?;
        let entry = link.keys.local_entry(key(&format!("local-{round}")).as_bytes());
        await_true("the local key is on record", WAIT_TIMEOUT, || async {
            link.primary.put(key("tick"), SECRET).await?;
            Ok(link.standby.get(&entry).await?.is_some())
        })
        .await?;
        link.await_caught_up(WAIT_TIMEOUT).await?;
        daemon.terminate(WAIT_TIMEOUT).await?;
        link = promote_and_reverse(link).await?;
    }
    Ok(())
}

/// Covers swapped flags, an unrelated cluster, the same cluster on both sides, and a synchronizer that starts too
/// early.
#[tokio::test(flavor = "multi_thread")]
async fn the_wrong_clusters_are_refused() -> Result<()> {
    let link = start_failed_over_link(5).await?;
    let refused = |output: Output, text: &str| -> Result<()> {
        ensure!(output.code == Some(1) && output.stderr.contains(text), "{}{}", output.stdout, output.stderr);
        Ok(())
    };
    // A synchronizer that starts before the rejoin must not overwrite data that only the old primary has.
    link.standby.put(key("settings-0000"), SECRET).await?;
    let before = dump_old_primary(&link).await?;
    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, "etcd-sync rejoin", WAIT_TIMEOUT).await?;
    ensure!(dump_old_primary(&link).await? == before, "a synchronizer wrote to the old primary");
    ensure!(link.standby.get(&link.keys.role).await?.is_none(), "a synchronizer gave it a role");

    let mut swapped = vec!["rejoin".to_owned(), "--dry-run".to_owned()];
    swapped.extend(link.standby.flags(Side::Primary));
    swapped.extend(link.primary.flags(Side::Standby));
    let reversed = run_command(&swapped).await?;
    ensure!(
        reversed.code == Some(0) && reversed.stdout.contains("settings-0000"),
        "the roles determine the direction: {reversed:?}"
    );
    let mut same_cluster_args = vec!["rejoin".to_owned(), "--dry-run".to_owned()];
    same_cluster_args.extend(link.primary.flags(Side::Primary));
    same_cluster_args.extend(link.primary.flags(Side::Standby));
    refused(run_command(&same_cluster_args).await?, "the same etcd cluster")?;
    let unrelated = etcd_sync_harness::etcd::Cluster::start(ClusterOptions::default()).await?;
    unrelated.put(key("unrelated"), SECRET).await?;
    let mut other = vec!["rejoin".to_owned(), "--dry-run".to_owned()];
    other.extend(link.primary.flags(Side::Primary));
    other.extend(unrelated.flags(Side::Standby));
    refused(run_command(&other).await?, "is not the old primary")?;
    refused(rejoin(&link, &["--dry-run", "--exclude-namespace=apps"]).await?, "the scope differs")?;
    ensure!(dump_old_primary(&link).await? == before, "a refusal changed something");

    // The running daemon copies the data, and `rejoin` only waits for it.
    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}", folder.path().join("saved").display());
    let output = rejoin(&link, &[&backup, "--yes", "-o", "json"]).await?;
    assert_eq!(output.code, Some(0), "{}{}", output.stdout, output.stderr);
    assert_eq!(json_of(&output)?["result"]["synchronizer"], true);
    await_ready(&daemon, 200, "", WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await
}

/// The restored cluster has a new ID, so it is recognized by its keys.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_primary_that_was_restored_with_another_id_is_recognized() -> Result<()> {
    let link = start_failed_over_link(20).await?;
    let folder = tempfile::tempdir()?;
    let snapshot = folder.path().join("backup.db");
    link.standby.snapshot_save(&snapshot).await?;
    link.standby.restore_in_place_with(&snapshot, &["--initial-cluster-token=rebuilt"]).await?;
    link.standby.put(key("made"), SECRET).await?;
    let backup = format!("--backup={}", folder.path().join("saved").display());
    let refused = rejoin(&link, &[&backup, "--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("--accept-other-history"), "{}", refused.stderr);
    ensure!(refused.stderr.contains("its cluster id is"), "{}", refused.stderr);
    ensure!(link.standby.get(&link.keys.role).await?.is_none(), "the role was changed");
    let output = rejoin(&link, &[&backup, "--yes", "--accept-other-history"]).await?;
    assert_eq!(output.code, Some(0), "{}{}", output.stdout, output.stderr);
    ensure!(read(&folder.path().join("saved")).contains_key(key("made").as_bytes()), "not saved");
    link.await_equal(WAIT_TIMEOUT).await
}
