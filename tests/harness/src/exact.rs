//! An independent exact comparison. Reads the standby and its checkpoint at one revision, and the primary at the
//! checkpoint's revision, so it is valid during writes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision, printable};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Scope, ScopeConfig};

use crate::client::Client;
use crate::compare::{Difference, await_until, dump, dump_standby};
use crate::etcd::{Cluster, ClusterOptions};
use crate::link::{Link, registry};
use crate::tools::EtcdVersion;

/// Default timeout. Generous, because machines stall and a successful wait returns early.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(180);

pub type Keys = BTreeMap<Bytes, KeyValue>;

/// The standby at one of its revisions.
#[derive(Clone, Debug)]
pub struct StandbyState {
    /// The standby's revision.
    pub at: Revision,
    /// The checkpoint at `at`. Always streaming, and at a revision boundary.
    pub checkpoint: Checkpoint,
    /// All live and deferred keys under `/registry/`.
    pub keys: Keys,
}

/// Options for a single-member cluster of this etcd version.
pub fn single(version: EtcdVersion) -> ClusterOptions {
    ClusterOptions { version, ..ClusterOptions::default() }
}

/// The scope without any flags.
pub fn default_scope() -> Result<Scope> {
    Scope::new(&ScopeConfig::default()).context("the default scope is valid")
}

/// Writes a distinct value to each key, and returns the stored key-values.
pub async fn put_all<K: AsRef<[u8]>>(cluster: &Cluster, keys: &[K]) -> Result<Keys> {
    let mut stored = Keys::new();
    for key in keys {
        let key = Bytes::copy_from_slice(key.as_ref());
        cluster.put(&key, format!("this cluster's own {}", printable(&key))).await?;
        let kv = cluster.get(&key).await?.context("just written")?;
        stored.insert(key, kv);
    }
    Ok(stored)
}

/// Deletes keys in batches.
pub async fn delete_all(client: &Client, keys: &[Bytes]) -> Result<Revision> {
    let mut revision = 0;
    for keys in keys.chunks(100) {
        let success = keys.iter().map(|key| Op::Delete { key: key.clone() }).collect();
        revision = client.txn(Txn { success, ..Txn::default() }).await?.revision;
    }
    Ok(revision)
}

/// Whether `kv` should be replicated, considering its key, lease and content.
pub fn is_synchronized(scope: &Scope, kv: &KeyValue) -> bool {
    scope.decide_kv(kv) == Decision::InScope && !content::is_filtered(scope, &Kinds::default(), &Keyring::none(), kv)
}

impl Link {
    /// Deletes the election keys to simulate lease expiry, so that the next replica leads at once.
    pub async fn expire_leader(&self) -> Result<()> {
        for candidate in self.candidates().await? {
            self.standby.delete(&candidate.key).await?;
        }
        Ok(())
    }

    /// Deletes the run lock of a killed command, to simulate lease expiry.
    pub async fn expire_run_lock(&self) -> Result<()> {
        let range = KeyRange::prefix(&self.keys.runner_prefix);
        for key in dump(&self.standby.client(), &range, 0).await?.into_keys() {
            self.standby.delete(&key).await?;
        }
        Ok(())
    }

    /// Waits until the link is streaming and its checkpoint has reached `revision`.
    pub async fn await_checkpoint_reaches(&self, revision: Revision, timeout: Duration) -> Result<()> {
        let client = self.standby.client();
        await_until(&format!("the checkpoint passes revision {revision}"), timeout, || async {
            let (found, _) = client.get(&self.keys.checkpoint).await?;
            let Some(found) = found else { return Ok(Some("there is no checkpoint".to_owned())) };
            let Checkpoint { phase, revision: at, offset, .. } = Checkpoint::decode(&found.value)?;
            let passed = phase == Phase::Streaming && at >= PrimaryRevision(revision) && offset == 0;
            Ok((!passed).then(|| format!("{} at {at}, offset {offset}", phase.name())))
        })
        .await
    }

    /// Reads the standby and its checkpoint at a revision that is consistent with one of the primary's.
    pub async fn standby_state(&self) -> Result<StandbyState> {
        let client = self.standby.client();
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let (found, at) = client.get(&self.keys.checkpoint).await?;
            let checkpoint = Checkpoint::decode(&found.context("there is no checkpoint")?.value)?;
            if checkpoint.phase == Phase::Streaming && checkpoint.offset == 0 {
                return Ok(StandbyState { at, checkpoint, keys: dump_standby(&client, &self.keys, at).await? });
            }
            ensure!(
                Instant::now() < deadline,
                "the standby is consistent with no revision of the primary: {checkpoint:?}"
            );
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Fails unless the standby has exactly the primary's values in scope at the checkpoint, plus `local` with
    /// unchanged values and revisions.
    pub async fn verify(&self, local: &Keys) -> Result<StandbyState> {
        self.verify_in(&default_scope()?, local).await
    }

    /// [`Link::verify`] with another scope.
    pub async fn verify_in(&self, scope: &Scope, local: &Keys) -> Result<StandbyState> {
        let primary = self.primary.client();
        let standby = self.standby_state().await?;
        let mut expected = dump(&primary, &registry(), standby.checkpoint.revision.get()).await?;
        expected.retain(|_, kv| is_synchronized(scope, kv));
        let mut actual = standby.keys.clone();
        for (key, kv) in local {
            let found = actual.remove(key);
            let shown = printable(key);
            ensure!(found.as_ref() == Some(kv), "the local key {shown} was {kv:?}, now it is {found:?}");
        }
        let difference = Difference::between(&expected, &actual);
        if !difference.is_empty() {
            let at = standby.at;
            let revision = standby.checkpoint.revision;
            bail!("the standby at {at} is not the primary at {revision}:\n{difference}");
        }
        Ok(standby)
    }
}
