//! Has the usage of the copied ResourceQuotas counted again. It is the primary's, and would keep pods from starting.

use anyhow::{Context as _, Result};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::holds::Change;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::cluster::space::{SpaceBudget, growth_by};
use etcd_sync_pair::guards::GuardError;
use etcd_sync_pair::guards::holds::commit_each;

use super::PromotedPair;

/// Values in one page.
const PAGE: i64 = 1_000;
/// The attempts for quotas that change concurrently.
const TRIES: usize = 3;

impl PromotedPair<'_> {
    /// Moves the quotas among the waiting objects. The quota controller ignores a changed status, but counts the usage of a
    /// quota that the activation creates.
    pub(super) async fn make_quotas_wait(&self) -> Result<()> {
        let space = SpaceBudget::for_promotion(self.etcd);
        let fence = [is_primary(&self.keys)];
        for _ in 0..TRIES {
            let all = Scan::values(self.etcd, self.scope.ranges_below("resourcequotas/"), PAGE);
            let quotas: Vec<KeyValue> = all.filter_map(|kv| self.scope.in_scope(&kv.key).then_some(kv)).await?;
            // Without the space, the controller counts again within five minutes.
            if space.check(2 * growth_by(&quotas)).await.is_err() {
                break;
            }
            let changes = quotas.into_iter().map(|quota| self.make_wait(quota)).collect();
            match commit_each(self.etcd, &fence, changes).await {
                Ok(false) => {}
                // The activation explains a wrong role.
                Ok(true) | Err(GuardError::Fenced) => break,
                Err(error) => {
                    return Err(error)
                        .context("cannot have the quotas counted again (none are lost; run the command again)");
                }
            }
        }
        Ok(())
    }

    fn make_wait(&self, KeyValue { key, value, mod_revision, .. }: KeyValue) -> Change {
        let entry = self.keys.waiting_entry(&key);
        let mut change = Change::if_unchanged(mod_revision, Op::Delete { key });
        change.compares.push(Compare::absent(entry.clone()));
        change.ops.insert(0, Op::Put { key: entry, value, lease: 0 });
        change
    }
}
