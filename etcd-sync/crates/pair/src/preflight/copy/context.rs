//! The clients and shared reads of the checks before a copy.

use std::sync::OnceLock;
use std::time::Duration;

use common_etcd::Error;
use common_kube::Cluster;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::Unreadable;
use etcd_sync_model::read_error::ReadError;
use tokio::sync::OnceCell;

use crate::preflight::options::Clients;
use crate::preflight::sources::api_servers::{self, Discovery};
use crate::preflight::sources::members::{self, Members};
use crate::preflight::sources::prefixes::{self, PrefixFact};
use crate::preflight::sources::samples::{self, Sample};
use crate::read::read_within;

type Shared<T> = OnceCell<Result<T, ReadError>>;

/// Runs each shared read once, when it is first needed.
pub struct CopyContext<'a> {
    pub clients: Clients<'a>,
    pub allow_unproved_encryption: bool,
    /// No request is sent to a cluster that does not answer.
    pub answers: Sides<bool>,
    /// The time limit of each read from etcd.
    limit: Duration,
    pub(super) first_error: OnceLock<Error>,
    samples: Shared<Sides<Vec<Sample>>>,
    prefixes: Shared<(Vec<PrefixFact>, Vec<String>)>,
    apis: Sides<OnceCell<Result<Option<Discovery>, Unreadable>>>,
}

impl<'a> CopyContext<'a> {
    pub fn new(clients: Clients<'a>, allow_unproved_encryption: bool, answers: Sides<bool>, limit: Duration) -> Self {
        CopyContext {
            clients: Clients { is_first_sync: clients.is_first_sync && answers.primary, ..clients },
            allow_unproved_encryption,
            answers,
            limit,
            first_error: OnceLock::new(),
            samples: OnceCell::new(),
            prefixes: OnceCell::new(),
            apis: Sides::default(),
        }
    }

    pub fn reach(&self, side: Side) -> Result<(), ReadError> {
        self.answers.get(side).then_some(()).ok_or(ReadError::Unreachable(side))
    }

    /// Runs a read that needs both clusters.
    pub async fn read<T>(&self, read: impl Future<Output = Result<T, Error>>) -> Result<T, ReadError> {
        self.reach(Side::Primary)?;
        self.read_standby(Box::pin(read)).await
    }

    /// Without the primary, the standby's copies take the place of its values.
    pub async fn samples(&self) -> Result<&Sides<Vec<Sample>>, ReadError> {
        let read = || self.read_standby(Box::pin(samples::read(self.clients, self.answers.primary)));
        self.samples.get_or_init(read).await.as_ref().map_err(Clone::clone)
    }

    pub async fn prefixes(&self) -> Result<&(Vec<PrefixFact>, Vec<String>), ReadError> {
        let read = || self.read_standby(Box::pin(prefixes::read(self.clients, self.answers.primary)));
        self.prefixes.get_or_init(read).await.as_ref().map_err(Clone::clone)
    }

    /// Whether each etcd may hold Kubernetes data.
    pub async fn kubernetes(&self) -> Sides<bool> {
        let Ok((prefixes, _)) = self.prefixes().await else { return Sides { primary: true, standby: true } };
        Sides {
            primary: !self.answers.primary || prefixes.iter().any(|prefix| prefix.primary),
            standby: prefixes.iter().any(|prefix| prefix.standby),
        }
    }

    /// The client of an API server. `None` if its address is not set.
    pub async fn cluster(&self, side: Side) -> Result<Option<Cluster>, Unreadable> {
        self.reach(side)?;
        let cluster = match side {
            Side::Primary => self.clients.api_servers.primary_cluster().await,
            Side::Standby => self.clients.api_servers.standby_cluster().await,
        };
        cluster.map_err(|error| api_servers::unusable(&error))
    }

    pub async fn api(&self, side: Side) -> Result<Option<Discovery>, Unreadable> {
        let read = async {
            let Some(cluster) = self.cluster(side).await? else { return Ok(None) };
            api_servers::discover(&cluster, side).await.map(Some)
        };
        self.apis.get(side).get_or_init(|| Box::pin(read)).await.clone()
    }

    pub async fn members(&self, side: Side) -> Result<Members, Unreadable> {
        self.reach(side)?;
        members::read(if side == Side::Primary { self.clients.primary } else { self.clients.standby }, side).await
    }

    async fn read_standby<T>(&self, read: impl Future<Output = Result<T, Error>>) -> Result<T, ReadError> {
        self.reach(Side::Standby)?;
        let remember = |error: &Error| _ = self.first_error.set(error.clone());
        read_within(self.limit, async { read.await.inspect_err(remember) }).await
    }
}
