//! Has the usage of the copied ResourceQuotas counted again. It is the primary's, and would keep pods from starting.

use anyhow::{Context as _, Result};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::cluster::space::{SpaceBudget, growth_by};

use super::PromotedPair;

/// Values in one page.
const PAGE: i64 = 250;
/// The attempts for quotas that change concurrently.
const TRIES: usize = 3;

impl PromotedPair<'_> {
    /// Moves the quotas among the waiting objects. The quota controller ignores a changed status, but counts the usage of a
    /// quota that the activation creates.
    pub(super) async fn make_quotas_wait(&self) -> Result<()> {
        let space = SpaceBudget::for_promotion(self.etcd);
        for _ in 0..TRIES {
            let all = Scan::values(self.etcd, self.scope.ranges_below("resourcequotas/"), PAGE);
            let quotas: Vec<KeyValue> = all.filter_map(|kv| self.scope.in_scope(&kv.key).then_some(kv)).await?;
            // Without the space, the controller counts again within five minutes.
            if quotas.is_empty() || space.admit(2 * growth_by(&quotas)).await.is_err() {
                break;
            }
            let mut rest = &quotas[..];
            while !rest.is_empty() {
                let (_, reply) = self.etcd.txn_batch(&mut rest, |some| self.waiting_txn(some)).await;
                reply.context("cannot have the quotas counted again (none are lost; run the command again)")?;
            }
        }
        Ok(())
    }

    fn waiting_txn(&self, quotas: &[KeyValue]) -> Txn {
        let mut txn = Txn { compares: vec![is_primary(&self.keys)], success: Vec::new(), failure: Vec::new() };
        for KeyValue { key, value, mod_revision, .. } in quotas {
            let entry = self.keys.waiting_entry(key);
            txn.compares.push(Compare::ModRevision { key: key.clone(), revision: *mod_revision });
            txn.compares.push(Compare::absent(entry.clone()));
            txn.success.push(Op::Put { key: entry, value: value.clone(), lease: 0 });
            txn.success.push(Op::Delete { key: key.clone() });
        }
        txn
    }
}
