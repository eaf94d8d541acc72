//! The complete history of two etcds while a release ran between them. Replaying it gives the same cluster IDs, keys and revisions.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange, Revision};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_harness::compare::dump;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::link::{Link, history};
use serde::{Deserialize, Serialize};

use crate::build::reversed;

/// Raft entries to append before a replay. A shorter log than the recorded one would be mistaken for a restore from a
/// backup.
const RAFT_PADDING: usize = 200;

/// The state of the pair at a named point of the scenario.
#[derive(Serialize, Deserialize)]
pub struct Stage {
    pub revisions: [Revision; 2],
    /// The link runs from the second cluster to the first.
    pub reversed: bool,
}

/// The keys of one revision, each with its new value or `None` for a deletion.
type Changes = Vec<(String, Option<StoredValue>)>;

/// A value as a JSON string, or as an array of bytes if it is not UTF-8.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredValue {
    Text(String),
    Binary(Vec<u8>),
}

/// The file or directory `name` among a release's test data.
pub fn testdata(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/testdata").join(release).join(name)
}

/// Starts two empty clusters whose IDs are always the same.
pub async fn start_pair() -> Result<Link> {
    // The ID is a hash of the token and the advertised peer address, which a single member never dials.
    let options = |token: &str| ClusterOptions {
        token: Some(token.to_owned()),
        extra_args: vec![
            "--initial-advertise-peer-urls=http://127.0.0.1:1".into(),
            "--initial-cluster=m0=http://127.0.0.1:1".into(),
        ],
        ..ClusterOptions::default()
    };
    Link::start(options("first"), options("second")).await
}

/// Writes the stages and both histories into a directory.
pub async fn save(directory: &Path, clusters: [&Cluster; 2], stages: &BTreeMap<&str, Stage>) -> Result<()> {
    std::fs::write(directory.join("stages.json"), serde_json::to_string_pretty(stages)? + "\n")?;
    for (index, cluster) in clusters.into_iter().enumerate() {
        let events = history(&cluster.client(), 2).await?;
        let mut lines = Vec::new();
        for revision in events.chunk_by(|one, next| one.revision() == next.revision()) {
            let changes: Changes = revision.iter().map(change).collect::<Result<_>>()?;
            // Each reading of a history writes a mark, and omits it. The replay must keep the later revisions.
            lines.resize(usize::try_from(revision[0].revision() - 2)?, r#"[["end-of-history",""]]"#.to_owned());
            lines.push(serde_json::to_string(&changes)?);
        }
        let lines = lines.join("\n") + "\n";
        // Replace the temporary directory in the journal's backup paths with a fixed one.
        std::fs::write(directory.join(history_file(index)), lines.replace(&*directory.to_string_lossy(), "/backups"))?;
    }
    Ok(())
}

/// The recording of a release in the scenario with guards.
pub fn guarded(release: &str) -> String {
    format!("{release}/guarded")
}

pub fn stages(release: &str) -> Result<BTreeMap<String, Stage>> {
    Ok(serde_json::from_slice(&std::fs::read(testdata(release, "stages.json"))?)?)
}

/// Starts both clusters as a release left them at a stage, after all leases have expired.
pub async fn replay(release: &str, stage: &str) -> Result<Link> {
    let stages = stages(release)?;
    let stage = stages.get(stage).with_context(|| format!("{release} has no stage {stage}"))?;
    let link = start_pair().await?;
    let replay =
        |cluster, index| replay_history(cluster, testdata(release, &history_file(index)), stage.revisions[index]);
    tokio::try_join!(replay(&link.primary, 0), replay(&link.standby, 1))?;
    let link = if stage.reversed { reversed(link) } else { link };
    for prefix in [&link.keys.runner_prefix, &link.keys.leader_prefix] {
        for key in dump(&link.standby.client(), &KeyRange::prefix(prefix), 0).await?.into_keys() {
            link.standby.delete(key).await?;
        }
    }
    Ok(link)
}

pub async fn text(cluster: &Cluster, key: impl AsRef<[u8]>) -> Result<Option<String>> {
    Ok(cluster.get(key.as_ref()).await?.map(|kv| String::from_utf8_lossy(&kv.value).into_owned()))
}

async fn replay_history(cluster: &Cluster, file: PathBuf, until: Revision) -> Result<()> {
    let client = cluster.client();
    for _ in 0..RAFT_PADDING {
        client.txn(Txn { success: vec![Op::Delete { key: StateKeys::new("padding").root }], ..Txn::default() }).await?;
    }
    // An empty etcd is at revision 1.
    for (line, revision) in std::fs::read_to_string(file)?.lines().zip(2..=until) {
        let op = |(key, value): (String, Option<StoredValue>)| match value {
            Some(StoredValue::Text(value)) => Op::Put { key: key.into(), value: value.into(), lease: 0 },
            Some(StoredValue::Binary(value)) => Op::Put { key: key.into(), value: value.into(), lease: 0 },
            None => Op::Delete { key: key.into() },
        };
        let success = serde_json::from_str::<Changes>(line)?.into_iter().map(op).collect();
        ensure!(client.txn(Txn { success, ..Txn::default() }).await?.revision == revision);
    }
    ensure!(cluster.revision().await? == until, "the history ends before revision {until}");
    Ok(())
}

fn change(event: &Event) -> Result<(String, Option<StoredValue>)> {
    let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec());
    Ok(match event {
        Event::Put(kv) => {
            let value = text(&kv.value).map_or_else(|error| StoredValue::Binary(error.into_bytes()), StoredValue::Text);
            (text(&kv.key)?, Some(value))
        }
        Event::Delete { key, .. } => (text(key)?, None),
    })
}

fn history_file(index: usize) -> String {
    format!("history-{}.jsonl", ["first", "second"][index])
}
