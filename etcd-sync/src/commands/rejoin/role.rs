//! Changes the old primary's role, and records the rejoin.

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_etcd::WriteError;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::rejoining::{Rejoining, become_standby, ledger_changes};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_inspect::links::others;
use etcd_sync_pair::link::record::local_keys;
use etcd_sync_pair::link::role::{migrate, stored_roles};
use etcd_sync_planner::rejoin::Refusal;

use super::context::Rejoin;
use super::differences::SaveResult;
use super::state::RejoinState;

impl SaveResult {
    /// Builds the rejoin record that is stored with the role change.
    pub fn record(&self, state: &RejoinState) -> Rejoining {
        Rejoining {
            format: Rejoining::FORMAT,
            primary: state.clusters[1].clone(),
            from: self.from,
            file: self.file.clone().unwrap_or_default(),
            saved: self.keys,
            at_ms: now_ms(),
            done: false,
        }
    }
}

impl Rejoin<'_> {
    /// Makes the old primary a standby. `deletions` is the number of deletions that the operator approved.
    pub async fn take_role(
        &self,
        state: &RejoinState,
        saved: &SaveResult,
        deletions: u64,
        run: &str,
    ) -> Result<Result<Rejoining, Refusal>> {
        let role = self.migrated_role(state).await?;
        self.prepare_ledger(role.as_ref(), &saved.kept_local_keys).await?;
        let rejoining = saved.record(state);
        let resync = state.resync(&self.config.scope, deletions);
        let keys = &self.pair.keys;
        // Reset the other links' state, unless one of them has already rejoined and made this cluster a standby.
        let others = match Role::of_key(state.role.as_ref()) {
            Role::Standby => vec![],
            _ => others(&self.pair.standby, keys).await.context("the links of this cluster cannot be read")?,
        };
        let others: Vec<StateKeys> = others.iter().map(|link| StateKeys::new(&link.name)).collect();
        let mut txn = become_standby(keys, &others, role.as_ref(), &rejoining, &resync);
        // An abandoned run must not change the role.
        txn.compares.push(Compare::Value { key: keys.open_run.clone(), value: run.to_owned().into_bytes().into() });
        match self.checked_order().await? {
            Ok(order) => order.guard(keys, &mut txn),
            Err(refusal) => return Ok(Err(refusal)),
        }
        self.commit_role(txn, rejoining).await.map(Ok)
    }

    /// Sends the transaction that changes the role and writes `rejoining`.
    pub async fn commit_role(&self, txn: Txn, rejoining: Rejoining) -> Result<Rejoining> {
        match self.pair.standby.txn(txn).await {
            Ok(reply) if reply.succeeded => return Ok(rejoining),
            Ok(_) => {}
            Err(WriteError::NotApplied(error)) => return Err(error).context("the role could not be changed"),
            // Read the outcome below instead of retrying.
            Err(WriteError::Unknown(error)) => tracing::warn!(%error, "the role change may not have been applied"),
        }
        let (found, _) =
            self.pair.standby.get(&self.pair.keys.rejoin).await.context("the role change may not have been applied")?;
        match found.and_then(|kv| Rejoining::decode(&kv.value).ok()) {
            Some(found) if found == rejoining => Ok(rejoining),
            _ => bail!(
                "the role was not changed, because another client changed it first or the run was abandoned. Check \
                 `etcd-sync status`, then run this command again"
            ),
        }
    }

    /// Migrates the role of an earlier release, and returns the key that the change of role must compare.
    pub async fn migrated_role(&self, state: &RejoinState) -> Result<Option<KeyValue>> {
        if !migrate(&self.pair.standby).await? {
            return Ok(state.role.clone());
        }
        let role = stored_roles(&self.pair.standby, 0).await?.cluster_role;
        if Role::of_key(role.as_ref()) != Role::of_key(state.role.as_ref()) {
            bail!("another client changed this cluster's role");
        }
        Ok(role)
    }

    /// Replaces the ledger of local keys with `kept_local_keys`. The ledger has no effect until the role changes.
    pub async fn prepare_ledger(&self, role: Option<&KeyValue>, kept_local_keys: &[Bytes]) -> Result<()> {
        let failed = "the record of local keys cannot be rebuilt";
        loop {
            let found = local_keys(&self.pair.standby, &self.pair.keys).await.context(failed)?;
            let wanted: std::collections::HashSet<&Bytes> = kept_local_keys.iter().collect();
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
    pub async fn finish(&self, rejoining: &Rejoining) -> Result<()> {
        let done = Rejoining { done: true, ..rejoining.clone() };
        let put = Op::Put { key: self.pair.keys.rejoin.clone(), value: done.encode(), lease: 0 };
        let txn = Txn { compares: vec![is_standby(&self.pair.keys)], success: vec![put], failure: vec![] };
        self.pair.standby.txn(txn).await.with_context(|| {
            format!("the end of the {} could not be recorded (run this command again)", self.display_names().command)
        })?;
        Ok(())
    }
}
