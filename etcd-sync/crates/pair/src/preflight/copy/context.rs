//! The clients and shared reads of the checks before a copy.

use std::time::Duration;

use common_etcd::Error;
use etcd_sync_core::link::side::Sides;
use etcd_sync_model::compare::conflicts::ServedVersions;
use etcd_sync_model::findings::Check;
use futures_util::future::BoxFuture;
use tokio::sync::OnceCell;

use crate::preflight::options::Clients;
use crate::preflight::reads::Reads;
use crate::preflight::sources::api_servers::{self, ApiFact};
use crate::preflight::sources::members::{self, Members};
use crate::preflight::sources::prefixes::{self, PrefixFact};
use crate::preflight::sources::samples::{self, Sample};

/// The checks that need the sampled values.
const CHECKS_USING_SAMPLES: [Check; 2] = [Check::Encryption, Check::ApiVersions];

/// Runs each shared read once, when a check first needs it. The futures are boxed to save stack space, because an
/// unoptimized build copies them on the stack.
pub struct CopyContext<'a> {
    pub clients: Clients<'a>,
    pub allow_unproved_encryption: bool,
    /// False if the primary is down. No request is sent to it then.
    pub has_primary: bool,
    pub reads: Reads,
    samples: OnceCell<Sides<Vec<Sample>>>,
    prefixes: OnceCell<(Vec<PrefixFact>, Vec<String>)>,
    standby_api: OnceCell<ApiFact>,
    members: OnceCell<Members>,
}

impl<'a> CopyContext<'a> {
    pub fn new(clients: Clients<'a>, allow_unproved_encryption: bool, has_primary: bool, limit: Duration) -> Self {
        CopyContext {
            clients: Clients { is_first_sync: clients.is_first_sync && has_primary, ..clients },
            allow_unproved_encryption,
            has_primary,
            reads: Reads::within(limit),
            samples: OnceCell::new(),
            prefixes: OnceCell::new(),
            standby_api: OnceCell::new(),
            members: OnceCell::new(),
        }
    }

    /// Runs a read for `check`. Returns the default if the read fails or the primary is down.
    pub async fn read<T: Default>(&self, check: Check, read: BoxFuture<'_, Result<T, Error>>) -> T {
        if self.has_primary { self.reads.run(&[check], read).await } else { T::default() }
    }

    pub async fn samples(&self) -> &Sides<Vec<Sample>> {
        let read = async {
            if self.has_primary {
                Box::pin(samples::read(self.clients)).await
            } else {
                Box::pin(samples::read_without_primary(self.clients)).await
            }
        };
        self.samples.get_or_init(|| self.reads.run(&CHECKS_USING_SAMPLES, read)).await
    }

    pub async fn prefixes(&self) -> &(Vec<PrefixFact>, Vec<String>) {
        let read = || Box::pin(prefixes::read(self.clients, self.has_primary));
        self.prefixes.get_or_init(|| self.reads.run(&[Check::Prefix], read())).await
    }

    pub async fn standby_api(&self) -> &ApiFact {
        let read = || Box::pin(async { api_servers::read(self.clients.api_servers.standby_cluster().await).await });
        self.standby_api.get_or_init(read).await
    }

    pub async fn served(&self) -> Option<ServedVersions> {
        match self.standby_api().await {
            ApiFact::Answered { serves, .. } => serves.clone(),
            ApiFact::NotConfigured | ApiFact::Failed { .. } => None,
        }
    }

    pub async fn members(&self) -> Members {
        let primary = self.has_primary.then_some(self.clients.primary);
        self.members.get_or_init(|| Box::pin(members::read(primary, self.clients.standby))).await.clone()
    }
}
