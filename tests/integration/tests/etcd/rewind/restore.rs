//! `rewind list` and `rewind restore`.

use std::time::Duration;

use anyhow::{Result, ensure};
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_core::link::state::PrimaryContact;
use etcd_sync_harness::compare::{Difference, await_true, dump};
use etcd_sync_harness::exact::Keys;
use etcd_sync_harness::link::{await_ready, registry};
use etcd_sync_harness::saved_keys::read_saved_entries;
use etcd_sync_harness::terminal::Terminal;

use super::*;

pub(super) async fn snapshot(link: &Link) -> Result<Keys> {
    dump(&link.primary.client(), &registry(), 0).await
}

pub(super) async fn ensure_primary_equals(link: &Link, expected: &Keys) -> Result<()> {
    let difference = Difference::between(expected, &snapshot(link).await?);
    ensure!(difference.is_empty(), "{difference}");
    Ok(())
}

#[tokio::test]
async fn command_that_the_list_prints_restores_only_that_burst() -> Result<()> {
    let (shop, other) = (config_maps("shop", 200), config_maps("other", 5));
    let (link, daemon) = start_link(&[&shop[..], &other[..]].concat(), &[]).await?;
    let mut expected = snapshot(&link).await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/configmaps/shop/"]).await?;
    link.primary.delete(&other[0]).await?;
    expected.remove(other[0].as_bytes());
    link.await_caught_up(WAIT_TIMEOUT).await?;
    // Only the stored segments have the values after this.
    link.standby.compact(await_stored(&link).await?).await?;

    let listed = rewind(&link, "list", &["--since=30m"]).await?;
    ensure!(listed.contains_text("200 keys in namespace shop (configmaps: 200)"), "{listed:?}");
    let advice = listed.stdout.lines().find_map(|line| line.trim().strip_prefix("etcd-sync rewind restore "));
    let flags: Vec<&str> = advice.context("the list has no command")?.split(' ').collect();

    let before = link.primary.revision().await?;
    let preview = rewind(&link, "restore", &[&flags[..], &["--dry-run"]].concat()).await?;
    let unconfirmed = rewind(&link, "restore", &flags).await?;
    ensure!(preview.code == Some(0) && preview.contains_text("200 to restore"), "{preview:?}");
    ensure!(unconfirmed.code == Some(1) && link.primary.revision().await? == before, "{unconfirmed:?}");

    let mistyped = rewind(&link, "restore", &[flags[0], flags[1], "--namespace=shpo", "--yes"]).await?;
    ensure!(mistyped.code == Some(1) && mistyped.contains_text("no selected key"), "{mistyped:?}");

    let output = rewind(&link, "restore", &[&flags[..], &["--yes"]].concat()).await?;
    ensure!(output.code == Some(0) && output.contains_text("200 restored"), "{output:?}");
    ensure_primary_equals(&link, &expected).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let texts = [listed.stdout, preview.stdout, output.stdout, output.stderr, daemon.lines().join("\n")];
    ensure!(!texts.iter().any(|text| text.contains("apiVersion")), "a stored value was printed");
    Ok(())
}

#[tokio::test]
async fn edits_are_reverted_only_with_the_flag_and_are_saved_first() -> Result<()> {
    let keys = config_maps("shop", 2);
    let (link, _daemon) = start_link(&keys, &[]).await?;
    link.primary.put(&keys[0], object(&keys[0], "good")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.await_contact(WAIT_TIMEOUT).await?;
    let expected = snapshot(&link).await?;
    // The time has whole seconds. It is unambiguous once the leader has seen the primary unchanged after it.
    let at_ms = UnixMs(now_ms().get().next_multiple_of(1_000));
    await_true("the leader has seen the primary again", WAIT_TIMEOUT, || async {
        let contact = link.standby.get(&link.keys.primary_contact).await?.context("there is no contact")?;
        Ok(serde_json::from_slice::<PrimaryContact>(&contact.value)?.at_ms > at_ms)
    })
    .await?;
    let to = format!("--to={}", common_text::moment(at_ms));
    link.primary.put(&keys[0], object(&keys[0], "bad")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;

    let output = rewind(&link, "restore", &[&to, "--yes"]).await?;
    ensure!(output.contains_text("pass --revert-edits") && output.contains_text("Nothing to restore"), "{output:?}");

    let folder = tempfile::tempdir()?;
    let file = folder.path().join("replaced.jsonl");
    let output =
        rewind(&link, "restore", &[&to, "--yes", "--revert-edits", &format!("--backup={}", file.display())]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    ensure!(read_saved_entries(&file) == [(keys[0].clone().into(), object(&keys[0], "bad").into())]);
    ensure_primary_equals(&link, &expected).await
}

#[tokio::test]
async fn description_is_restored_unless_a_hub_derives_it() -> Result<()> {
    let [written, derived] =
        ["written", "derived"].map(|name| format!("/registry/apps.clusternet.io/descriptions/child/{name}"));
    let (link, _daemon) = start_link(std::slice::from_ref(&written), &[]).await?;
    let metadata = json!({"name": "derived", "uid": "1", "labels": {"apps.clusternet.io/subs.name": "shop"}});
    link.primary.put(&derived, json!({"apiVersion": "v1", "kind": "Any", "metadata": metadata}).to_string()).await?;
    let to = to_now(&link).await?;
    for key in [&written, &derived] {
        link.primary.delete(key).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;

    let output = rewind(&link, "restore", &[&to, "--yes"]).await?;
    ensure!(link.primary.get(&written).await?.is_some() && link.primary.get(&derived).await?.is_none(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn key_that_changes_after_the_plan_is_not_overwritten() -> Result<()> {
    let keys = config_maps("shop", 4);
    let (link, _daemon) = start_link(&keys, &[]).await?;
    let to = to_now(&link).await?;
    for key in &keys[..3] {
        link.primary.delete(key).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;

    let mut terminal = Terminal::start(&arguments(&link, "restore", &[&to]))?;
    terminal.wait_for("write them to the primary", WAIT_TIMEOUT).await?;
    link.primary.put(&keys[1], "created after the plan").await?;
    terminal.type_line("3")?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(status.code() == Some(1) && shown.contains("changed after the plan"), "{shown}");
    ensure!(link.primary.get(&keys[1]).await?.is_some_and(|kv| kv.value == "created after the plan"));
    ensure!(snapshot(&link).await?.len() == keys.len(), "the other keys were not restored:\n{shown}");
    Ok(())
}

#[tokio::test]
async fn nothing_is_restored_into_a_namespace_that_is_deleted_during_the_prompt() -> Result<()> {
    let keys = ["/registry/namespaces/shop".to_owned(), config_maps("shop", 1).remove(0)];
    let (link, _daemon) = start_link(&keys, &[]).await?;
    let to = to_now(&link).await?;
    link.primary.delete(&keys[1]).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;

    let mut terminal = Terminal::start(&arguments(&link, "restore", &[&to]))?;
    terminal.wait_for("write them to the primary", WAIT_TIMEOUT).await?;
    link.primary.delete(&keys[0]).await?;
    terminal.type_line("1")?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(status.code() == Some(1) && shown.contains("the namespace or CRD is gone"), "{shown}");
    ensure_primary_equals(&link, &Keys::new()).await
}

#[tokio::test]
async fn time_after_the_synchronizer_stopped_is_refused_and_its_advice_restores() -> Result<()> {
    let keys = config_maps("shop", 2);
    let (link, daemon) = start_link(&keys, &[]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    // A time is trusted for two seconds after the last contact with the primary, and has whole seconds.
    tokio::time::sleep(Duration::from_millis(3_100)).await;
    let time = format!("--to={}", common_text::moment(now_ms()));
    link.primary.delete(&keys[0]).await?;

    let refused = rewind(&link, "restore", &[&time, "--yes"]).await?;
    ensure!(refused.code == Some(1) && link.primary.get(&keys[0]).await?.is_none(), "{refused:?}");
    let advice = refused.stderr.split_whitespace().find(|word| word.starts_with("revision:"));
    let output = rewind(&link, "restore", &["--to", advice.with_context(|| format!("{refused:?}"))?, "--yes"]).await?;
    ensure!(output.code == Some(0) && output.contains_text("has not applied the primary's later"), "{output:?}");
    ensure!(link.primary.get(&keys[0]).await?.is_some());
    Ok(())
}

#[tokio::test]
async fn yes_does_not_confirm_credentials_or_jobs() -> Result<()> {
    // The primary has no Secret that could prove its encryption.
    const NO_SECRETS: &str = "--allow-unproved-encryption";
    let keys = ["configmaps", "secrets", "rolebindings", "jobs"].map(|resource| format!("/registry/{resource}/shop/a"));
    let (link, _daemon) = start_link(&keys, &[]).await?;
    let to = to_now(&link).await?;
    for key in &keys {
        link.primary.delete(key).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;

    for (flags, missing) in [(&[][..], "--credentials=restore"), (&["--credentials=restore"], "--jobs=restore")] {
        let output = rewind(&link, "restore", &[&[&to[..], "--yes", NO_SECRETS], flags].concat()).await?;
        ensure!(output.code == Some(1) && output.contains_text(missing), "{output:?}");
        ensure!(snapshot(&link).await?.is_empty(), "the refused command has changed the primary");
    }
    let output = rewind(&link, "restore", &[&to, "--yes", "--credentials=skip", "--jobs=restore"]).await?;
    let restored: Vec<_> = snapshot(&link).await?.into_keys().collect();
    ensure!(output.code == Some(0) && restored == [keys[0].clone(), keys[3].clone()], "{restored:?}: {output:?}");
    Ok(())
}

#[tokio::test]
async fn restore_releases_the_brake_with_the_keys_that_it_stopped_and_those_that_passed() -> Result<()> {
    let keys = config_maps("shop", 60);
    let volume = "/registry/persistentvolumes/data".to_owned();
    let (link, daemon) = start_link(&[&keys[..], std::slice::from_ref(&volume)].concat(), &["--brake-keys=30"]).await?;
    ensure!(link.standby.get(link.keys.waiting_entry(volume.as_bytes())).await?.is_some(), "the volume does not wait");
    let mut expected = snapshot(&link).await?;
    for key in &keys[..10] {
        link.primary.delete(key).await?;
    }
    // These changes come after the first deletion, and must return too.
    for key in [&keys[10], &config_maps("new", 1)[0]] {
        link.primary.put(key, object(key, "later")).await?;
    }
    expected.extend(snapshot(&link).await?);
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/"]).await?;
    await_ready(&daemon, 503, "etcd-sync rewind restore", WAIT_TIMEOUT).await?;
    await_brake(&link, &daemon).await?;

    let output = rewind(&link, "restore", &["--yes"]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    ensure_primary_equals(&link, &expected).await?;
    daemon.wait_line("the brake is released", WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await
}

#[tokio::test]
async fn restore_after_the_brake_asks_about_the_deletions_of_other_prefixes() -> Result<()> {
    let scope = ["--prefix=none", "--plain-prefix=/routes/", "--plain-prefix=/tokens/"];
    let tokens = ["/tokens/revoked"];
    let routes = (0..20).map(|number| format!("/routes/{number}"));
    let keys: Vec<String> = routes.chain(tokens.map(str::to_owned)).collect();
    let (link, daemon) = start_link(&keys, &scope).await?;
    for key in tokens.into_iter().chain(["/routes/0"]) {
        link.primary.delete(key).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.etcdctl(&["del", "--prefix", "/routes/"]).await?;
    await_brake(&link, &daemon).await?;

    let restore = async |flags: &[&str]| rewind(&link, "restore", &[&scope[..], flags].concat()).await;
    for (flag, code) in [("--dry-run", 0), ("--yes", 1)] {
        let output = restore(&[flag]).await?;
        let advice = "pass `--below=/routes/`. To restore everything, pass `--below=/routes/ --below=/tokens/`";
        ensure!(output.code == Some(code) && output.contains_text(advice), "{output:?}");
    }
    let everything = restore(&["--dry-run", "--below=/routes/", "--below=/tokens/", "--limit=30"]).await?;
    ensure!(keys.iter().all(|key| everything.stdout.contains(key)), "{everything:?}");
    let output = restore(&["--yes", "--below=/routes/"]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    for key in &keys {
        ensure!(link.primary.get(key).await?.is_some() == (key != "/tokens/revoked"), "{key}");
    }
    daemon.wait_line("the brake is released", WAIT_TIMEOUT).await.map(drop)
}
