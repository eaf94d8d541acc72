//! Failover after the loss of the primary.

use anyhow::{Result, ensure};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_harness::link::config_keys;
use etcd_sync_harness::ports;
use etcd_sync_model::journal::{Loss, State};
use etcd_sync_pair::Side;

use super::*;

#[tokio::test]
async fn a_failover_says_what_is_lost_and_promotes() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let output = run(&link, "failover", folder.path(), &["--yes"]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("lose its writes"), "the primary lives: {output:?}");
    link.await_contact(WAIT_TIMEOUT).await?;
    let seen = link.primary.revision().await?;
    // Writes after the synchronizer's death are lost.
    kill_leader(&link, &daemon).await?;
    let mut written = Vec::new();
    for key in config_keys(3) {
        written.push((key.clone(), link.primary.put(&key, "never arrives").await?));
    }
    link.primary.kill_all()?;
    let output = run(&link, "switchover", folder.path(), &["--yes"]).await?;
    let advises_failover =
        output.stderr.contains("STATE: primary-down") && output.contains_text("etcd-sync failover --");
    ensure!(output.code == Some(1) && advises_failover, "{output:?}");
    let output = run(&link, "failover", folder.path(), &["--yes"]).await?;
    ensure!(
        output.code == Some(1) && output.stderr.contains("--accept-unchecked"),
        "no comparison has run: {output:?}"
    );
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    assert_fits(&output.stdout)?;
    // No comparison has run, so the loss report is incomplete.
    let unknown = " UTC may be lost. Their number is unknown.";
    let is_loss = |line: &str| line.starts_with("Writes after ") && line.ends_with(unknown);
    ensure!(output.stdout.lines().any(is_loss), "{}", output.stdout);
    let runs = journal(&link).await?;
    let loss: Loss = runs[0].account().position.context("the loss is not recorded")?;
    ensure!(
        (loss.applied_revision, loss.offset) == (PrimaryRevision(seen), 0),
        "{loss:?}, and the primary was at {seen}"
    );
    for (key, revision) in written {
        let is_on_standby = link.standby.get(&key).await?.is_some_and(|kv| kv.value == "never arrives");
        ensure!(
            is_on_standby == (PrimaryRevision(revision) <= loss.applied_revision),
            "{key:?} of revision {revision}: {loss:?}"
        );
    }
    ensure!(runs[0].state == State::Completed);
    ensure!(role(&link.standby, &link).await? == "primary");
    // `journal` works without the primary's endpoints.
    let mut args = vec!["journal".to_owned(), runs[0].id.clone()];
    args.extend(link.standby.flags(Side::Standby));
    let shown = run_command_with(&args, &[], WAIT_TIMEOUT).await?;
    ensure!(shown.is_complete() && shown.stdout.contains(unknown), "{shown:?}");
    assert_fits(&shown.stdout)
}

/// The garbage collector would delete the dependents of a missing owner.
#[tokio::test]
async fn missed_keys_block_failover_and_dependents_are_listed() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let machine = "/registry/platform.tkestack.io/machines/m-1";
    let dependent = "/registry/configmaps/team-a/of-machine";
    let object = |kind: &str, uid: &str, owner: &str| {
        format!(
            r#"{{"apiVersion":"example.com/v1","kind":"{kind}","metadata":{{"name":"x","uid":"{uid}","ownerReferences":[{owner}]}}}}"#
        )
    };
    let owner = r#"{"apiVersion":"platform.tkestack.io/v1","kind":"Machine","name":"m-1","uid":"u-1"}"#;
    link.primary.put(dependent, object("ConfigMap", "u-2", owner)).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    // Kill the leader, so that the owner never arrives.
    kill_leader(&link, &daemon).await?;
    link.primary.put(machine, object("Machine", "u-1", "")).await?;
    for content in ["1", "2"] {
        link.primary.put("/registry/configmaps/kube-system/unheard", content).await?;
    }
    let monitor = link.monitor(&["--check-interval=1s"])?;
    // Without a leader, the monitor compares at the latest revision.
    let head = format!("\"primaryRevision\": {}", link.primary.revision().await?);
    await_until("the monitor has seen it", WAIT_TIMEOUT, || async {
        let (status, body) = monitor.http("/check?last=1&format=json").await?;
        Ok((status != 200 || !body.contains("\"missed\": 1") || !body.contains(&head)).then_some(body))
    })
    .await?;
    link.primary.kill_all()?;
    let before = link.synchronized_state().await?;
    let monitor = format!("--monitor=http://127.0.0.1:{}", monitor.port());

    let output = run(&link, "failover", folder.path(), &["--yes", &monitor]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("keys missed: 1"), "{output:?}");
    assert_fits(&output.stdout)?;
    // Only the monitor saw the writes made after the synchronizer died.
    let printed = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(printed.contains("The primary was 3 revisions ahead"), "{printed}");
    for part in
        ["MISSED on this standby", machine, "DESTROYED", dependent, "DESTROYS VIRTUAL MACHINES", "--accept-missing 1"]
    {
        ensure!(output.stdout.contains(part), "no {part:?} in {}", output.stdout);
    }
    let output = run(&link, "failover", folder.path(), &["--yes", &monitor, "--accept=check"]).await?;
    let reported = "--accept does not cover missed keys; pass --accept-missing 1";
    ensure!(output.code == Some(1) && output.stderr.contains(reported), "{output:?}");
    let output =
        run(&link, "failover", folder.path(), &["--yes", &monitor, "--accept-missing=2", "-o", "json"]).await?;
    ensure!(output.code == Some(1), "another number was taken: {output:?}");
    let refused = json(&output)?;
    ensure!(refused["missing"]["doomed"] == serde_json::json!([dependent]), "{refused:#}");
    ensure!(
        link.synchronized_state().await? == before && journal(&link).await?.is_empty(),
        "a refused failover left something"
    );

    let output = run(&link, "failover", folder.path(), &["--yes", &monitor, "--accept-missing=1"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure!(role(&link.standby, &link).await? == "primary");
    Ok(())
}

/// The primary fails during a switchover.
#[tokio::test]
async fn switchover_can_be_abandoned_for_failover_if_primary_dies() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let stop = format!("--stop-writers-command=touch {0}/asked; exec sleep 30", folder.path().display());
    let args = command(&link, "switchover", folder.path(), &["--yes", &stop, "--writers-timeout=5s"]);
    let switchover = tokio::spawn(async move { run_command_with(&args, &[], WAIT_TIMEOUT).await });
    await_step(&link, Step::StopWriters, false).await?;
    link.primary.kill_all()?;
    let output = switchover.await??;
    ensure!(output.code == Some(1), "{output:?}");
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("--abandon"), "{output:?}");
    let output = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(output.is_complete() && output.stdout.contains("could not be cleared"), "{output:?}");
    assert_fits(&output.stdout)?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure!(role(&link.standby, &link).await? == "primary");
    drop(daemon);
    Ok(())
}

#[tokio::test]
async fn failover_is_refused_while_synchronizer_still_receives_from_primary() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    link.await_contact(WAIT_TIMEOUT).await?;
    let folder = tempfile::tempdir()?;
    // Without the recorded addresses, as after an earlier release, the command cannot reach etcd at all.
    link.standby.delete(&link.keys.primary_addresses).await?;
    let closed_port = ports::free(1)?[0];
    let mut args = vec!["failover".to_owned(), format!("--primary-endpoints=http://127.0.0.1:{closed_port}")];
    args.extend(link.standby.flags(Side::Standby));
    args.extend(["--yes".to_owned(), "--accept-unchecked".to_owned()]);
    args.push(format!("--journal-folder={}", folder.path().display()));
    let output = run_command_with(&args, &[], WAIT_TIMEOUT).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("the synchronizer still receives from it"), "{output:?}");
    ensure!(role(&link.standby, &link).await? == "standby" && journal(&link).await?.is_empty());
    Ok(())
}
