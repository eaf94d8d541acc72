//! Acts on the deprecated flags `run --accept-…`. [`Offer`] decides which question a flag approves.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common_etcd::Error;
use common_runtime::clock::now_ms;
use etcd_sync_compat::accept_flags::{AcceptFlag, Offer};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::{Fence, is_standby};
use etcd_sync_core::link::history::RaftMark;
use etcd_sync_core::link::question::{Acceptance, Question};
use etcd_sync_core::link::state::{Checkpoint, cluster_id_text};
use etcd_sync_facts::losses::Look;
use etcd_sync_facts::saved::{Kept, keep};
use etcd_sync_planner::accept::{Loss, Plan, giving, is_same};
use etcd_sync_session::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};
use etcd_sync_store::link::record::Record;
use tracing::warn;

use super::Daemon;

impl Daemon {
    /// Records each flag's value as consumed, and offers those that no leader has seen before.
    pub(super) async fn consume_accept_flags(&mut self) -> Result<(), Error> {
        if self.run.accept_flags.is_empty() {
            return Ok(());
        }
        let question = Record::read(&self.standby, &self.keys).await?.question().ok().flatten();
        let mut unseen = Vec::new();
        for flag in &self.run.accept_flags {
            let key = flag.consumed_key(&self.keys);
            let compares = vec![Compare::CreateRevision { key: key.clone(), revision: 0 }];
            let success = vec![Op::Put { key, value: Bytes::new(), lease: 0 }];
            let reply = self.standby.txn(Txn { compares, success, failure: vec![] }).await;
            if reply.map_err(|failure| failure.error().clone())?.succeeded {
                unseen.push(flag.clone());
            }
        }
        self.run.accept_flags.clear();
        self.offer = Offer::new(unseen, question);
        Ok(())
    }

    /// Approves a question with a flag, and logs the result. Returns whether it is approved.
    pub(super) async fn approve_with(&mut self, flag: &AcceptFlag, fence: &Fence, question: &Question) -> bool {
        let mut stop = self.stop.clone();
        let approved = tokio::select! {
            () = stop.requested() => return false,
            approved = self.approve(flag, fence, question) => approved,
        };
        match &approved {
            Ok(saved) => {
                warn!(
                    saved,
                    "--{flag} has approved this question and is consumed: remove it. `etcd-sync restore --saved` lists the saved values"
                );
                self.offer.on_approved();
            }
            Err(error) => warn!("--{flag} is consumed and has approved nothing: {error:#}. Run `etcd-sync accept`"),
        }
        approved.is_ok()
    }

    /// Saves the affected values and writes the approval. Returns their number.
    async fn approve(&self, flag: &AcceptFlag, fence: &Fence, question: &Question) -> Result<usize> {
        let record = Record::read(&self.standby, &self.keys).await?;
        let is_recorded = record.question()?.is_some_and(|recorded| is_same(&recorded, question));
        let asked_at =
            record.question.as_ref().filter(|_| is_recorded).context("the question is not on record")?.mod_revision;
        let mark = self.primary.raft_reading().await?.as_ref().map(RaftMark::of);
        let primary = cluster_id_text(self.primary.identity().await?.cluster_id);
        ensure!(primary == question.primary, "the primary has changed");
        let values = match record.checkpoint()? {
            Some(checkpoint) => self.affected_values(&record, &checkpoint, question).await?,
            None => Vec::new(),
        };
        if !values.is_empty() {
            let kept = keep(&self.pair(), &is_standby(&self.keys), &values.iter().collect::<Vec<_>>()).await?;
            ensure!(kept == Kept::Done, "the affected values could not be saved on the standby");
        }
        let plan = Plan::new("", question.clone(), now_ms());
        let acceptance = plan.acceptance(mark, record.acceptance().ok().flatten().as_ref(), &format!("--{flag}"));
        // A group would cover any number of keys.
        let acceptance = Acceptance { groups: Vec::new(), losses_max: flag.losses_max(), ..acceptance };
        let mut txn = giving(&self.keys, record.role.is_some(), asked_at, &acceptance);
        txn.compares.push(fence.is_leader());
        ensure!(self.standby.txn(txn).await?.succeeded, "the question, the role or the leader has changed");
        Ok(values.len())
    }

    /// The standby's values that the approval would delete or replace.
    async fn affected_values(
        &self,
        record: &Record,
        checkpoint: &Checkpoint,
        question: &Question,
    ) -> Result<Vec<KeyValue>> {
        let pair = self.pair();
        let look = Look::begin(&pair, &self.scope, &self.encryption, record, checkpoint, question).await?;
        let (mut values, mut bytes) = (Vec::new(), 0);
        let collect = |kv: &KeyValue, _: Loss| {
            bytes += kv.value.len() as u64;
            // A slice would keep its whole page in memory.
            values.push(KeyValue {
                key: Bytes::copy_from_slice(&kv.key),
                value: Bytes::copy_from_slice(&kv.value),
                ..*kv
            });
            ensure!(
                values.len() as u64 <= SAVED_KEYS_MAX && bytes <= SAVED_BYTES_MAX,
                "the standby can save at most {SAVED_KEYS_MAX} values and {} MiB",
                SAVED_BYTES_MAX >> 20
            );
            Ok(())
        };
        look.losses(collect).await?;
        Ok(values)
    }
}
