//! Encryption keys rotate before the synchronizer's file is updated. Replication pauses and resumes automatically.

use etcd_sync_core::link::state::Phase;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use aws_lc_rs::cipher::{AES_256, DecryptionContext, PaddedBlockEncryptingKey, UnboundCipherKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use serde_json::json;
use tempfile::TempDir;

/// Longer than two retries of a paused link, which are five seconds apart.
const TIME_FOR_TWO_RETRIES: Duration = Duration::from_secs(12);

const UNDECRYPTABLE: &str = "cannot be decrypted";
const WITHHELD: &str = "changes of secrets are not replicated";

/// A test encryption key, derived from its number.
pub fn secret(number: u8) -> [u8; 32] {
    [number; 32]
}

/// A link and an EncryptionConfiguration, which initially has only key 1.
struct Fixture {
    link: Link,
    folder: TempDir,
}

impl Fixture {
    async fn start() -> Result<Fixture> {
        let link = start_link().await?;
        let fixture = Fixture { link, folder: tempfile::tempdir()? };
        fixture.write_config(&[1])?;
        Ok(fixture)
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join("encryption-provider.conf")
    }

    fn flag(&self) -> String {
        format!("--encryption-config={}", self.file().display())
    }

    fn daemon(&self) -> Result<Daemon> {
        self.daemon_with(&[])
    }

    fn daemon_with(&self, more: &[&str]) -> Result<Daemon> {
        self.link.daemon(&[&["--checkpoint-interval=100ms", &self.flag()], more].concat())
    }

    /// Atomically replaces the configuration with one that has these keys.
    fn write_config(&self, numbers: &[u8]) -> Result<()> {
        let key = |&number: &u8| format!("{{name: key-{number}, secret: {}}}", STANDARD.encode(secret(number)));
        let keys = numbers.iter().map(key).collect::<Vec<_>>().join(", ");
        let text = format!(
            "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  \
             providers:\n  - aescbc: {{keys: [{keys}]}}\n  - identity: {{}}\n"
        );
        let new = self.file().with_extension("new");
        std::fs::write(&new, text)?;
        std::fs::rename(new, self.file()).context("put the file in place")
    }
}

/// A Secret as an API server stores it, encrypted with this key.
fn encrypted(number: u8, name: &str) -> Result<Vec<u8>> {
    let object = format!(
        "{{\"apiVersion\":\"v1\",\"kind\":\"Secret\",\"metadata\":{{\"name\":\"{name}\",\"namespace\":\"team-a\",\"uid\":\"{name}\"}}}}"
    )
    .into_bytes();
    encrypt(number, object)
}

/// Encrypts a value with aescbc and this key.
pub fn encrypt(number: u8, mut object: Vec<u8>) -> Result<Vec<u8>> {
    let key = UnboundCipherKey::new(&AES_256, &secret(number)).ok().context("a key")?;
    let key = PaddedBlockEncryptingKey::cbc_pkcs7(key).ok().context("a cipher")?;
    let DecryptionContext::Iv128(iv) = key.encrypt(&mut object).ok().context("it is encrypted")? else {
        anyhow::bail!("CBC has an IV")
    };
    Ok([format!("k8s:enc:aescbc:v1:key-{number}:").as_bytes(), iv.as_ref(), &object[..]].concat())
}

fn name(secret: &str) -> String {
    format!("/registry/secrets/team-a/{secret}")
}

/// Starts a link whose standby has a local Secret encrypted with key 1.
async fn start_link() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.standby.put("/registry/secrets/kube-system/own", encrypted(1, "own")?).await?;
    Ok(link)
}

fn logged_pause_count(daemon: &Daemon) -> usize {
    daemon.lines().iter().filter(|line| line.contains("paused: ")).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn first_sync_waits_until_undecryptable_value_is_readable_or_deleted() -> Result<()> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    // More values than the preflight samples.
    for number in 0..600 {
        let secret = format!("s{number:03}");
        link.primary.put(name(&secret), encrypted(if number == 300 { 2 } else { 1 }, &secret)?).await?;
    }
    let daemon = fixture.daemon()?;
    await_ready(&daemon, 503, UNDECRYPTABLE, WAIT_TIMEOUT).await?;
    daemon.wait_line("reason=\"undecryptable_value\"", WAIT_TIMEOUT).await?;
    link.primary.delete(name("s300")).await?;
    await_ready(&daemon, 200, "", WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(logged_pause_count(&daemon) == 1, "{}", daemon.tail());
    Ok(())
}

/// The old encryption key is removed from the configuration while a value is still encrypted with it, and the primary
/// has compacted that value's history.
#[tokio::test(flavor = "multi_thread")]
async fn repair_waits_for_missing_encryption_key() -> Result<()> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    link.primary.put(name("old"), encrypted(1, "old")?).await?;
    let daemon = fixture.daemon()?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.primary.put(&config_keys(1)[0], "later").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    link.primary.compact(link.primary.revision().await?).await?;
    fixture.write_config(&[2])?;
    let daemon = fixture.daemon()?;
    await_ready(&daemon, 200, "", WAIT_TIMEOUT).await?;
    link.standby.delete(name("old")).await?;
    await_ready(&daemon, 503, WITHHELD, WAIT_TIMEOUT).await?;
    let lines = daemon.mark();
    if let Ok(line) = daemon.wait_line_from(lines, "Start Sync update", TIME_FOR_TWO_RETRIES).await {
        anyhow::bail!("it began again: {line}");
    }
    fixture.write_config(&[2, 1])?;
    await_true("the key is restored", WAIT_TIMEOUT, || async { Ok(link.difference().await?.is_empty()) }).await?;
    await_ready(&daemon, 200, "", WAIT_TIMEOUT).await
}

const DEPENDENT: &str = "/registry/configmaps/team-a/dependent";

/// A streaming link whose Secrets are withheld: `new` has a key that the standby lacks, `old` is deleted, and `new` owns a ConfigMap.
async fn start_with_undecryptable_secret() -> Result<(Fixture, Daemon)> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    link.primary.put(name("old"), encrypted(1, "old")?).await?;
    let daemon = fixture.daemon()?;
    link.await_equal(WAIT_TIMEOUT).await?;

    link.primary.put(name("new"), encrypted(2, "new")?).await?;
    link.primary.delete(name("old")).await?;
    let owner = json!({"apiVersion": "v1", "kind": "Secret", "name": "new", "uid": "new"});
    let metadata = json!({"name": "dependent", "namespace": "team-a", "uid": "dependent", "ownerReferences": [owner]});
    link.primary
        .put(DEPENDENT, json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}).to_string())
        .await?;
    link.primary.put(&config_keys(1)[0], "streams").await?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    let is_live = async |key: &[u8]| anyhow::Ok(link.standby.get(key).await?.is_some());
    ensure!(is_live(&config_keys(1)[0]).await? && is_live(name("old").as_bytes()).await?);
    ensure!(!is_live(name("new").as_bytes()).await? && !is_live(DEPENDENT.as_bytes()).await?);
    ensure!(is_live(&link.keys.waiting_entry(DEPENDENT.as_bytes())).await?, "the dependent does not wait");
    Ok((fixture, daemon))
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_encryption_key_pauses_only_its_resource_until_configured() -> Result<()> {
    let (fixture, daemon) = start_with_undecryptable_secret().await?;
    let link = &fixture.link;
    for command in ["status", "check"] {
        let output = link.run(command, &[&fixture.flag()]).await?;
        ensure!(output.code == Some(1) && output.contains_text(WITHHELD), "{output:?}");
    }
    let warning = "NOT PROTECTED: the standby cannot decrypt a resource\n";
    let status = link.run("status", &[]).await?;
    ensure!(status.stdout.starts_with(warning), "{status:?}");
    let monitor = link.monitor(&[&fixture.flag()])?;
    await_true("/check leads with the warning", WAIT_TIMEOUT, || async {
        Ok(monitor.http("/check?fail=1").await.is_ok_and(|(status, text)| status == 409 && text.starts_with(warning)))
    })
    .await?;
    fixture.write_config(&[2, 1])?;
    let is_equal = || async { Ok(link.difference().await?.is_empty() && link.standby.get(DEPENDENT).await?.is_some()) };
    await_true("the gap is closed", WAIT_TIMEOUT, is_equal).await.with_context(|| daemon.tail())?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let status = link.run("status", &[]).await?;
    ensure!(status.code == Some(0), "{status:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn resync_does_not_start_while_a_resource_is_undecryptable() -> Result<()> {
    let (fixture, daemon) = start_with_undecryptable_secret().await?;
    let link = &fixture.link;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    link.primary.put("/elsewhere", "x").await?;
    link.primary.compact(link.primary.put("/elsewhere", "y").await?).await?;
    let daemon = fixture.daemon()?;
    await_ready(&daemon, 503, UNDECRYPTABLE, WAIT_TIMEOUT).await?;
    ensure!(link.checkpoint().await?.is_some_and(|checkpoint| checkpoint.phase == Phase::Streaming));
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());

    // The standby's API server gets the key, and the operator runs the synchronizer without the file.
    link.standby.put("/registry/secrets/kube-system/own", encrypted(2, "own")?).await?;
    let daemon = link.daemon(&["--allow-unproved-encryption"])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_reports_undecryptable_resource_and_proceeds_with_override() -> Result<()> {
    let (fixture, _daemon) = start_with_undecryptable_secret().await?;
    let link = &fixture.link;
    link.primary.kill_all()?;
    let (config, journal) = (fixture.flag(), format!("--journal-folder={}", fixture.folder.path().display()));
    let flags = ["--yes", "--accept-unchecked", &config, &journal];
    let refused = link.run("failover", &flags).await?;
    ensure!(
        refused.code == Some(1) && refused.contains_text(WITHHELD) && refused.contains_text("--accept encryption"),
        "{refused:?}"
    );

    let output = link.run("failover", &[&flags[..], &["--accept=encryption"]].concat()).await?;
    ensure!(link.standby.get(&link.keys.role).await?.is_some_and(|kv| kv.value == "primary"), "{output:?}");
    ensure!(output.contains_text("its owner is missing") && link.standby.get(DEPENDENT).await?.is_none(), "{output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_namespace_pauses_the_whole_link() -> Result<()> {
    check_whole_link_pauses("/registry/namespaces/team-b").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_crd_pauses_the_whole_link() -> Result<()> {
    check_whole_link_pauses("/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com").await
}

async fn check_whole_link_pauses(unreadable_key: &str) -> Result<()> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    link.primary.put(name("old"), encrypted(1, "old")?).await?;
    let daemon = fixture.daemon()?;
    link.await_equal(WAIT_TIMEOUT).await?;
    link.primary.put(unreadable_key, encrypted(2, "team-b")?).await?;
    link.primary.put("/registry/configmaps/team-b/settings", "x").await?;
    await_ready(&daemon, 503, UNDECRYPTABLE, WAIT_TIMEOUT).await?;
    ensure!(link.difference().await?.missed.len() == 2);
    Ok(())
}

#[tokio::test]
async fn rewind_returns_secrets_to_their_earlier_ciphertext() -> Result<()> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    fixture.write_config(&[2, 1])?;
    link.standby.put("/registry/secrets/kube-system/rotated", encrypted(2, "rotated")?).await?;
    let earlier = [("deleted", encrypted(1, "deleted")?), ("rotated", encrypted(1, "rotated")?)];
    for (secret, value) in &earlier {
        link.primary.put(name(secret), value).await?;
    }
    let _daemon = fixture.daemon()?;
    crate::rewind::await_recording(link).await?;
    let to = format!("--to=revision:{}", link.primary.revision().await?);
    link.primary.delete(name("deleted")).await?;
    link.primary.put(name("rotated"), encrypted(2, "rotated")?).await?;
    link.primary.put(name("newer"), encrypted(2, "newer")?).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;

    let file = fixture.folder.path().join("newer.jsonl");
    let (backup, config) = (format!("--backup={}", file.display()), fixture.flag());
    let journal = format!("--journal-folder={}", fixture.folder.path().display());
    let flags = [&to, &backup, &journal, &config, "--yes", "--accept-unchecked", "--stop-writers-command=true"];
    let output = link.run("failover", &flags).await?;
    ensure!(output.is_complete() && link.standby.get(name("newer")).await?.is_none(), "{output:?}");
    for (secret, value) in earlier {
        ensure!(link.standby.get(name(secret)).await?.is_some_and(|kv| kv.value == value), "{secret} differs");
    }
    let saved = etcd_sync_harness::saved_keys::read_saved_entries(&file);
    ensure!(saved.iter().any(|(key, _)| *key == name("newer")), "the newer Secret is not saved");
    ensure!(saved.iter().all(|(_, value)| value.starts_with(b"k8s:enc:aescbc:v1:key-2:")), "a value is decrypted");
    Ok(())
}

#[tokio::test]
async fn restore_refuses_a_key_that_the_primary_no_longer_uses_until_it_is_allowed() -> Result<()> {
    let fixture = Fixture::start().await?;
    let link = &fixture.link;
    fixture.write_config(&[2, 1])?;
    link.standby.put("/registry/secrets/kube-system/rotated", encrypted(2, "rotated")?).await?;
    link.primary.put(name("deleted"), encrypted(1, "deleted")?).await?;
    link.primary.put(name("rotated"), encrypted(2, "rotated")?).await?;
    let _daemon = fixture.daemon()?;
    crate::rewind::await_recording(link).await?;
    let to = format!("--to=revision:{}", link.primary.revision().await?);
    link.primary.delete(name("deleted")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;

    let flags = [&to, &fixture.flag(), "--yes", "--credentials=restore"];
    let refused = crate::rewind::rewind(link, "restore", &flags).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("pass --allow-unproved-encryption"), "{refused:?}");
    ensure!(link.primary.get(name("deleted")).await?.is_none());
    let allowed = [&flags[..], &["--allow-unproved-encryption"]].concat();
    let output = crate::rewind::rewind(link, "restore", &allowed).await?;
    ensure!(output.code == Some(0) && link.primary.get(name("deleted")).await?.is_some(), "{output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_and_status_name_a_paused_kind() -> Result<()> {
    let (fixture, _daemon) = start_with_undecryptable_secret().await?;
    let link = &fixture.link;
    crate::rewind::await_recording(link).await?;
    let status = link.run("status", &[&fixture.flag(), "--verbose"]).await?;
    ensure!(status.contains_text("except for the paused secrets"), "{status:?}");
    let to = format!("--to=revision:{}", link.checkpoint().await?.context("there is no checkpoint")?.revision);
    let output = crate::rewind::rewind(link, "restore", &[&to, &fixture.flag(), "--yes"]).await?;
    ensure!(output.code == Some(1) && output.contains_text("their replication is paused secrets"), "{output:?}");
    Ok(())
}
