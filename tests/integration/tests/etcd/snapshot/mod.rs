//! `rewind` with the snapshots of real etcds. `kubernetes::snapshot` has the cases that need an API server.

mod files;
mod histories;
mod restore;
mod views;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::{Output, run_command};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_pair::Side;
use serde_json::{Value, json};
use tempfile::TempDir;

const SYSTEM: &str = "/registry/namespaces/kube-system";

/// One etcd without a standby, and its snapshot.
struct Site {
    etcd: Cluster,
    folder: TempDir,
}

impl Site {
    async fn start() -> Result<Site> {
        Ok(Site { etcd: Cluster::start(ClusterOptions::default()).await?, folder: tempfile::tempdir()? })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    async fn save(&self) -> Result<PathBuf> {
        self.etcd.snapshot_save(&self.path("snapshot")).await?;
        Ok(self.path("snapshot"))
    }

    /// Stores an object of a type such as `apps/v1/Deployment`. Its UID is its key, unless `fields` has another.
    async fn put(&self, key: &str, of_type: &str, fields: Value) -> Result<()> {
        let (version, kind) = of_type.rsplit_once('/').unwrap();
        let metadata = json!({"name": key.rsplit('/').next(), "uid": key, "creationTimestamp": "2020-01-02T03:04:05Z"});
        let mut object = json!({"apiVersion": version, "kind": kind, "metadata": metadata});
        json_patch::merge(&mut object, &fields);
        self.etcd.put(key, object.to_string()).await.map(drop)
    }

    async fn has(&self, key: &str) -> Result<bool> {
        Ok(self.etcd.get(key).await?.is_some())
    }

    /// Runs a subcommand with the snapshot and the live cluster.
    async fn live(&self, words: &str) -> Result<Output> {
        offline(&self.path("snapshot"), &format!("{words} {}", self.etcd.flags(Side::Primary).join(" "))).await
    }
}

fn arguments(file: &Path, words: &str) -> Vec<String> {
    ["rewind"]
        .into_iter()
        .chain(words.split(' '))
        .map(str::to_owned)
        .chain([format!("--from={}", file.display())])
        .collect()
}

async fn offline(file: &Path, words: &str) -> Result<Output> {
    run_command(&arguments(file, words)).await
}

fn expect(output: Output, code: i32, text: &str) -> Result<Output> {
    ensure!(output.code == Some(code) && output.contains_text(text), "expected {code} and {text:?}: {output:?}");
    Ok(output)
}

fn document(output: Output) -> Result<Value> {
    Ok(serde_json::from_str(&output.stdout)?)
}
