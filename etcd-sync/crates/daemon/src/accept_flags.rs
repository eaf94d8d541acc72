//! Acts on the deprecated flags `run --accept-…`. [`ConsumedFlags`] decides which request a flag approves.

use anyhow::Result;
use bytes::Bytes;
use common_etcd::Error;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::approval::ApprovalRequest;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_pair::compat::accept_flags::{AcceptFlag, ConsumedFlags};
use etcd_sync_pair::record::snapshot::read_snapshot;
use tracing::warn;

use super::Daemon;
use super::approval::ApprovalOptions;

impl Daemon {
    /// Records each flag's value as consumed. Only values that no leader has seen before can approve a request.
    pub(super) async fn consume_accept_flags(&mut self) -> Result<(), Error> {
        if self.run.accept_flags.is_empty() {
            return Ok(());
        }
        let request = read_snapshot(&self.standby, &self.keys).await?.approval_request.known();
        let mut unseen = Vec::new();
        for flag in &self.run.accept_flags {
            let key = flag.consumed_key(&self.keys);
            let compares = vec![Compare::absent(key.clone())];
            let success = vec![Op::Put { key, value: Bytes::new(), lease: 0 }];
            let reply = self.standby.txn(Txn { compares, success, failure: vec![] }).await;
            if reply.map_err(|failure| failure.error().clone())?.succeeded {
                unseen.push(flag.clone());
            }
        }
        self.run.accept_flags.clear();
        self.consumed_flags = ConsumedFlags::new(unseen, request);
        Ok(())
    }

    /// Approves a request with a flag, and logs the result. Returns whether it succeeded.
    pub(super) async fn approve_with(&mut self, flag: &AcceptFlag, fence: &Fence, request: &ApprovalRequest) -> bool {
        let options =
            ApprovalOptions { by: format!("--{flag}"), losses_max: flag.losses_max(), only_if_restored: false };
        let approved = self.approve(fence, request, options).await;
        match &approved {
            Ok(saved) => {
                warn!(
                    saved,
                    "--{flag} has approved the pending change and is now consumed. Remove the flag. `etcd-sync restore \
                     --saved` lists the saved values"
                );
                self.consumed_flags.on_approved();
            }
            Err(error) => warn!("--{flag} is consumed, but the approval failed: {error:#}. Run `etcd-sync accept`"),
        }
        approved.is_ok()
    }
}
