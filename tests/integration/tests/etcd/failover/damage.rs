//! Other clients change the standby after the primary has failed.

use anyhow::{Result, ensure};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::terminal::Terminal;

use super::*;

fn object(kind: &str, uid: &str, more: &str) -> String {
    format!(
        r#"{{"apiVersion":"example.com/v1","kind":"{kind}","metadata":{{"name":"x","uid":"{uid}"{more}}},"spec":{{"size":1}}}}"#
    )
}

/// A failover repairs a deletion mark and a deleted owner from the standby alone. It reports an edit, and keeps it.
#[tokio::test]
async fn failover_repairs_deletions_from_the_history_of_the_standby() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let owned = r#","ownerReferences":[{"apiVersion":"example.com/v1","kind":"Widget","name":"x","uid":"u-1"}]"#;
    let (namespace, inside) = ("/registry/namespaces/billing", "/registry/configmaps/billing/one");
    let (owner, dependent) = ("/registry/example.com/widgets/apps/owner", "/registry/configmaps/apps/of-owner");
    let edited = "/registry/example.com/widgets/apps/edited";
    let objects = [
        (namespace, object("Namespace", "n-1", "")),
        (inside, object("ConfigMap", "c-1", "")),
        (owner, object("Widget", "u-1", "")),
        (dependent, object("ConfigMap", "c-2", owned)),
        (edited, object("Widget", "u-2", "")),
    ];
    for (key, value) in &objects {
        link.primary.put(key, value).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.standby.put("/registry/configmaps/apps/mine", object("ConfigMap", "c-3", "")).await?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let repair = async |more: &[&str]| {
        let mut args = vec!["repair".to_owned()];
        args.extend(link.flags(more));
        run_command_with(&args, &[], WAIT_TIMEOUT).await
    };
    let dry_run_output = repair(&["--dry-run"]).await?;
    ensure!(dry_run_output.is_complete(), "{dry_run_output:?}");

    let marked = object("Namespace", "n-1", r#","deletionTimestamp":"2026-01-02T03:04:05Z""#);
    link.standby.put(namespace, marked).await?;
    link.standby.delete(owner).await?;
    link.standby.delete("/registry/configmaps/apps/mine").await?;
    link.standby.put(edited, object("Widget", "u-2", "").replace("\"size\":1", "\"size\":2")).await?;
    let before = link.synchronized_state().await?;
    let plan = run(&link, "failover", folder.path(), &["--dry-run", "--accept-unchecked"]).await?;
    for part in [
        format!("{namespace}: marked for deletion"),
        format!("{owner}: deleted"),
        format!("{edited}: edited"),
        "repair 2 keys from the standby's history".to_owned(),
    ] {
        ensure!(plan.code == Some(0) && plan.contains_text(&part), "{part}: {plan:?}");
    }
    ensure!(!plan.stdout.contains("apps/mine"), "the standby's own key is missed: {plan:?}");
    ensure!(link.synchronized_state().await? == before, "the dry run has written");

    let done = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(done.is_complete() && done.contains_text("2 keys repaired"), "{done:?}");
    ensure!(!done.contains_text("deleted or marked for deletion on the standby"), "a repaired key is a loss: {done:?}");
    for (key, value) in &objects {
        let is_back = link.standby.get(key).await?.is_some_and(|kv| kv.value == value.as_bytes());
        ensure!(is_back == (*key != edited), "{key} is wrong: {done:?}");
    }
    let late = repair(&["--yes"]).await?;
    ensure!(late.code == Some(1), "a promoted cluster is no standby: {late:?}");
    Ok(())
}

/// The leader's watch lags: it records new local keys after others have already changed them, and then it dies.
#[tokio::test]
async fn repair_ignores_standby_only_objects_even_if_leader_watch_lagged() -> Result<()> {
    let [copy, edited, replaced, deleted] =
        ["copy", "edited", "replaced", "deleted"].map(|name| format!("/registry/configmaps/apps/{name}"));
    let value = |uid, size| object("ConfigMap", uid, "").replace("\"size\":1", &format!("\"size\":{size}"));
    let (link, daemon) = start_caught_up_link().await?;
    link.primary.put(&copy, value("copy", 1)).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    kill_leader(&link, &daemon).await?;
    for key in [&edited, &replaced, &deleted] {
        link.standby.put(key, value("local", 1)).await?;
    }
    let seen = link.standby.revision().await?;
    for key in [&copy, &replaced, &deleted] {
        link.standby.delete(key).await?;
    }
    link.standby.put(&edited, value("local", 2)).await?;
    link.standby.put(&replaced, value("second", 1)).await?;
    let checkpoint = Checkpoint { seen: StandbyRevision(seen), ..link.checkpoint().await?.context("no checkpoint")? };
    let entries = [&edited, &replaced].map(|key| (link.keys.local_entry(key.as_bytes()), Default::default()));
    let writes = entries.into_iter().chain([(link.keys.checkpoint.clone(), checkpoint.encode())]);
    let success = writes.map(|(key, value)| Op::Put { key, value, lease: 0 }).collect();
    link.standby.client().txn(Txn { success, ..Txn::default() }).await?;

    let repaired = link.run("repair", &["--yes"]).await?;
    ensure!(repaired.is_complete(), "{repaired:?}");
    for (key, expected) in [
        (copy, Some(value("copy", 1))),
        (edited, Some(value("local", 2))),
        (replaced, Some(value("second", 1))),
        (deleted, None),
    ] {
        let found = link.standby.get(&key).await?.map(|kv| kv.value);
        ensure!(found == expected.map(Into::into), "{key} is wrong: {repaired:?}");
    }
    Ok(())
}

#[tokio::test]
async fn key_deleted_on_standby_during_confirmation_prompt_blocks_promotion() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let args = command(&link, "failover", folder.path(), &["--accept-unchecked"]);
    let mut terminal = Terminal::start(&args)?;
    terminal.wait_for("Type failover to continue", WAIT_TIMEOUT).await?;
    let key = config_keys(1).remove(0);
    link.standby.delete(&key).await?;
    terminal.type_line("failover")?;
    let (status, printed) = terminal.wait(WAIT_TIMEOUT).await?;
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(
        status.code() == Some(1) && printed.contains("another client deleted 1 key on this standby after"),
        "{printed}"
    );
    ensure!(role(&link.standby, &link).await? == "standby", "{printed}");
    // The second attempt adds the repair to the run.
    let done = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(done.is_complete() && link.standby.get(&key).await?.is_some(), "{done:?}");
    ensure!(journal(&link).await?.len() == 1, "{done:?}");
    Ok(())
}

/// A repaired key is not local, so it follows the primary again after the outage.
#[tokio::test]
async fn key_repaired_during_outage_is_replicated_again_after_primary_recovers() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let key = "/registry/configmaps/apps/one";
    link.primary.put(key, "1").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    kill_leader(&link, &daemon).await?;
    link.standby.delete(key).await?;
    let mut args = vec!["repair".to_owned(), "--yes".to_owned()];
    args.extend(link.standby.flags(etcd_sync_pair::Side::Standby));
    let repaired = run_command_with(&args, &[], WAIT_TIMEOUT).await?;
    ensure!(repaired.is_complete() && link.standby.get(key).await?.is_some(), "{repaired:?}");
    let _daemon = link.daemon(&[])?;
    link.primary.delete(key).await?;
    await_true("its deletion arrives", WAIT_TIMEOUT, || async { Ok(link.standby.get(key).await?.is_none()) }).await?;
    link.await_equal(WAIT_TIMEOUT).await
}
