//! The writes around the old cluster's role change.

use std::collections::HashSet;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_etcd::WriteError;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::rejoining::{Rejoining, ledger_changes};
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_pair::record::ledgers::local_keys;

use super::Rejoin;
use crate::switch::role::BecomeStandby;

impl Rejoin<'_> {
    pub(super) fn become_standby<'a>(&'a self, rules: &'a PodRules) -> BecomeStandby<'a> {
        BecomeStandby { config: self.config, pair: &self.pair, encryption: &self.encryption, rules }
    }

    /// Replaces the ledger of local keys with `kept_local_keys`. The ledger has no effect until the role changes.
    pub(super) async fn replace_ledger(&self, role: Option<&KeyValue>, kept_local_keys: &[Bytes]) -> Result<()> {
        let failed = "the record of local keys cannot be rebuilt";
        loop {
            let found = local_keys(&self.pair.standby, &self.pair.keys).await.context(failed)?;
            let wanted: HashSet<&Bytes> = kept_local_keys.iter().collect();
            let remove = found.iter().filter(|key| !wanted.contains(key)).map(|key| (key.clone(), false));
            let add = kept_local_keys.iter().filter(|key| !found.contains(*key)).map(|key| (key.clone(), true));
            let changes: Vec<(Bytes, bool)> = remove.chain(add).collect();
            if changes.is_empty() {
                return Ok(());
            }
            let txn = |some: &[(Bytes, bool)]| {
                let pick =
                    |added: bool| some.iter().filter(move |change| change.1 == added).map(|change| change.0.clone());
                ledger_changes(&self.pair.keys, role, pick(false), pick(true))
            };
            let mut rest = &changes[..];
            while !rest.is_empty() {
                match self.pair.standby.txn_batch(&mut rest, txn).await.1 {
                    Ok(reply) if !reply.succeeded => {
                        bail!("another client changed this cluster's role")
                    }
                    Ok(_) => {}
                    // These writes are idempotent, and the outer loop reads the ledger again.
                    Err(WriteError::Unknown(error)) if error.is_transient() => break,
                    Err(error) => return Err(anyhow::Error::new(error).context(failed)),
                }
            }
        }
    }

    /// Marks the rejoin record as done.
    pub(super) async fn finish(&self, rejoining: &Rejoining) -> Result<()> {
        let done = Rejoining { done: true, ..rejoining.clone() };
        let put = Op::Put { key: self.pair.keys.rejoin.clone(), value: done.encode(), lease: 0 };
        let txn = Txn { compares: vec![is_standby(&self.pair.keys)], success: vec![put], failure: vec![] };
        self.pair.standby.txn(txn).await.with_context(|| {
            format!("the end of the {} could not be recorded (run this command again)", self.terms.command.name())
        })?;
        Ok(())
    }
}
