//! With encryption at rest, the standby's API server can read replicated values, and owners are still written first.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kms_plugin::KmsPlugin;
use etcd_sync_harness::kube::objects::{APPS, create_crds, create_families, key_of, namespace, secret};
use etcd_sync_harness::kube::{BALLAST_BYTES, KubePair, PairOptions, ballast, path, prepare_garbage_collector};
use etcd_sync_harness::soak;
use etcd_sync_session::BUFFERED_BYTES_MAX;
use serde_json::Value;

use crate::owners::ensure_never_collected;

const OWNERS: usize = 48;
/// Time for the standby's garbage collector, which deletes orphans within two seconds.
const GC_WAIT: Duration = Duration::from_secs(8);

const OLD_KEY: &str = "b2xkIG9sZCBvbGQgb2xkIG9sZCBvbGQgb2xkIG9sZC4=";
const NEW_KEY: &str = "bmV3IG5ldyBuZXcgbmV3IG5ldyBuZXcgbmV3IG5ldy4=";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn standby_reads_aescbc_values_after_key_rotation() -> Result<()> {
    check_key_rotation("aescbc").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn standby_reads_aesgcm_values_after_key_rotation() -> Result<()> {
    check_key_rotation("aesgcm").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn standby_reads_secretbox_values_after_key_rotation() -> Result<()> {
    check_key_rotation("secretbox").await
}

/// While encryption is being disabled, new values are plaintext and old ones are still encrypted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn standby_reads_mixed_plaintext_and_encrypted_values() -> Result<()> {
    let old = configuration(&[&keys("aescbc", &[("old", OLD_KEY)])]);
    let new = configuration(&["identity: {}", &keys("aescbc", &[("old", OLD_KEY)])]);
    // The standby writes only plaintext, so its key cannot be verified.
    read_back(old, new, &["k8s:enc:aescbc:v1:old:", "k8s\0"], &["--allow-unproved-encryption"]).await
}

/// Both API servers and the synchronizer share one KMS plugin.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standby_reads_kms_v2_values() -> Result<()> {
    let folder = tempfile::tempdir().context("make a folder")?;
    let plugin = KmsPlugin::start(folder.path())?;
    let config = plugin.config(&["*.*"]);
    read_back(config.clone(), config, &["k8s:enc:kms:v2:test:"], &[]).await
}

async fn check_key_rotation(provider: &str) -> Result<()> {
    let old = configuration(&[&keys(provider, &[("old", OLD_KEY)])]);
    let new = configuration(&[&keys(provider, &[("new", NEW_KEY), ("old", OLD_KEY)]), "identity: {}"]);
    let prefixes = ["old", "new"].map(|key| format!("k8s:enc:{provider}:v1:{key}:"));
    read_back(old, new, &[&prefixes[0], &prefixes[1]], &[]).await
}

/// An EncryptionConfiguration for all resources.
fn configuration(providers: &[&str]) -> String {
    let header = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n";
    let providers: String = providers.iter().map(|provider| format!("  - {provider}\n")).collect();
    format!("{header}- resources: ['*.*']\n  providers:\n{providers}")
}

fn keys(provider: &str, keys: &[(&str, &str)]) -> String {
    let keys: Vec<String> = keys.iter().map(|(name, key)| format!("{{name: {name}, secret: {key}}}")).collect();
    format!("{provider}: {{keys: [{}]}}", keys.join(", "))
}

/// Writes objects with the `old` configuration and then with `new`, and checks that the standby reads them all with
/// `new`. Each of `prefixes` must occur in a stored Secret.
async fn read_back(old: String, new: String, prefixes: &[&str], flags: &[&str]) -> Result<()> {
    let mut options = PairOptions::new();
    (options.primary.encryption, options.standby.encryption) = (Some(old), Some(new.clone()));
    let pair = KubePair::start(options).await?;
    let primary = pair.primary.api();
    primary.create(&namespace(APPS)).await?;
    create_crds(primary).await?;
    let mut family = create_families(primary, 0..OWNERS / 2).await?;
    pair.primary.change_encryption(&new).await?;
    family.extend(create_families(primary, OWNERS / 2..OWNERS).await?);
    ballast(&pair, soak::rounds(BUFFERED_BYTES_MAX / BALLAST_BYTES + 2, 60)).await?;
    prepare_garbage_collector(&pair.standby).await?;

    let daemon = pair.sync(flags).await?;
    let outcome = async {
        family.push(primary.create(&secret(APPS, "later", &[])).await?);
        tokio::time::sleep(GC_WAIT).await;
        pair.caught_up().await?;
        ensure_never_collected(&pair, &family).await?;
        pair.await_same(WAIT_TIMEOUT).await?;
        check_same_secrets(&pair, &family).await?;
        check_stored_values(&pair, &family, prefixes).await
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// Checks that both API servers return the same Secrets.
async fn check_same_secrets(pair: &KubePair, family: &[Value]) -> Result<()> {
    for object in family.iter().filter(|object| object["kind"] == "Secret") {
        let path = path(object)?;
        let (one, other) = tokio::try_join!(pair.primary.api().need(&path), pair.standby.api().need(&path))?;
        ensure!(one["data"]["word"].is_string() && one["data"] == other["data"], "{path} differs");
    }
    Ok(())
}

/// Checks that both clusters store the same bytes, and that each prefix occurs.
async fn check_stored_values(pair: &KubePair, family: &[Value], prefixes: &[&str]) -> Result<()> {
    let (primary, standby) = (pair.link.primary.client(), pair.link.standby.client());
    let mut seen = vec![0; prefixes.len()];
    for object in family.iter().filter(|object| object["kind"] == "Secret") {
        let key = key_of(object)?;
        let (one, other) = (primary.get(&key).await?.0, standby.get(&key).await?.0);
        let (one, other) = (one.context("on the primary")?.value, other.context("on the standby")?.value);
        ensure!(one == other, "{} has other bytes", path(object)?);
        for (prefix, seen) in prefixes.iter().zip(&mut seen) {
            *seen += usize::from(one.starts_with(prefix.as_bytes()));
        }
    }
    ensure!(
        seen.iter().all(|&seen| seen > 0),
        "the API server stored otherwise: {prefixes:?} were seen {seen:?} times"
    );
    Ok(())
}
