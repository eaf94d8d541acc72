//! The clients and shared reads of the checks before a switch.

use anyhow::Result;
use etcd_sync_model::findings::Purpose;
use etcd_sync_model::journal::VolumePods;
use etcd_sync_model::status::Head;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::sources::api_servers::ApiClients;
use etcd_sync_pair::sighting::share_contact;
use tokio::sync::OnceCell;

use crate::checks::compatibility::{Compatibility, compatibility};
use crate::checks::options::SwitchOptions;
use crate::checks::sources::comparison::{self, ComparisonOutcome};
use crate::checks::sources::connections::{Inspection, inspect_all};
use crate::checks::sources::etcds::Etcds;
use crate::checks::sources::volumes::{self, VolumesFact};

/// Runs each shared read once, when a check first needs it.
pub struct SwitchContext<'a> {
    pub options: &'a SwitchOptions<'a>,
    pub purpose: Purpose,
    pub pair: Pair,
    pub clusters: ApiClients,
    etcds: OnceCell<Etcds>,
    compatibility: OnceCell<Compatibility>,
    comparison: OnceCell<ComparisonOutcome>,
    connections: OnceCell<Inspection>,
    volumes: OnceCell<VolumesFact>,
}

impl<'a> SwitchContext<'a> {
    pub async fn new(options: &'a SwitchOptions<'a>, purpose: Purpose) -> Result<Self> {
        let config = options.config;
        let mut pair = Pair::new(config)?;
        if let Some(standby) = options.standby {
            pair.standby = standby.clone();
        }
        let servers = &config.api_servers;
        Ok(SwitchContext {
            options,
            purpose,
            pair,
            clusters: ApiClients { primary: servers.primary_cluster().await, standby: servers.standby_cluster().await },
            etcds: OnceCell::new(),
            compatibility: OnceCell::new(),
            comparison: OnceCell::new(),
            connections: OnceCell::new(),
            volumes: OnceCell::new(),
        })
    }

    /// Uses an earlier read, so that a primary that is down does not cost another timeout.
    pub fn with_etcds(self, etcds: Etcds) -> Self {
        SwitchContext { etcds: OnceCell::from(etcds), ..self }
    }

    pub async fn etcds(&self) -> &Etcds {
        self.etcds.get_or_init(|| Box::pin(Etcds::read(&self.pair, &self.options.config.scope, self.purpose))).await
    }

    /// Tells a later failover that the primary has answered.
    pub async fn share_contact(&self) {
        if let Etcds { primary: Ok(primary), standby: Ok(_) } = self.etcds().await {
            let head = Head { cluster: primary.cluster, revision: primary.revision };
            share_contact(self.options.config, &self.pair, head).await;
        }
    }

    pub async fn compatibility(&self) -> &Compatibility {
        let etcds = self.etcds().await;
        self.compatibility.get_or_init(|| Box::pin(compatibility(self.options, &self.pair, etcds, self.purpose))).await
    }

    pub async fn comparison(&self) -> &ComparisonOutcome {
        let etcds = self.etcds();
        let served = async { self.compatibility().await.served.as_ref() };
        self.comparison.get_or_init(|| Box::pin(comparison::read(self.options, &self.pair, etcds, served))).await
    }

    pub async fn volumes(&self) -> &VolumesFact {
        let etcds = self.etcds().await;
        self.volumes.get_or_init(|| Box::pin(volumes::read(self.options, &self.pair, etcds))).await
    }

    /// The primary's pods that use waiting volumes. They are unknown until [`Self::volumes`] has finished.
    pub fn primary_volume_pods(&self) -> VolumePods {
        self.volumes.get().map_or_else(VolumePods::unknown, |volumes| volumes.pods.primary.clone())
    }

    pub fn into_comparison(self) -> Option<ComparisonOutcome> {
        self.comparison.into_inner()
    }

    pub async fn connections(&self) -> &Inspection {
        self.connections.get_or_init(|| Box::pin(inspect_all(self.options.config, &self.clusters, &self.pair))).await
    }
}
