//! `etcd-sync prune` and `restore` with the real program: what is deleted is saved before, and comes back byte for byte.

mod changes;
mod families;
mod guards;
mod kill;
mod own_objects;
mod running_daemon;
mod trust;

use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_harness::compare::dump;
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, config_keys, registry};
use serde_json::{Value, json};

/// Part of every value in these tests. It must never appear in output.
const SECRET: &str = "hunter2";

/// A synchronized link whose daemon is stopped.
async fn link(key_count: usize) -> Result<Link> {
    let (link, daemon) = start_link_with_daemon(key_count).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    Ok(link)
}

async fn start_link_with_daemon(key_count: usize) -> Result<(Link, Daemon)> {
    fill_and_synchronize(Link::start(ClusterOptions::default(), ClusterOptions::default()).await?, key_count).await
}

async fn fill_and_synchronize(link: Link, key_count: usize) -> Result<(Link, Daemon)> {
    for key in config_keys(key_count) {
        link.primary.put(&key, "mirrored").await?;
    }
    let daemon = link.daemon(&["--checkpoint-interval=100ms"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    Ok((link, daemon))
}

async fn run(link: &Link, command: &str, more: &[&str]) -> Result<Output> {
    let mut args = vec![command.to_owned()];
    args.extend(link.flags(more));
    let output = run_command(&args).await?;
    for text in [&output.stdout, &output.stderr] {
        ensure!(!text.contains(SECRET), "a value is in an output of {command}");
    }
    Ok(output)
}

fn json_of(output: &Output) -> Result<Value> {
    serde_json::from_str(&output.stdout).with_context(|| format!("no JSON: {}{}", output.stdout, output.stderr))
}

async fn standby_contents(link: &Link) -> Result<Vec<(Bytes, Bytes)>> {
    let all = dump(&link.standby.client(), &registry(), 0).await?;
    Ok(all.into_values().map(|kv| (kv.key, kv.value)).collect())
}

/// Creates six surplus keys with binary values, and two filtered keys that must never be pruned.
async fn create_surplus_keys(link: &Link) -> Result<Vec<Bytes>> {
    let mut surplus = vec![Bytes::from_static(b"/registry/configmaps/apps/\xff\\odd\x00")];
    surplus.extend((0..5).map(|i| Bytes::from(format!("/registry/configmaps/apps/surplus-{i}"))));
    for key in &surplus {
        link.standby.put(key, [SECRET.as_bytes(), b"\x00\xfe", key].concat()).await?;
    }
    link.standby.put("/registry/configmaps/kube-system/own", SECRET).await?;
    link.standby.put("/registry/minions/own", SECRET).await?;
    Ok(surplus)
}

#[tokio::test(flavor = "multi_thread")]
async fn pruned_values_are_restored_byte_for_byte() -> Result<()> {
    let link = link(5).await?;
    let surplus = create_surplus_keys(&link).await?;
    let before = standby_contents(&link).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved.jsonl");
    let backup = format!("--backup={}", file.display());

    let planned = run(&link, "prune", &["--dry-run"]).await?;
    assert_eq!(planned.code, Some(0), "{}", planned.stderr);
    ensure!(planned.stdout.contains("6 of 6 surplus keys of pair default are selected"), "{}", planned.stdout);
    ensure!(planned.stdout.contains("/registry/configmaps/apps/\\xff\\\\odd\\x00\n"), "{}", planned.stdout);
    let unconfirmed = run(&link, "prune", &[&backup]).await?;
    assert_eq!(unconfirmed.code, Some(1));
    ensure!(unconfirmed.stderr.contains("no terminal to ask on"), "{}", unconfirmed.stderr);
    ensure!(standby_contents(&link).await? == before && !file.exists(), "something was done without a word");

    let pruned = run(&link, "prune", &[&backup, "--yes"]).await?;
    assert_eq!(pruned.code, Some(0), "{}{}", pruned.stdout, pruned.stderr);
    ensure!(pruned.stdout.contains("Deleted: 6 (saved in "), "{}", pruned.stdout);
    let remaining_keys: Vec<_> = before.iter().filter(|(key, _)| !surplus.contains(key)).cloned().collect();
    ensure!(standby_contents(&link).await? == remaining_keys, "not exactly the surplus keys are gone");
    assert_eq!(std::fs::metadata(&file)?.permissions().mode() & 0o7777, 0o600);
    let check = run(&link, "check", &[]).await?;
    assert_eq!(check.code, Some(0), "{}", check.stdout);

    let path = file.display().to_string();
    let planned = run(&link, "restore", &[&path, "--dry-run"]).await?;
    assert_eq!(planned.code, Some(0), "{}", planned.stderr);
    ensure!(
        planned.stdout.contains("6  to restore") && standby_contents(&link).await? == remaining_keys,
        "{}",
        planned.stdout
    );
    let unconfirmed = run(&link, "restore", &[&path]).await?;
    ensure!(
        unconfirmed.code == Some(1) && standby_contents(&link).await? == remaining_keys,
        "restored without confirmation"
    );
    let restored = run(&link, "restore", &[&path, "--yes"]).await?;
    assert_eq!(restored.code, Some(0), "{}{}", restored.stdout, restored.stderr);
    ensure!(standby_contents(&link).await? == before, "not everything is back byte for byte");
    let rerun_output = json_of(&run(&link, "restore", &[&path, "--yes", "-o", "json"]).await?)?;
    assert_eq!(rerun_output["plan"], json!([{ "state": "same", "count": 6, "keys": rerun_output["plan"][0]["keys"] }]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_selected_keys_are_pruned() -> Result<()> {
    let link = link(2).await?;
    create_surplus_keys(&link).await?;
    link.standby.put("/registry/secrets/shop/a", SECRET).await?;
    link.standby.put("/registry/namespaces/shop", SECRET).await?;
    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}", folder.path().join("a").display());
    let odd = r"--key=/registry/configmaps/apps/\xff\\odd\x00";
    let output =
        run(&link, "prune", &[&backup, odd, "--key=/registry/configmaps/team-a/settings-0000", "--yes"]).await?;
    assert_eq!(output.code, Some(0), "{}{}", output.stdout, output.stderr);
    ensure!(output.stdout.contains("Not surplus, so not selected: /registry/configmaps/team-a/settings-0000"));
    ensure!(output.stdout.contains("Deleted: 1 "), "{}", output.stdout);
    let plan = json_of(&run(&link, "prune", &["--namespace=shop", "-o", "json", "--dry-run"]).await?)?;
    let keys: Vec<&Value> = plan["plan"]["keys"].as_array().into_iter().flatten().map(|key| &key["key"]).collect();
    assert_eq!(keys, [&json!("/registry/namespaces/shop"), &json!("/registry/secrets/shop/a")]);
    assert_eq!(plan["plan"]["warnings"][0]["kind"], "namespace");
    let backup = format!("--backup={}", folder.path().join("b").display());
    let output = run(&link, "prune", &[&backup, "--below=/registry/secrets/", "--yes", "-o", "json"]).await?;
    let report = json_of(&output)?;
    assert_eq!((&report["result"]["deleted"], &report["refused"]), (&json!(1), &json!(null)));
    // These values are not Kubernetes objects, so they have no creation time.
    let report = json_of(&run(&link, "prune", &["--older-than=1h", "--yes", "-o", "json"]).await?)?;
    assert_eq!((&report["plan"]["selected"], &report["plan"]["ageUnknown"]), (&json!(0), &json!(6)));
    // Keys created while no daemon ran count as local, although the ledger lacks them.
    for (origin, count) in [("--origin=leftover", 0), ("--origin=local", 6), ("--origin=all", 6)] {
        let report = json_of(&run(&link, "prune", &[origin, "--dry-run", "-o", "json"]).await?)?;
        assert_eq!(report["plan"]["selected"], count, "{origin}");
    }
    Ok(())
}
