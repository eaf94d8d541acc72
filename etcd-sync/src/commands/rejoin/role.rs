//! Changes the old primary's role, and records the rejoin.

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_etcd::WriteError;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::rejoining::{Rejoining, ledger_changes};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::record::ledgers::local_keys;
use etcd_sync_pair::record::links::others;
use etcd_sync_pair::record::role_change::Committed;

use super::context::Rejoin;
use super::differences::SaveResult;
use super::plan::RejoinRefusal;
use super::state::RejoinState;
use crate::output::guards::pods::ending_text;
use crate::output::show;
use crate::switch::role::{BecomeStandby, ending_pods};

impl SaveResult {
    /// Builds the rejoin record that is stored with the role change.
    pub fn record(&self, state: &RejoinState) -> Rejoining {
        Rejoining {
            format: Rejoining::FORMAT,
            primary: state.clusters[1],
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
    ) -> Result<Result<Rejoining, RejoinRefusal>> {
        let old = self.become_standby(state).prepare(&state.old).await?;
        self.prepare_ledger(old.role_entry.as_ref(), &saved.kept_local_keys).await?;
        let rejoining = saved.record(state);
        let keys = &self.pair.keys;
        let mut change = RoleChange::rejoin(keys, run, &rejoining, &state.resync(&self.config.scope, deletions));
        // Reset the other links' state, unless one of them has already rejoined and made this cluster a standby.
        if old.role() != Role::Standby {
            for other in others(&self.pair.standby, keys).await.context("the pairs of this cluster cannot be read")? {
                change = change.with_reset_of(&StateKeys::new(&other.name));
            }
        }
        // The transaction cannot compare the new primary's keys, so read them as late as possible.
        if let Err(refusal) = self.read_order().await?.check(self.options.loser.is_some()) {
            return Ok(Err(refusal));
        }
        self.commit_role(state, &old, &change).await?;
        Ok(Ok(rejoining))
    }

    /// The operation that makes the cluster a standby.
    pub fn become_standby<'a>(&'a self, state: &'a RejoinState) -> BecomeStandby<'a> {
        let Rejoin { config, pair, encryption, .. } = self;
        BecomeStandby { config, pair, encryption, rules: &state.rules }
    }

    /// Shows the part of the plan that names the pods which end.
    pub async fn show_ending_pods(&self, state: &RejoinState) -> Result<()> {
        let pods = ending_pods(&self.config.scope, &self.pair, &self.encryption, &state.rules).await?;
        show(&ending_text(&self.config.standby.label(), &pods));
        Ok(())
    }

    /// Changes the role. Fails if the cluster is no longer as in `prepared`.
    pub async fn commit_role(
        &self,
        state: &RejoinState,
        prepared: &ClusterSnapshot,
        change: &RoleChange,
    ) -> Result<()> {
        match self.become_standby(state).commit(prepared, change).await? {
            Committed::Applied(_) => Ok(()),
            Committed::Outdated => bail!(
                "the role was not changed, because another client changed it first or the run was abandoned. Check \
                 `etcd-sync status`, then run this command again"
            ),
        }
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
