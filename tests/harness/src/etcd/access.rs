//! Access to a cluster through etcdctl, command-line flags and clients.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_etcd::{Auth, Etcd, Options, TlsFiles};
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_pair::Side;
use tokio::process::Command;

use super::{Cluster, PASSWORD, USER};
use crate::client::Client;

/// Timeout for etcdctl and etcdutl. Allows for a large snapshot on a busy machine.
const TOOL_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for a leader election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);

impl Cluster {
    /// The client URL of every member, running or not.
    pub fn endpoints(&self) -> Vec<String> {
        (0..self.members.len()).map(|index| self.endpoint(index)).collect()
    }

    /// The client URL of one member.
    pub fn endpoint(&self, index: usize) -> String {
        format!("{}://127.0.0.1:{}", self.setup.scheme(), self.members[index].client_port)
    }

    /// The flags that make `etcd-sync` use this cluster as its primary or its standby.
    pub fn flags(&self, side: Side) -> Vec<String> {
        let mut flags = vec![format!("--{side}-endpoints={}", self.endpoints().join(","))];
        if let Some(certs) = &self.setup.certs {
            flags.push(format!("--{side}-cacert={}", certs.ca.display()));
            flags.push(format!("--{side}-cert={}", certs.client_cert.display()));
            flags.push(format!("--{side}-key={}", certs.client_key.display()));
        }
        if self.setup.options.auth {
            flags.push(format!("--{side}-user={USER}"));
            flags.push(format!("--{side}-password-file={}", self.password_file().display()));
        }
        flags
    }

    /// Options for the product's etcd client, for tests of the store.
    pub fn store_options(&self, side: Side) -> Options {
        let tls = self.setup.certs.as_ref().map(|certs| TlsFiles {
            ca: Some(certs.ca.clone()),
            cert: Some(certs.client_cert.clone()),
            key: Some(certs.client_key.clone()),
        });
        let auth = self.setup.options.auth;
        let auth = auth.then(|| Auth { user: USER.to_owned(), password_file: self.password_file() });
        // The default of 10 s can be too short on a busy machine.
        Options {
            tls,
            auth,
            request_timeout: Duration::from_secs(30),
            ..etcd_sync_pair::options(side, self.endpoints())
        }
    }

    /// Creates the product's etcd client with new connections, for tests of the store.
    pub fn store(&self, side: Side) -> Result<Etcd> {
        Etcd::new(self.store_options(side)).context("make a client of the cluster")
    }

    /// Runs `etcdctl` against all members and returns its standard output. etcdctl fails over between endpoints.
    pub async fn etcdctl(&self, args: &[&str]) -> Result<String> {
        let endpoints: Vec<String> = self.used_members().map(|index| self.endpoint(index)).collect();
        self.etcdctl_with(&endpoints.join(","), args, self.setup.options.auth).await
    }

    /// Runs `etcdctl` against one member.
    pub async fn etcdctl_at(&self, index: usize, args: &[&str]) -> Result<String> {
        self.etcdctl_with(&self.endpoint(index), args, self.setup.options.auth).await
    }

    /// Runs `etcdutl`, which works on files.
    pub async fn etcdutl(&self, args: &[&str]) -> Result<String> {
        let mut command = Command::new(self.setup.options.version.program("etcdutl")?);
        command.env_clear().args(args);
        run_tool("etcdutl", command, args).await
    }

    async fn etcdctl_with(&self, endpoints: &str, args: &[&str], login: bool) -> Result<String> {
        let mut command = Command::new(self.setup.options.version.program("etcdctl")?);
        command.env_clear().env("ETCDCTL_ENDPOINTS", endpoints);
        if let Some(certs) = &self.setup.certs {
            command.env("ETCDCTL_CACERT", &certs.ca).env("ETCDCTL_CERT", &certs.client_cert);
            command.env("ETCDCTL_KEY", &certs.client_key);
        }
        if login {
            command.env("ETCDCTL_USER", USER).env("ETCDCTL_PASSWORD", PASSWORD);
        }
        command.arg(format!("--command-timeout={}s", crate::exact::WAIT_TIMEOUT.as_secs())).args(args);
        run_tool("etcdctl", command, args).await
    }

    pub(super) async fn enable_auth(&self) -> Result<()> {
        let endpoints = self.endpoints().join(",");
        let add = format!("{USER}:{PASSWORD}");
        for args in [&["user", "add", &add][..], &["user", "grant-role", USER, "root"], &["auth", "enable"]] {
            self.etcdctl_with(&endpoints, args, false).await.context("switch authentication on")?;
        }
        Ok(())
    }

    pub(super) fn write_password(folder: &Path) -> Result<()> {
        // Editors add a trailing newline. Programs must not treat it as part of the password.
        std::fs::write(folder.join("password"), format!("{PASSWORD}\n")).context("write the password file")
    }

    fn password_file(&self) -> std::path::PathBuf {
        self.setup.folder.join("password")
    }

    /// Recovers from NOSPACE: deletes a prefix, compacts, defragments and disarms the alarm.
    pub async fn make_space(&self, prefix: &str) -> Result<()> {
        self.etcdctl(&["del", "--prefix", prefix]).await?;
        self.compact(self.revision().await?).await?;
        self.etcdctl(&["defrag"]).await?;
        self.etcdctl(&["alarm", "disarm"]).await.map(drop)
    }

    /// The size of the first member's database, which etcd compares with its quota.
    pub async fn database_bytes(&self) -> Result<u64> {
        let status: serde_json::Value =
            serde_json::from_str(&self.etcdctl(&["endpoint", "status", "-w", "json"]).await?)?;
        status[0]["Status"]["dbSize"].as_u64().with_context(|| format!("{status}"))
    }

    /// Compacts the history up to and including `revision`, and waits until it is physically gone.
    pub async fn compact(&self, revision: Revision) -> Result<()> {
        match self.etcdctl(&["compaction", "--physical=true", &revision.to_string()]).await {
            // This error can mean that the compaction succeeded, but its response was lost and etcdctl retried.
            Err(error) if error.to_string().contains("has been compacted") => Ok(()),
            other => other.map(drop),
        }
    }

    /// The independent client that tests use to write and verify data.
    pub fn client(&self) -> Client {
        let mut client = self.client.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        let user = self.setup.options.auth.then_some((USER, PASSWORD));
        client.get_or_insert_with(|| self.client_as(user)).clone()
    }

    /// Creates a separate client with other credentials, or none.
    pub fn client_as(&self, user: Option<(&str, &str)>) -> Client {
        Client::new(self.used_members().map(|index| self.members[index].plain_url(&self.setup)).collect(), user)
    }

    /// Keeps the harness's clients away from a faulty member, which could apply a write long after its timeout.
    pub fn avoid_member(&mut self, index: Option<usize>) {
        self.avoided = index;
        self.reset_client();
    }

    pub(super) fn used_members(&self) -> impl Iterator<Item = usize> {
        (0..self.members.len()).filter(|&index| Some(index) != self.avoided)
    }

    /// Drops the cached client, so that the next use reconnects.
    pub(super) fn reset_client(&self) {
        *self.client.lock().unwrap_or_else(|poisoned| poisoned.into_inner()) = None;
    }

    async fn write(&self, op: Op) -> Result<Revision> {
        let txn = Txn { success: vec![op], ..Txn::default() };
        let client = self.client();
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        loop {
            match client.txn(txn.clone()).await {
                // Retry during a possible election. An error from a single member is final.
                Err(_) if self.members.len() > 1 && Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
                answer => return Ok(answer?.revision),
            }
        }
    }

    /// Writes a key and returns its revision. Retries on errors if the cluster has several members.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Revision> {
        let key = Bytes::copy_from_slice(key.as_ref());
        let value = Bytes::copy_from_slice(value.as_ref());
        self.write(Op::Put { key, value, lease: 0 }).await
    }

    /// Writes a key with an etcd lease of an hour.
    pub async fn put_leased(&self, key: &str, value: &str) -> Result<()> {
        let granted = self.etcdctl(&["lease", "grant", "3600"]).await?;
        let lease = granted.split_whitespace().nth(1).context("no lease was granted")?;
        self.etcdctl(&["put", "--lease", lease, key, value]).await.map(drop)
    }

    /// Deletes a key and returns the resulting revision.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<Revision> {
        self.write(Op::Delete { key: Bytes::copy_from_slice(key.as_ref()) }).await
    }

    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>> {
        Ok(self.client().get(key.as_ref()).await?.0)
    }

    pub async fn revision(&self) -> Result<Revision> {
        Ok(self.client().get(b"\0").await?.1)
    }
}

async fn run_tool(name: &str, mut command: Command, args: &[&str]) -> Result<String> {
    // Show only the subcommand, because later arguments may be values or passwords.
    let shown = args.iter().take(2).copied().collect::<Vec<_>>().join(" ");
    command.kill_on_drop(true).stdin(Stdio::null());
    let output = tokio::time::timeout(TOOL_TIMEOUT, command.output()).await;
    let output = output.with_context(|| format!("{name} {shown} took longer than {TOOL_TIMEOUT:?}"))?;
    let output = output.with_context(|| format!("start {name}"))?;
    if !output.status.success() {
        bail!("{name} {shown} failed ({}): {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
    }
    String::from_utf8(output.stdout).with_context(|| format!("{name} {shown} printed bytes that are not UTF-8"))
}
