//! Writes the changes of a rewind to the standby, in the order of a copy.

use std::cell::{Cell, RefCell};

use anyhow::{Context as _, Result};
use common_etcd::WriteError;
use etcd_sync_core::etcd::request::{Compare, Op, Txn, TxnReply};
use etcd_sync_core::link::commit_log::CommitLog;
use etcd_sync_core::link::fence::{is_standby, mark};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::recovery::families::Item;
use etcd_sync_model::rewind::Change;
use etcd_sync_pair::cluster::space::SpaceBudget;
use etcd_sync_pair::record::ledgers::commit_log;
use etcd_sync_pair::write_back::{Fence, Sent, Write, WriteOutcome, Writer};

use crate::checks::liveness::position;
use crate::output::refuse;
use crate::switch::Context;
use crate::switch::plan::SwitchRefusal;

/// A standby whose replication this run has stopped.
pub(super) struct StoppedStandby<'a> {
    context: &'a Context<'a>,
    /// These fail once the rewind is abandoned.
    guards: Vec<Compare>,
    /// Identifies the created keys as copies, so that a resync after an abandoned rewind may delete them.
    commit_log: RefCell<CommitLog>,
    transactions: Cell<u64>,
}

impl<'a> StoppedStandby<'a> {
    pub(super) async fn new(context: &'a Context<'a>) -> Result<StoppedStandby<'a>> {
        let standby = &context.pair.standby;
        let keys = &context.pair.keys;
        let (record, checkpoint) = position::record_with_checkpoint(&context.pair).await?;
        let Some(stopped) = record.checkpoint.entry().cloned().filter(|_| checkpoint.is_rewinding()) else {
            return refuse(SwitchRefusal::RewindReleased);
        };
        let mut commit_log = commit_log(standby, keys).await.context("the standby's record cannot be read")?;
        commit_log.forget_until(checkpoint.seen);
        let guards = vec![is_standby(keys), Compare::ModRevision { key: stopped.key, revision: stopped.mod_revision }];
        Ok(StoppedStandby { context, guards, commit_log: commit_log.into(), transactions: Cell::new(0) })
    }

    /// Writes the earlier values, and then deletes the newer keys, with their containers last.
    pub(super) async fn apply(&self, changes: &[Change]) -> Result<()> {
        let Context { pair, scope, encryption, .. } = self.context;
        let item = |change: &Change| {
            let value = change.wanted_value().or_else(|| change.stored.copy().cloned());
            let item = value.map(|kv| Item::new(scope, &encryption.keyring, &kv)).unwrap_or_default();
            item.existing(change.stored.live.is_some())
        };
        let items: Vec<Item> = changes.iter().map(item).collect();
        let (puts, deletions): (Vec<usize>, Vec<usize>) =
            (0..changes.len()).partition(|&index| changes[index].wanted.is_some());
        let space = SpaceBudget::for_promotion(&pair.standby);
        let writer = Writer {
            etcd: &pair.standby,
            scope,
            encryption,
            items: &items,
            fence: &Rewind { standby: self, changes },
            space: Some(&space),
        };
        let written = async {
            writer.write(&puts).await?;
            writer.delete(&deletions).await
        };
        written.await.context("the standby was only partly rewound")
    }

    /// Commits the operations of the first writes. Those of one write are never split between transactions.
    async fn commit<'w, T>(
        &self,
        writes: &mut &'w [T],
        ops: impl Fn(&T) -> Vec<Op>,
    ) -> (&'w [T], Result<TxnReply, WriteError>) {
        let keys = &self.context.pair.keys;
        let id = self.transactions.replace(self.transactions.get() + 1);
        let log_entry = self.commit_log.borrow_mut().reserve(keys, id);
        let txn = |some: &[T]| {
            let success = some.iter().flat_map(&ops).chain([mark(keys)]).chain(log_entry.clone()).collect();
            Txn { compares: self.guards.clone(), success, failure: vec![] }
        };
        let (sent, reply) = self.context.pair.standby.txn_batch(writes, txn).await;
        if let Ok(TxnReply { succeeded: true, revision, .. }) = reply {
            self.commit_log.borrow_mut().release(id, Some(StandbyRevision(revision)));
        }
        (sent, reply)
    }
}

struct Rewind<'a> {
    standby: &'a StoppedStandby<'a>,
    changes: &'a [Change],
}

impl Fence for Rewind<'_> {
    type Error = anyhow::Error;

    /// As in a copy.
    const TRANSACTIONS_AT_ONCE: usize = 8;

    /// Also deletes the live objects that have another UID.
    async fn prepare(&self, batch: &[usize]) -> Result<Vec<Write>> {
        let Context { scope, encryption, .. } = self.standby.context;
        let changes = batch.iter().map(|&index| &self.changes[index]);
        let replaced: Vec<&Change> =
            changes.filter(|change| change.replaces_object(scope, &encryption.keyring)).collect();
        let mut rest = &replaced[..];
        while !rest.is_empty() {
            let (_, reply) =
                self.standby.commit(&mut rest, |change| vec![Op::Delete { key: change.key.clone() }]).await;
            if !reply?.succeeded {
                return refuse(SwitchRefusal::RewindReleased);
            }
        }
        let write = |&index: &usize| {
            let Change { key, wanted, .. } = &self.changes[index];
            Write { index, key: key.clone(), value: wanted.clone().unwrap_or_default().value, expected: None }
        };
        Ok(batch.iter().map(write).collect())
    }

    async fn send<'a>(&self, writes: &mut &'a [Write]) -> Sent<'a> {
        let keys = &self.standby.context.pair.keys;
        self.standby.commit(writes, |write| self.changes[write.index].ops(keys).collect()).await
    }

    /// The guards are the only compares, so one of them has failed.
    async fn ensure_intact(&self) -> Result<()> {
        refuse(SwitchRefusal::RewindReleased)
    }

    /// Records nothing, because each attempt compares the log with the standby again.
    fn record(&self, _: usize, _: WriteOutcome) {}
}
