//! The clients and shared reads of the checks before a switch.

use std::error::Error;
use std::time::Duration;

use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::Purpose;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::status::Head;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::Clients;
use etcd_sync_pair::preflight::copy::CopyContext;
use etcd_sync_pair::preflight::sources::api_servers::ApiClients;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::sighting::share_contact;
use tokio::sync::{OnceCell, SetOnce};

use crate::checks::options::SwitchOptions;
use crate::checks::sources::comparison::{self, ComparisonOutcome};
use crate::checks::sources::etcds::Etcds;

/// Runs each shared read once, when it is first needed.
pub struct SwitchContext<'a> {
    pub options: &'a SwitchOptions<'a>,
    pub purpose: Purpose,
    pub pair: &'a Pair,
    pub clusters: ApiClients,
    etcds: OnceCell<Etcds>,
    copy: OnceCell<CopyContext<'a>>,
    compared: SetOnce<()>,
}

impl<'a> SwitchContext<'a> {
    /// `etcds` is an earlier read, so that a primary that is down does not cost another timeout.
    pub async fn new(options: &'a SwitchOptions<'a>, pair: &'a Pair, purpose: Purpose, etcds: Option<Etcds>) -> Self {
        let servers = &options.config.api_servers;
        let clusters =
            ApiClients { primary: servers.primary_cluster().await, standby: servers.standby_cluster().await };
        let etcds = OnceCell::new_with(etcds);
        SwitchContext { options, purpose, pair, clusters, etcds, copy: OnceCell::new(), compared: SetOnce::new() }
    }

    pub async fn etcds(&self) -> &Etcds {
        self.etcds.get_or_init(|| Box::pin(Etcds::read(self.pair, &self.options.config.scope, self.purpose))).await
    }

    pub async fn copy(&self) -> &CopyContext<'a> {
        let options = self.options;
        let Etcds { primary, standby, .. } = self.etcds().await;
        let is_first_sync = standby.as_ref().is_ok_and(|standby| !standby.record.checkpoint.exists());
        let clients = Clients::new(options.config, self.pair, options.encryption, is_first_sync);
        let answers = Sides { primary: primary.is_ok(), standby: standby.is_ok() };
        let allow_unproved = options.readiness.allow_unproved_encryption;
        self.copy
            .get_or_init(async || CopyContext::new(clients, allow_unproved, answers, options.check_timeout()))
            .await
    }

    /// Runs a read within `limit`, unless one of the clusters that it `needs` does not answer.
    pub async fn read<T, E: Into<Box<dyn Error + Send + Sync>>>(
        &self,
        needs: &[Side],
        limit: Duration,
        read: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ReadError> {
        let copy = self.copy().await;
        needs.iter().try_for_each(|side| copy.reach(*side))?;
        read_within(limit, Box::pin(read)).await
    }

    /// Fails for a read that a failover must not wait for.
    pub fn skip_in_failover(&self) -> Result<(), ReadError> {
        if self.purpose == Purpose::Failover { Err(ReadError::Skipped("not needed for a failover")) } else { Ok(()) }
    }

    pub async fn compare(&self) -> ComparisonOutcome {
        let served = async { Some(self.copy().await.api(Side::Standby).await.ok()??.served) };
        let outcome = Box::pin(comparison::read(self.options, self.pair, self.etcds(), served)).await;
        _ = self.compared.set(());
        outcome
    }

    /// Delays a large read, so that its pages are not in memory beside those of the comparison. A failover has no
    /// time for that.
    pub async fn await_comparison(&self) {
        if !self.options.is_emergency {
            self.compared.wait().await;
        }
    }

    /// Tells a later failover that the primary has answered.
    pub async fn share_contact(&self) {
        if let Etcds { primary: Ok(primary), standby: Ok(_), .. } = self.etcds().await {
            let head = Head { cluster: primary.cluster, revision: primary.revision };
            share_contact(self.options.config, self.pair, head).await;
        }
    }
}
