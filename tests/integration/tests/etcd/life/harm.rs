//! Checks that a recovery neither fills a quota, nor makes the cluster that serves users load a large history.

use anyhow::{Result, ensure};
use etcd_sync_harness::etcd::LARGE_HISTORY_BYTES;

use super::Life;
use super::plan::{Outage, Step};
use super::sites::Name;

/// It lies between the scope and the record, so that the watches of a standby receive it.
const LARGE: &str = "/blobs/";

impl Life {
    pub async fn write_large_values(&mut self) -> Result<()> {
        self.model.has_history_gap = true;
        for site in &self.sites.0 {
            site.etcd.make_space(LARGE).await?;
            site.etcd.write_large_history(LARGE).await?;
        }
        Ok(())
    }

    /// Takes the step that follows [`Step::LargeWrites`].
    pub async fn take_without_harm(&mut self, step: Step) -> Result<()> {
        let [a, b] = &self.sites.0;
        let before = [a.etcd.sent_bytes().await?, b.etcd.sent_bytes().await?];
        self.take(step).await?;
        for name in Name::BOTH.into_iter().filter(|name| self.sites[*name].is_running) {
            let etcd = &self.sites[name].etcd;
            let alarms = etcd.etcdctl(&["alarm", "list"]).await?;
            ensure!(alarms.trim().is_empty(), "{name:?} has raised {alarms}");
            // Without a leader, a failover examines the standby's history before that cluster serves.
            let is_neglected = matches!(step, Step::Failover { outage: Outage::Neglect { .. }, .. });
            if name == self.model.serving && !is_neglected {
                let sent = etcd.sent_bytes().await?.saturating_sub(before[name as usize]);
                ensure!(sent < LARGE_HISTORY_BYTES * 3 / 4, "{name:?} serves users, and has sent {sent} bytes");
            }
        }
        Ok(())
    }
}
