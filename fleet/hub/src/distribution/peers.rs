//! Reads the planner inputs that are loaded on demand: Secrets, label history and other Subscriptions.

use anyhow::Result;
use etcd_sync_fleet_api::apps::{self, HelmChartSpec, OverrideSpec};
use etcd_sync_fleet_api::{Collection, MetadataOf};
use etcd_sync_fleet_core::distribution::planner::{
    AllSubscriptions, History, Input, MissingInput, Stored, Subscription,
};
use kube::api::ListParams;

use super::read::Reader;

/// Objects per page of a metadata-only list.
const METADATA_PAGE_SIZE: u32 = 250;

impl Reader<'_> {
    /// Reads the inputs listed in `unread` into `input`.
    pub async fn complete(&self, input: &mut Input, unread: MissingInput) -> Result<()> {
        for secret in unread.secrets {
            let data = self.secret(&secret).await?;
            input.secrets.insert(secret, data);
        }
        if unread.history {
            input.history = Some(self.history().await?);
        }
        if unread.peers {
            input.peers = Some(self.peers().await?);
        }
        Ok(())
    }

    async fn peers(&self) -> Result<AllSubscriptions> {
        let mut peers = AllSubscriptions::default();
        let all = ListParams::default();
        let add = |chart: Stored<HelmChartSpec>| {
            peers.target_namespaces.extend(chart.spec.map(|spec| (chart.metadata.reference(), spec.target_namespace)));
        };
        self.list::<apps::HelmChart, _>(None, &all, add).await?;
        self.list::<apps::Subscription, _>(None, &all, |peer: Subscription| peers.subscriptions.push(peer)).await?;
        Ok(peers)
    }

    async fn history(&self) -> Result<History> {
        let mut history = History::default();
        let all = ListParams::default();
        let add = |layer: Stored<OverrideSpec>| history.selectors.extend(layer.spec.and_then(|it| it.cluster_affinity));
        self.list::<apps::Globalization, _>(None, &all, add).await?;
        let bases = Collection::of::<MetadataOf<apps::Base>>("parent", self.parent.client());
        let add =
            |base: Stored<()>| history.bases.entry(base.metadata.namespace.clone()).or_default().push(base.metadata);
        bases.for_each(None, all.limit(METADATA_PAGE_SIZE), add).await?;
        Ok(history)
    }
}
