//! The writes around the old cluster's role change.

use std::collections::HashSet;

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::holds::Change;
use etcd_sync_core::link::provenance::LOCAL_KEYS_MAX;
use etcd_sync_core::link::rejoining::{Rejoining, role_unchanged};
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_pair::guards::GuardError;
use etcd_sync_pair::guards::holds::commit_each;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::local_keys;

use super::Rejoin;
use crate::switch::retry::with_retries;
use crate::switch::role::BecomeStandby;

impl Rejoin<'_> {
    pub(super) fn become_standby<'a>(&'a self, rules: &'a PodRules) -> BecomeStandby<'a> {
        BecomeStandby { config: self.config, pair: &self.pair, encryption: &self.encryption, rules }
    }

    /// Replaces the ledger of local keys with `kept_local_keys`. The ledger has no effect until the role changes.
    pub(super) async fn replace_ledger(&self, role: Option<&KeyValue>, kept_local_keys: &[Bytes]) -> Result<()> {
        let Pair { standby, keys, .. } = &self.pair;
        let fence = [role_unchanged(keys, role)];
        let replace = || async {
            let found = local_keys(standby, keys).await?;
            let wanted = HashSet::from_iter(kept_local_keys.iter().cloned());
            let remove = found.difference(&wanted).map(|key| Op::Delete { key: keys.local_entry(key) });
            let add = wanted.difference(&found).map(|key| Op::Put {
                key: keys.local_entry(key),
                value: Bytes::new(),
                lease: 0,
            });
            let change = |op: Op| Change { key: op.key().clone(), compares: Vec::new(), ops: vec![op] };
            commit_each(standby, &fence, remove.chain(add).map(change).collect()).await?;
            // A ledger above the limit is read only in part.
            Ok::<_, GuardError>(found.len() > LOCAL_KEYS_MAX)
        };
        while with_retries(replace).await.context("the record of local keys cannot be rebuilt")? {}
        Ok(())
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
