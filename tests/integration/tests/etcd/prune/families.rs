//! An owner and its dependents are restored together, even if encrypted.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kms_plugin::KmsPlugin;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::terminal::Terminal;
use serde_json::json;

use super::{SECRET, json_of, link, run};

/// An owner and two dependents, whose keys sort before the owner's.
const FAMILY: [(&str, bool); 3] = [
    ("/registry/configmaps/apps/a", true),
    ("/registry/configmaps/apps/b", true),
    ("/registry/configmaps/apps/owner", false),
];

fn object(key: &str, owned: bool) -> Result<Vec<u8>> {
    let name = key.rsplit('/').next().context("a key has parts")?;
    let owner = json!({ "apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": "uid-owner" });
    let owners = if owned { json!([owner]) } else { json!([]) };
    let metadata =
        json!({ "name": name, "namespace": "apps", "uid": format!("uid-{name}"), "ownerReferences": owners });
    let whole = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "a": SECRET } });
    Ok(serde_json::to_vec(&whole)?)
}

async fn revisions(link: &Link) -> Result<Vec<Option<Revision>>> {
    let mut found = Vec::new();
    for (key, _) in FAMILY {
        found.push(link.standby.get(key).await?.map(|kv| kv.mod_revision));
    }
    Ok(found)
}

#[tokio::test(flavor = "multi_thread")]
async fn kms_encrypted_owner_and_dependents_are_restored_together() -> Result<()> {
    let link = link(2).await?;
    let folder = tempfile::tempdir()?;
    let plugin = KmsPlugin::start(folder.path())?;
    for (key, owned) in FAMILY {
        link.standby.put(key, plugin.encrypt(key.as_bytes(), &object(key, owned)?)?).await?;
    }
    let config = folder.path().join("encryption.yaml");
    std::fs::write(&config, plugin.config(&["*.*"]))?;
    let encryption_flag = format!("--encryption-config={}", config.display());
    let file = folder.path().join("saved").display().to_string();
    let output = run(&link, "prune", &["--yes", &format!("--backup={file}"), &encryption_flag]).await?;
    ensure!(output.code == Some(0) && output.stdout.contains("owns 2 of"), "{}{}", output.stdout, output.stderr);
    assert_eq!(revisions(&link).await?, [None, None, None]);

    let closed = run(&link, "restore", &["--dry-run", &file]).await?;
    ensure!(closed.stdout.contains("3  of these cannot be decrypted"), "{}", closed.stdout);
    let closed = json_of(&run(&link, "restore", &["--dry-run", "-o", "json", &file]).await?)?;
    assert_eq!(closed["closed"], 3);

    let output = run(&link, "restore", &["--yes", &file, &encryption_flag]).await?;
    ensure!(output.code == Some(0) && !output.stdout.contains("decrypted"), "{}{}", output.stdout, output.stderr);
    let [a, b, owner] = revisions(&link).await?[..] else { unreachable!("three keys") };
    ensure!(a.is_some() && a == b && a == owner, "not in one transaction: {a:?} {b:?} {owner:?}");
    Ok(())
}

/// An undecryptable value may have owners, so the garbage collector may delete it. `restore` must check for that,
/// because the synchronizer never repairs local keys.
#[tokio::test(flavor = "multi_thread")]
async fn restore_detects_garbage_collection_of_restored_undecryptable_object() -> Result<()> {
    let link = link(2).await?;
    let folder = tempfile::tempdir()?;
    let plugin = KmsPlugin::start(folder.path())?;
    let key = FAMILY[0].0;
    link.standby.put(key, plugin.encrypt(key.as_bytes(), &object(key, true)?)?).await?;
    let file = folder.path().join("saved").display().to_string();
    let output = run(&link, "prune", &["--yes", &format!("--backup={file}")]).await?;
    ensure!(output.code == Some(0), "{}{}", output.stdout, output.stderr);
    let flags = ["--yes", &file];
    let restoring = run(&link, "restore", &flags);
    // Simulate the garbage collector.
    let collecting = async {
        let there = || async { Ok(link.standby.get(key).await?.is_some()) };
        etcd_sync_harness::compare::await_true("the key is restored", WAIT_TIMEOUT, there).await?;
        link.standby.delete(key).await
    };
    let (output, collected) = tokio::join!(restoring, collecting);
    let (output, collected) = (output?, collected?);
    ensure!(
        output.code == Some(0) && output.stderr.contains("restoring them again"),
        "{}{}",
        output.stdout,
        output.stderr
    );
    let back = link.standby.get(key).await?.map(|kv| kv.create_revision);
    ensure!(back > Some(collected), "deleted at {collected}, and now {back:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_of_owner_and_dependents_skips_key_that_exists_on_primary() -> Result<()> {
    let link = link(2).await?;
    for (key, owned) in FAMILY {
        link.standby.put(key, object(key, owned)?).await?;
    }
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved").display().to_string();
    let output = run(&link, "prune", &["--yes", &format!("--backup={file}")]).await?;
    ensure!(output.code == Some(0), "{}{}", output.stdout, output.stderr);
    let mut args = vec!["restore".to_owned()];
    args.extend(link.flags(&[&file]));
    let mut terminal = Terminal::start(&args)?;
    terminal.wait_for("Type the number of keys (3) to restore them", WAIT_TIMEOUT).await?;
    link.primary.put(FAMILY[0].0, Bytes::from_static(b"the primary's")).await?;
    terminal.type_line("3")?;
    terminal.wait_for("Type the number of keys (2) to restore them", WAIT_TIMEOUT).await?;
    terminal.type_line("2")?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    assert_eq!(status.code(), Some(1), "{shown}");
    ensure!(shown.contains("1  skipped: the primary has the key") && shown.contains("2  restored"), "{shown}");
    let [a, b, owner] = revisions(&link).await?[..] else { unreachable!("three keys") };
    ensure!(a.is_none() && b.is_some() && b == owner, "{a:?} {b:?} {owner:?}");
    Ok(())
}
