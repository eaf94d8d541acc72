//! Copies the node's etcd certificates and encryption configuration into Secrets.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use common_runtime::Shutdown;
use common_runtime::input::{CONFIG_BYTES_MAX, read_bytes};
use etcd_sync_config::{Config, certificates};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_pair::record::snapshot::read_snapshot;
use zeroize::Zeroizing;

use super::flags::BootstrapArgs;
use super::secrets::{Content, WriteOutcome, write};
use super::{own_cluster, print_warning};
use crate::output::{CommandOutcome, print};

/// The EncryptionConfiguration for a cluster without encryption, because the pods always need a file.
const NO_ENCRYPTION_CONFIG: &str = "\
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: ['*.*']
  providers:
  - identity: {}
";

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The files of a Secret, as key, path and flag.
type Files<'a> = Vec<(&'static str, Option<&'a Path>, &'static str)>;

/// Writes the Secrets. Returns the names of those that etcd-sync does not manage, and so has left unchanged.
pub async fn store<'a>(config: &Config, options: &'a BootstrapArgs) -> Result<Vec<&'a str>> {
    let mut foreign = Vec::new();
    if let Some(secret) = &options.standby_secret
        && !standby_secret(config, options, secret).await?
    {
        foreign.push(secret.as_str());
    }
    if let Some(secret) = &options.encryption_secret
        && !encryption_secret(config, options, secret).await?
    {
        foreign.push(secret);
    }
    Ok(foreign)
}

/// Copies this node's etcd certificates into a Secret. Returns whether etcd-sync manages that Secret.
async fn standby_secret(config: &Config, options: &BootstrapArgs, secret: &str) -> Result<bool> {
    let files = config.standby.options().tls.unwrap_or_default();
    let files = vec![
        ("ca.crt", files.ca.as_deref(), "--standby-cacert"),
        ("tls.crt", files.cert.as_deref(), "--standby-cert"),
        ("tls.key", files.key.as_deref(), "--standby-key"),
    ];
    let content = read(secret, files)?;
    let new = content.clone();
    put(config, options, secret, content, |old| lasts_longer(old, &new)).await
}

/// Copies this node's encryption configuration into a Secret. Returns whether etcd-sync manages that Secret.
async fn encryption_secret(config: &Config, options: &BootstrapArgs, secret: &str) -> Result<bool> {
    let key = "encryption-provider.conf";
    let flag = "--encryption-config";
    match config.encryption_config.as_deref() {
        Some(file) => {
            let content = read(secret, vec![(key, Some(file), flag)])?;
            put(config, options, secret, content, |_| false).await
        }
        None => {
            print(
                "This node has no --encryption-config file, so the cluster is assumed not to use encryption at rest.\n",
            );
            let content = BTreeMap::from([(key.to_owned(), NO_ENCRYPTION_CONFIG.as_bytes().to_vec())]);
            // Keep an existing Secret, because another node may have had the file.
            put(config, options, secret, content, |_| true).await
        }
    }
}

/// Copies the encryption configuration into its Secret whenever it changes. The synchronizer cannot decrypt values that
/// use a new key until the Secret has that key.
pub async fn keep_encryption_secret_updated(config: Config, options: &BootstrapArgs) -> Result<CommandOutcome> {
    let mut stop = Shutdown::on_signals().context("cannot listen for signals")?;
    let secret = options.encryption_secret.as_deref().context("--encryption-secret is missing")?;
    let file = config.encryption_config.clone().context("--encryption-config is missing")?;
    let mut copied = Vec::new();
    loop {
        // The file may be missing or empty while it is being replaced.
        let found = read_bytes(&file, CONFIG_BYTES_MAX).map(Zeroizing::new).unwrap_or_default();
        let found = if found.is_empty() { copied.clone() } else { digest(&SHA256, &found).as_ref().to_vec() };
        if found != copied {
            let done = match config.encryption() {
                Ok(_) => encryption_secret(&config, options, secret).await.map(drop),
                Err(error) => {
                    // Retry an invalid file only after it has changed.
                    copied.clone_from(&found);
                    Err(error.into())
                }
            };
            match done {
                Ok(()) => copied = found,
                Err(error) => print_warning(&format!("the Secret {secret} was not updated: {error:#}\n")),
            }
        }
        tokio::select! {
            () = stop.requested() => return Ok(CommandOutcome::Success),
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Validates the node's files before they replace working ones. An expired certificate, a mismatched key or an empty
/// file would stop replication.
///
/// A missing encryption file is removed from `config`. The preflight detects any values that are encrypted nevertheless.
pub async fn validate(config: &mut Config, options: &BootstrapArgs) -> Result<()> {
    let error_context = "nothing was renewed, because the files on this node failed validation";
    if let (Some(_), Some(file)) = (&options.encryption_secret, &config.encryption_config) {
        if file.try_exists().with_context(|| format!("cannot check whether {} exists", file.display()))? {
            config.encryption().context(error_context)?;
        } else {
            config.encryption_config = None;
        }
    }
    if options.standby_secret.is_some() && (options.renew || !options.skip_preflight) {
        let standby = config.standby.etcd().context(error_context)?;
        // A failed read does not prove that the files are invalid: etcd may be down.
        read_snapshot(&standby, &StateKeys::new(&config.link))
            .await
            .context("nothing was renewed, because a test read of the standby's etcd failed")?;
    }
    Ok(())
}

/// Whether the Secret's certificate has the same CA as the new one and expires later. The two can differ because each
/// node has its own certificate, and the Secret may have been copied from another node.
fn lasts_longer(old: &Content, new: &BTreeMap<String, Vec<u8>>) -> bool {
    let (Some(old_ca), Some(old_cert)) = (old.get("ca.crt"), old.get("tls.crt")) else { return false };
    let (Some(new_ca), Some(new_cert)) = (new.get("ca.crt"), new.get("tls.crt")) else { return false };
    old_ca.0 == *new_ca && certificates::first_expiry(&old_cert.0) > certificates::first_expiry(new_cert)
}

fn read(secret: &str, files: Files<'_>) -> Result<BTreeMap<String, Vec<u8>>> {
    let read = |(key, file, flag): (&str, Option<&Path>, &str)| {
        let file = file.with_context(|| format!("{flag} is missing: the Secret {secret} is created from that file"))?;
        let bytes =
            read_bytes(file, CONFIG_BYTES_MAX).with_context(|| format!("cannot read {} ({flag})", file.display()))?;
        ensure!(!bytes.is_empty(), "{} ({flag}) is empty", file.display());
        Ok((key.to_owned(), bytes))
    };
    files.into_iter().map(read).collect()
}

/// Writes a Secret, and returns whether etcd-sync manages it.
async fn put(
    config: &Config,
    options: &BootstrapArgs,
    secret: &str,
    content: BTreeMap<String, Vec<u8>>,
    keeps_existing: impl Fn(&Content) -> bool,
) -> Result<bool> {
    let Some(namespace) = &options.namespace else {
        bail!(
            "Secrets can be created only from a pod, in its own namespace: run this command in the cluster, with \
             POD_NAMESPACE set"
        );
    };
    let cluster = own_cluster(config).await?;
    let written = write(&cluster, namespace, (secret, "Opaque"), content, keeps_existing).await?;
    print(&format!("Secret {namespace}/{secret}: {written}\n"));
    Ok(written != WriteOutcome::Foreign)
}
