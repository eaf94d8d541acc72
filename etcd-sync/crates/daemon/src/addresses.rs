//! Keeps the record of the primary's addresses current throughout a term, also while replication is paused.

use std::time::Duration;

use common_etcd::Error;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Sides;
use etcd_sync_pair::cluster::api_servers;
use etcd_sync_pair::record::addresses::AddressRecord;
use etcd_sync_pair::record::role::role;
use tokio::time::sleep;
use tracing::debug;

use crate::context::TaskContext;

const INTERVAL: Duration = Duration::from_secs(5);
/// The interval until the first session has created the record.
const FIRST_INTERVAL: Duration = Duration::from_millis(500);
/// The number of these short intervals.
const FIRST_ROUNDS: u32 = 20;

impl TaskContext {
    /// Runs until it is dropped.
    pub(super) async fn record_addresses(mut self, endpoints: Sides<Vec<String>>) {
        let mut short_rounds = 0..FIRST_ROUNDS;
        loop {
            let is_recorded = self.update_addresses(&endpoints).await.unwrap_or_else(|error| {
                debug!(%error, "cannot record the primary's members yet");
                true
            });
            sleep(if !is_recorded && short_rounds.next().is_some() { FIRST_INTERVAL } else { INTERVAL }).await;
        }
    }

    /// Returns whether there is a record.
    async fn update_addresses(&mut self, endpoints: &Sides<Vec<String>>) -> Result<bool, Error> {
        // A client accepts only the first cluster that it sees, and the primary may have been rebuilt.
        if self.pair.primary.replaced().is_some() {
            self.pair.primary = self.pair.primary.renewed()?;
        }
        let Some(record) = AddressRecord::read(&self.pair).await? else {
            return self.update_demoted(&endpoints.standby).await;
        };
        if let Some(mut current) = record.refreshed(&endpoints.primary).await? {
            // The scope may have changed to plain keys.
            current.has_had_api_server &= self.scope.kubernetes_prefixes().next().is_some();
            if !current.has_had_api_server {
                let found = api_servers::is_running(&self.pair.primary, &self.scope, &self.encryption, 0).await;
                // The next round asks again, and the members must not wait for that.
                current.has_had_api_server = matches!(found, Ok(true));
            }
            if !self.quota.is_exhausted() {
                record.replace(&current).await?;
            }
        }
        Ok(true)
    }

    /// After a switchover, the demoted cluster has the record, for `undo --reclaim`.
    async fn update_demoted(&self, endpoints: &[String]) -> Result<bool, Error> {
        if role(&self.pair.standby).await? != Role::Primary {
            return Ok(false);
        }
        let reversed = self.pair.reversed();
        if let Some(record) = AddressRecord::read(&reversed).await?.filter(AddressRecord::is_in_demoted_cluster) {
            record.add_members(endpoints).await?;
        }
        Ok(true)
    }
}
