//! Changes between the plan and the deletion.

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync::tested::{PruneResult, deletion_txn};
use etcd_sync_core::link::state::{ROLE_PRIMARY, ROLE_STANDBY};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::terminal::Terminal;

use super::{SECRET, link, standby_contents};

const PROMPT: &str = "Type the number of keys (4) to delete them";

fn key(number: usize) -> Bytes {
    format!("/registry/configmaps/apps/surplus-{number}").into()
}

/// Starts a prune of four surplus keys and waits for its prompt.
async fn prune_at_prompt(link: &Link, more: &[&str]) -> Result<Terminal> {
    for number in 0..4 {
        link.standby.put(key(number), SECRET).await?;
    }
    let mut args = vec!["prune".to_owned()];
    args.extend(link.flags(more));
    let terminal = Terminal::start(&args)?;
    terminal.wait_for(PROMPT, WAIT_TIMEOUT).await?;
    Ok(terminal)
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_changed_since_plan_are_kept() -> Result<()> {
    let link = link(2).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved");
    let mut terminal = prune_at_prompt(&link, &[&format!("--backup={}", file.display())]).await?;
    ensure!(!file.exists(), "saved before anybody said so");
    link.standby.put(key(0), "changed since").await?;
    link.primary.put(key(1), SECRET).await?;
    link.standby.delete(key(2)).await?;
    terminal.type_line("4")?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    assert_eq!(status.code(), Some(1), "{shown}");
    for line in [
        "Deleted: 1 (saved in ",
        "Already deleted by the garbage collector or another client: 1",
        "Not deleted: 2",
        "/registry/configmaps/apps/surplus-0  (changed since the plan",
        "/registry/configmaps/apps/surplus-1  (the primary has it now",
    ] {
        ensure!(shown.contains(line), "{line:?} is not in:\n{shown}");
    }
    ensure!(!shown.contains(SECRET), "a value is on the screen");
    let changed = link.standby.get(key(0)).await?;
    assert_eq!(changed.map(|kv| kv.value), Some(Bytes::from_static(b"changed since")));
    let keys_exist = [link.standby.get(key(1)).await?.is_some(), link.standby.get(key(3)).await?.is_some()];
    assert_eq!(keys_exist, [true, false]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn declined_confirmation_deletes_nothing() -> Result<()> {
    let link = link(2).await?;
    for answer in ["yes", "3", "", "44"] {
        let mut terminal = prune_at_prompt(&link, &[]).await?;
        let before = standby_contents(&link).await?;
        terminal.type_line(answer)?;
        let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
        assert_eq!(status.code(), Some(1), "{shown}");
        ensure!(shown.contains("nothing was deleted: the answer was not 4"), "{shown}");
        ensure!(standby_contents(&link).await? == before, "{answer:?} deleted something");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn promotion_after_plan_stops_prune() -> Result<()> {
    let link = link(2).await?;
    let folder = tempfile::tempdir()?;
    let mut terminal =
        prune_at_prompt(&link, &[&format!("--backup={}", folder.path().join("saved").display())]).await?;
    link.standby.put(&link.keys.role, ROLE_PRIMARY).await?;
    let before = standby_contents(&link).await?;
    terminal.type_line("4")?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    assert_eq!(status.code(), Some(2), "{shown}");
    ensure!(shown.contains("after deleting 0 keys") && shown.contains("The cluster was promoted"), "{shown}");
    ensure!(standby_contents(&link).await? == before, "something was deleted from a promoted cluster");
    Ok(())
}

/// The key or the role changes after the plan was made, so only the transaction's compares can detect it.
#[tokio::test(flavor = "multi_thread")]
async fn delete_transaction_fails_if_key_or_role_changed() -> Result<()> {
    let link = link(2).await?;
    let client = link.standby.client();
    let delete_at = async |revision| {
        anyhow::Ok(PruneResult::from_reply(&client.txn(deletion_txn(&link.keys, &key(0), revision)).await?))
    };
    assert_eq!(delete_at(7).await?, Ok(PruneResult::Gone));
    let planned = link.standby.put(key(0), "planned").await?;
    let changed = link.standby.put(key(0), "changed").await?;
    assert_eq!(delete_at(planned).await?, Ok(PruneResult::Changed));
    link.standby.put(&link.keys.role, ROLE_PRIMARY).await?;
    ensure!(delete_at(changed).await?.is_err() && link.standby.get(key(0)).await?.is_some());
    link.standby.put(&link.keys.role, ROLE_STANDBY).await?;
    link.standby.put(link.keys.local_entry(&key(0)), "").await?;
    assert_eq!(delete_at(changed).await?, Ok(PruneResult::Deleted));
    ensure!(
        link.standby.get(key(0)).await?.is_none() && link.standby.get(link.keys.local_entry(&key(0))).await?.is_none()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_created_since_plan_are_not_overwritten() -> Result<()> {
    let link = link(2).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved").display().to_string();
    let mut pruning = prune_at_prompt(&link, &[&format!("--backup={file}")]).await?;
    pruning.type_line("4")?;
    assert_eq!(pruning.wait(WAIT_TIMEOUT).await?.0.code(), Some(0));
    let mut args = vec!["restore".to_owned()];
    args.extend(link.flags(&[&file]));
    let mut terminal = Terminal::start(&args)?;
    terminal.wait_for("Type the number of keys (4) to restore them", WAIT_TIMEOUT).await?;
    link.standby.put(key(0), "made since").await?;
    link.standby.put(key(1), SECRET).await?;
    link.primary.put(key(2), "the primary's").await?;
    terminal.type_line("4")?;
    terminal.wait_for("Type the number of keys (3) to restore them", WAIT_TIMEOUT).await?;
    terminal.type_line("3")?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    assert_eq!(status.code(), Some(1), "{shown}");
    for line in ["1  restored", "2  NOT restored: changed after the plan", "1  skipped: the primary has the key"] {
        ensure!(shown.contains(line), "{line:?} is not in:\n{shown}");
    }
    let made = link.standby.get(key(0)).await?;
    assert_eq!(made.map(|kv| kv.value), Some(Bytes::from_static(b"made since")));
    ensure!(link.standby.get(key(2)).await?.is_none(), "restored a key that the primary has");
    Ok(())
}
