//! `etcd-sync accept`: an approval applies once, to the loss that was shown, and values are saved first. `restore
//! --saved` restores values that the synchronizer saved automatically.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::link::approval::{APPROVAL_TTL_MS, Approval, ApprovalRequest, Topic};
use etcd_sync_core::link::state::Phase;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, Output};
use etcd_sync_harness::docs::{arguments, commands, page};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use etcd_sync_harness::saved_keys;
use etcd_sync_harness::terminal::Terminal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::waiting::volume;

const OTHER_HISTORY: &str = "history is not the one this standby was synchronized from";

/// Part of every value in these tests. It may appear only in the file of saved values.
const SECRET: &str = "hunter2";

/// A synchronized link, a backup of its primary, and later writes.
struct Fixture {
    link: Link,
    folder: TempDir,
    kept: usize,
    all: usize,
}

impl Fixture {
    async fn start(kept: usize, all: usize) -> Result<(Fixture, Daemon)> {
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        let folder = tempfile::tempdir()?;
        fill(&link.primary, &config_keys(kept)).await?;
        link.primary.snapshot_save(&folder.path().join("snapshot.db")).await?;
        fill(&link.primary, &config_keys(all)[kept..]).await?;
        let daemon = link.daemon(&[])?;
        link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
        Ok((Fixture { link, folder, kept, all }, daemon))
    }

    /// Restores the primary and waits for the approval request.
    async fn restore_primary(&self, daemon: &Daemon) -> Result<ApprovalRequest> {
        self.link.primary.restore_in_place(&self.folder.path().join("snapshot.db")).await?;
        self.await_approval_request(daemon).await
    }

    async fn await_approval_request(&self, daemon: &Daemon) -> Result<ApprovalRequest> {
        await_ready(daemon, 503, OTHER_HISTORY, WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
        await_approval_request(&self.link, Topic::OtherHistory).await
    }

    fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// Approves the request and saves the values in a new file.
    async fn accept(&self, name: &str) -> Result<Output> {
        let output = accept(&self.link, &[&format!("--backup={}", self.file(name)), "--yes"]).await?;
        ensure!(output.code == Some(0), "{output:?}");
        Ok(output)
    }

    /// Checks that the standby still has all synchronized keys.
    async fn is_untouched(&self) -> Result<bool> {
        Ok(self.link.difference().await?.surplus.len() == self.all - self.kept)
    }
}

async fn fill(cluster: &Cluster, keys: &[Bytes]) -> Result<()> {
    for key in keys {
        cluster.put(key, SECRET).await?;
    }
    Ok(())
}

async fn accept(link: &Link, more: &[&str]) -> Result<Output> {
    let output = link.run("accept", more).await?;
    ensure!(!output.stderr.contains(SECRET), "a value is on stderr");
    Ok(output)
}

async fn approval_request(link: &Link) -> Result<Option<ApprovalRequest>> {
    let found = link.standby.get(&link.keys.approval_request).await?;
    Ok(found.map(|kv| ApprovalRequest::decode(&kv.value)).transpose()?)
}

async fn stored_approval(link: &Link) -> Result<Option<Approval>> {
    let found = link.standby.get(&link.keys.approval).await?;
    Ok(found.map(|kv| Approval::decode(&kv.value)).transpose()?)
}

async fn await_approval_request(link: &Link, topic: Topic) -> Result<ApprovalRequest> {
    await_until("the approval request is stored", WAIT_TIMEOUT, || async {
        let found = approval_request(link).await?;
        Ok(found.as_ref().is_none_or(|request| request.topic != topic).then(|| format!("{found:?}")))
    })
    .await?;
    approval_request(link).await?.context("it was taken back")
}

/// Sleeps past the paused daemon's next retry, which cannot be observed and must change nothing.
async fn sleep_past_next_retry() {
    tokio::time::sleep(Duration::from_millis(5500)).await;
}

fn json_of(output: &Output) -> Result<Value> {
    serde_json::from_str(&output.stdout).with_context(|| format!("no JSON: {}{}", output.stdout, output.stderr))
}

#[tokio::test]
async fn status_reports_a_pause_that_follows_an_approval() -> Result<()> {
    let (fixture, daemon) = Fixture::start(20, 40).await?;
    let link = &fixture.link;
    fixture.restore_primary(&daemon).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    fixture.accept("saved").await?;

    // The resync's preflight fails, because the synchronizer has no key for this value.
    let encrypted = "/registry/secrets/team-a/token";
    link.primary.put(encrypted, format!("k8s:enc:aescbc:v1:unknown:{}", "x".repeat(32))).await?;
    let daemon = link.daemon(&[])?;
    await_until("the new cause is stored", WAIT_TIMEOUT, || async {
        let stored = link.standby.get(&link.keys.condition).await?.context("replication continues")?;
        let condition: Value = serde_json::from_slice(&stored.value)?;
        Ok((condition["reason"] != "preflight").then(|| condition.to_string()))
    })
    .await
    .with_context(|| daemon.tail())?;
    let status = json_of(&link.run("status", &["--output=json"]).await?)?;
    ensure!(status["situation"]["name"] == "paused", "{status:#}");

    link.primary.delete(encrypted).await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    Ok(())
}

/// Only the Raft log shows this restore, because the snapshot has every revision.
#[tokio::test]
async fn one_write_to_an_idle_primary_proves_its_restore() -> Result<()> {
    let (fixture, daemon) = Fixture::start(40, 40).await?;
    let link = &fixture.link;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.restore_in_place(&fixture.folder.path().join("snapshot.db")).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("its Raft log went back", WAIT_TIMEOUT).await?;

    // The synchronizer now waits before its next attempt, so the log does not advance while it is being read.
    link.primary.put("/heartbeat", "").await?;
    fixture.await_approval_request(&daemon).await?;
    fixture.accept("saved").await?;
    fill(&link.primary, &config_keys(41)[40..]).await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    Ok(())
}

#[tokio::test]
async fn approval_applies_only_once() -> Result<()> {
    let (fixture, daemon) = Fixture::start(20, 40).await?;
    let link = &fixture.link;
    fixture.restore_primary(&daemon).await?;
    let status = link.run("status", &[]).await?;
    ensure!(status.stdout.contains("other-history, for ") && status.stdout.contains("etcd-sync accept"), "{status:?}");

    let output = accept(link, &["--dry-run"]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    let words = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(words.contains("`etcd-sync status` shows how to promote it instead"), "{words}");
    for text in ["20 keys (deleted)", "configmaps", "team-a", "settings-0020"] {
        ensure!(output.stdout.contains(text), "{}", output.stdout);
    }
    let unconfirmed = accept(link, &[&format!("--backup={}", fixture.file("no.jsonl"))]).await?;
    ensure!(unconfirmed.code == Some(1) && unconfirmed.stderr.contains("no terminal to ask on"), "{unconfirmed:?}");
    ensure!(!Path::new(&fixture.file("no.jsonl")).exists() && stored_approval(link).await?.is_none());
    ensure!(fixture.is_untouched().await?, "something was done without an answer");

    let output = fixture.accept("first.jsonl").await?;
    ensure!(output.stdout.contains("Approved. Replication continues"), "{}\n{}", output.stdout, daemon.tail());
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    let saved = saved_keys::read_saved_entries(Path::new(&fixture.file("first.jsonl")));
    ensure!(saved.iter().map(|(key, _)| key).eq(&config_keys(40)[20..]), "{saved:?}");
    ensure!(
        stored_approval(link).await?.is_none() && approval_request(link).await?.is_none(),
        "the answer is not used up"
    );
    let nothing = accept(link, &["--yes"]).await?;
    ensure!(nothing.code == Some(0) && nothing.stdout.contains("No approval is pending"), "{nothing:?}");

    // Restore the same backup again.
    fill(&link.primary, &config_keys(40)[20..]).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    fixture.restore_primary(&daemon).await?;
    sleep_past_next_retry().await;
    ensure!(fixture.is_untouched().await?, "the second restore was followed without a word");
    Ok(())
}

#[tokio::test]
async fn approval_expires_after_an_hour_or_another_restore() -> Result<()> {
    let (fixture, daemon) = Fixture::start(20, 40).await?;
    let link = &fixture.link;
    fixture.restore_primary(&daemon).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    let output = fixture.accept("first.jsonl").await?;
    ensure!(output.stdout.contains("No synchronizer is running"), "{}", output.stdout);
    let recorded_approval = stored_approval(link).await?.context("the answer is not on record")?;
    assert_eq!(
        (recorded_approval.topic, recorded_approval.groups.len(), recorded_approval.by.is_empty()),
        (Topic::OtherHistory, 1, false)
    );

    let late = Approval { given_ms: recorded_approval.given_ms - APPROVAL_TTL_MS, ..recorded_approval };
    link.standby.put(&link.keys.approval, late.encode()).await?;
    let daemon = link.daemon(&[])?;
    fixture.await_approval_request(&daemon).await?;
    sleep_past_next_retry().await;
    ensure!(fixture.is_untouched().await?, "an answer of an hour ago was used:\n{}", daemon.tail());
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());

    // A second restore invalidates an approval that has not expired.
    fill(&link.primary, &config_keys(3)).await?;
    fixture.accept("second.jsonl").await?;
    link.primary.restore_in_place(&fixture.folder.path().join("snapshot.db")).await?;
    let daemon = link.daemon(&[])?;
    fixture.await_approval_request(&daemon).await?;
    sleep_past_next_retry().await;
    ensure!(fixture.is_untouched().await?, "an answer for an earlier restore was used:\n{}", daemon.tail());
    let status = link.run("status", &[]).await?;
    ensure!(status.stdout.contains("other-history"), "{status:?}");

    fixture.accept("third.jsonl").await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(stored_approval(link).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn approval_survives_leader_change_during_copy() -> Result<()> {
    let (fixture, daemon) = Fixture::start(100, 1_500).await?;
    let link = &fixture.link;
    fixture.restore_primary(&daemon).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    fixture.accept("saved.jsonl").await?;

    // Without a rate limit, all deletions can be in flight at once, and suspending the daemon does not stop them.
    let daemon = link.daemon(&["--copy-writes-per-second=100"])?;
    // The daemon is suspended during each check. Reading all values would leave it almost no time on a busy machine.
    let (standby, copies) = (link.standby.client(), KeyRange::prefix(b"/registry/configmaps/"));
    daemon.run_in_slices("some keys are deleted", async || Ok(standby.count(&copies).await? < fixture.all)).await?;
    let checkpoint = link.checkpoint().await?.context("there is a checkpoint")?;
    ensure!(checkpoint.phase == Phase::Resync, "the copy was complete too soon: {checkpoint:?}");
    ensure!(stored_approval(link).await?.is_some(), "the answer is gone in the middle of the copy");
    daemon.kill()?;
    link.expire_leader().await?;

    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(!daemon.lines().iter().any(|line| line.contains("paused")), "it asked again:\n{}", daemon.tail());
    ensure!(stored_approval(link).await?.is_none() && approval_request(link).await?.is_none());
    assert_eq!(saved_keys::read_saved_entries(Path::new(&fixture.file("saved.jsonl"))).len(), 1_400);
    Ok(())
}

/// Simulates `kubectl exec` in the synchronizer's pod.
#[tokio::test]
async fn saved_values_can_be_piped_to_stdout() -> Result<()> {
    let (fixture, daemon) = Fixture::start(20, 40).await?;
    let link = &fixture.link;
    fixture.restore_primary(&daemon).await?;
    let in_pod = [("KUBERNETES_SERVICE_HOST", "10.0.0.1"), ("POD_NAME", "etcd-sync-0")];
    let run = async |more: &[&str]| {
        let mut args = vec!["accept".to_owned()];
        args.extend(link.flags(more));
        etcd_sync_harness::daemon::run_command_with(&args, &in_pod, WAIT_TIMEOUT).await
    };
    // Stdout is reserved for the values, so the JSON document goes to stderr.
    let refused = run(&["--backup", "-", "-o", "json"]).await?;
    let document: serde_json::Value = serde_json::from_str(&refused.stderr).with_context(|| format!("{refused:?}"))?;
    ensure!(refused.code == Some(1) && refused.stdout.is_empty(), "{refused:?}");
    ensure!(document["refused"].is_string() && document["plan"].is_object(), "{document:#}");
    ensure!(stored_approval(link).await?.is_none());

    let [documented] = commands(&page("rewind.md"), "accept-to-stdout")?;
    let output = run(&arguments(&documented, "etcd-sync accept")?).await?;
    ensure!(output.code == Some(0), "{output:?}");
    ensure!(output.stderr.contains("20 keys (deleted)") && output.stderr.contains("Approved"), "{}", output.stderr);
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;

    // Stdout must be a valid backup file.
    let file = fixture.file("saved.jsonl");
    std::fs::write(&file, &output.stdout)?;
    ensure!(saved_keys::read_saved_entries(Path::new(&file)).len() == 20, "{}", output.stdout);
    ensure!(output.stdout.contains(r#""what":"accept""#));
    let restored = link.run("restore", &[&file, "--yes"]).await?;
    ensure!(restored.code == Some(0) && restored.stdout.contains("20  restored"), "{restored:?}");
    assert_eq!(link.difference().await?.surplus, config_keys(40)[20..]);
    Ok(())
}

#[tokio::test]
async fn deferred_volumes_are_backed_up_but_never_restored_on_standby() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let fixture = Fixture { link, folder: tempfile::tempdir()?, kept: 20, all: 20 };
    let link = &fixture.link;
    let [older, newer, created] =
        [("a", "old"), ("a", "new"), ("b", "new")].map(|(name, disk)| volume(name, disk, None));
    fill(&link.primary, &config_keys(fixture.kept)).await?;
    link.primary.put(&older.0, older.1).await?;
    link.primary.snapshot_save(&fixture.folder.path().join("snapshot.db")).await?;
    for (key, value) in [&newer, &created] {
        link.primary.put(key, value.clone()).await?;
    }
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    fixture.restore_primary(&daemon).await?;

    fixture.accept("saved.jsonl").await?;
    let file = fixture.file("saved.jsonl");
    let saved = saved_keys::read_saved_entries(Path::new(&file));
    ensure!(saved.len() == 2, "{} values were saved", saved.len());

    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    let restored = link.run("restore", &[&file, "--yes"]).await?;
    ensure!(restored.code == Some(1) && restored.contains_text("could destroy a real volume"), "{restored:?}");
    ensure!(link.standby.get(&created.0).await?.is_none(), "a volume is live on the standby");
    Ok(())
}

/// The second approval must not revoke the first.
#[tokio::test]
async fn empty_replacement_primary_needs_two_separate_approvals() -> Result<()> {
    let (mut fixture, daemon) = Fixture::start(10, 20).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    fixture.link.primary = Cluster::start(ClusterOptions::default()).await?;
    let link = &fixture.link;
    link.primary.put("elsewhere", "1").await?;
    let daemon = link.daemon(&[])?;
    await_approval_request(link, Topic::OtherPrimary).await?;
    let output = accept(link, &[&format!("--backup={}", fixture.file("a")), "--yes", "-o", "json"]).await?;
    let report = json_of(&output)?;
    assert_eq!((&report["plan"]["deleted"], &report["result"]["saved"]), (&json!(20), &json!(20)));
    assert_eq!(report["result"]["next"], "asks-again", "{report:#}");
    await_approval_request(link, Topic::EmptyPrimary).await?;
    let output = accept(link, &[&format!("--backup={}", fixture.file("b")), "--yes", "-o", "json"]).await?;
    assert_eq!(json_of(&output)?["result"]["next"], "continues", "{output:?}\n{}", daemon.tail());
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(stored_approval(link).await?.is_none());
    Ok(())
}

/// The terminating namespace is still complete on both clusters. All objects that the standby's controllers would
/// delete are saved.
#[tokio::test]
async fn contents_of_terminating_namespace_are_shown_and_saved() -> Result<()> {
    const NAMESPACE: &str = "/registry/namespaces/apps";
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let object = |name: &str, mark: Option<&str>| {
        let metadata = json!({ "name": name, "uid": name, "deletionTimestamp": mark, "labels": { "a": SECRET } });
        json!({ "apiVersion": "v1", "kind": "Any", "metadata": metadata }).to_string()
    };
    link.primary.put(NAMESPACE, object("apps", None)).await?;
    for i in 0..30 {
        link.primary.put(format!("/registry/configmaps/apps/{i:02}"), object(&i.to_string(), None)).await?;
        link.primary.put(format!("/registry/secrets/other/{i:02}"), object(&i.to_string(), None)).await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    link.primary.put(NAMESPACE, object("apps", Some("2026-01-01T00:00:00Z"))).await?;
    let request = await_approval_request(&link, Topic::Brake).await?;
    ensure!(request.losses.is_some_and(|losses| losses.count() > 0));

    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved.jsonl");
    let output = accept(&link, &[&format!("--backup={}", file.display()), "--yes"]).await?;
    ensure!(output.code == Some(0), "{output:?}\n{}", daemon.tail());
    ensure!(
        output.stdout.contains("31 keys (deleted)") && output.stdout.contains("Replication continues"),
        "{output:?}"
    );
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    let saved = saved_keys::read_saved_entries(&file);
    ensure!(saved.len() == 31 && saved.iter().all(|(key, _)| !key.starts_with(b"/registry/secrets/")), "{saved:?}");
    Ok(())
}

#[tokio::test]
async fn restored_standby_resumes_after_approval() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let folder = tempfile::tempdir()?;
    fill(&link.primary, &config_keys(20)).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let snapshot = folder.path().join("snapshot.db");
    link.standby.snapshot_save(&snapshot).await?;
    let keys = config_keys(30);
    fill(&link.primary, &keys[20..]).await?;
    link.primary.put(&keys[0], "mistake").await?;
    link.primary.delete(&keys[1]).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    link.standby.restore_in_place(&snapshot).await?;
    let daemon = link.daemon(&[])?;
    let request = await_approval_request(&link, Topic::StandbyRestored).await?;
    ensure!(
        request.losses.is_none() && request.evidence.to_string().contains("the restored checkpoint is from"),
        "{request:?}"
    );
    let file = folder.path().join("saved.jsonl");
    let output = accept(&link, &["--yes", &format!("--backup={}", file.display())]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    let saved = saved_keys::read_saved_entries(&file);
    ensure!(saved.iter().map(|(key, _)| key).eq(&keys[..2]), "{output:?}");
    ensure!(saved[0].1 != "mistake");
    let words = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(words.contains("promoted after the backup was taken, do not approve"), "{words}");
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    await_until("the answer is used up", WAIT_TIMEOUT, || async {
        Ok(stored_approval(&link).await?.map(|given| format!("{given:?}")))
    })
    .await?;
    Ok(())
}

#[tokio::test]
async fn prompt_requires_typing_the_key_count() -> Result<()> {
    let (fixture, daemon) = Fixture::start(5, 12).await?;
    let link = &fixture.link;
    fixture.restore_primary(&daemon).await?;
    let backup = format!("--backup={}", fixture.file("saved.jsonl"));
    let run = async |flag: &str, typed: Option<&str>| {
        let mut args = vec!["accept".to_owned()];
        args.extend(link.flags(&[flag]));
        let mut terminal = Terminal::start(&args)?;
        if let Some(typed) = typed {
            terminal.wait_for("Type 7 to approve this", WAIT_TIMEOUT).await?;
            terminal.type_line(typed)?;
        }
        let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
        anyhow::Ok((status.code(), shown))
    };
    let (code, shown) = run("--backup=-", None).await?;
    ensure!(code == Some(1) && shown.contains("redirect stdout to a file"), "{shown}");
    let (code, shown) = run(&backup, Some("yes")).await?;
    ensure!(code == Some(1) && shown.contains("nothing was approved: the answer was not 7"), "{shown}");
    ensure!(stored_approval(link).await?.is_none() && !Path::new(&fixture.file("saved.jsonl")).exists());
    let (code, shown) = run(&backup, Some("7")).await?;
    ensure!(code == Some(0) && shown.contains("Approved. Replication continues"), "{shown}");
    ensure!(!shown.contains(SECRET));
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn accept_command_refuses_cluster_that_is_not_a_standby() -> Result<()> {
    let (fixture, daemon) = Fixture::start(5, 10).await?;
    let link = &fixture.link;
    fixture.restore_primary(&daemon).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    link.standby.put(&link.keys.role, "primary").await?;
    let output = accept(link, &["--yes", &format!("--backup={}", fixture.file("a"))]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("must be \"standby\""), "{output:?}");
    ensure!(stored_approval(link).await?.is_none() && !Path::new(&fixture.file("a")).exists());
    Ok(())
}

#[tokio::test]
async fn values_saved_on_the_standby_can_be_restored() -> Result<()> {
    let (fixture, daemon) = Fixture::start(5, 10).await?;
    let link = &fixture.link;
    let [there, other, lost] = [1, 2, 20].map(|number| config_keys(30)[number].clone());
    let saved = async |keys: &[&Bytes]| {
        let entries = keys.iter().map(|key| link.keys.saved_entry(key));
        for entry in entries {
            let found = link.standby.get(&entry).await?;
            ensure!(found.is_some(), "{entry:?} is gone");
        }
        let status = json_of(&link.run("status", &["-o", "json"]).await?)?;
        ensure!(status["saved"] == keys.len(), "{status:#}");
        Ok(())
    };
    link.standby.put(link.keys.saved_entry(&there), SECRET).await?;
    link.standby.put(link.keys.saved_entry(&other), "an older value").await?;
    link.standby.put(link.keys.saved_entry(&lost), "lost").await?;
    let status = link.run("status", &[]).await?;
    ensure!(
        status.contains_text("3, saved before they were deleted or replaced: see `etcd-sync restore --saved`"),
        "{status:?}"
    );

    let planned = link.run("restore", &["--saved", "--dry-run"]).await?;
    ensure!(
        planned.stdout.contains("RESTORE on the standby")
            && planned.contains_text("3 values, saved in etcd")
            && !planned.stdout.contains(SECRET)
    );
    saved(&[&there, &other, &lost]).await?;
    let restored = link.run("restore", &["--saved", "--yes"]).await?;
    // One key is skipped, because the standby has it with a different value.
    ensure!(restored.code == Some(1), "{restored:?}");
    for text in ["1  restored", "1  already present", "1  skipped", "2  removed from the saved values"] {
        ensure!(restored.stdout.contains(text), "{restored:?}");
    }
    assert_eq!(link.standby.get(&lost).await?.context("it is not back")?.value, "lost");
    saved(&[&other]).await?;
    // The restored key is local, so the synchronizer keeps it.
    fill(&link.primary, &config_keys(1)).await?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(link.standby.get(&lost).await?.is_some());

    let unconfirmed = link.run("restore", &["--saved", "--discard"]).await?;
    ensure!(unconfirmed.code == Some(1), "{unconfirmed:?}");
    saved(&[&other]).await?;
    let discarded = link.run("restore", &["--saved", "--discard", "--yes"]).await?;
    ensure!(discarded.code == Some(0) && discarded.stdout.contains("Deleted: 1 saved value\n"), "{discarded:?}");
    saved(&[]).await
}
