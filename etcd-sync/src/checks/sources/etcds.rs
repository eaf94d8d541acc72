//! Reads the roles of both etcd clusters, and the link's record.

use std::time::Duration;

use common_etcd::{Error, WatchError};
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::findings::Purpose;
use etcd_sync_model::observation::ObservedCluster;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::situation::{Situation, advise};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::reconnect::retry_broken;
use etcd_sync_pair::observe::{RECORD_TIMEOUT, complete, read_cluster, read_head};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::{read_unless_silent, read_within};
use etcd_sync_pair::record::links::{other_receiving_links, ranges_of_all_links, standby_links};
use etcd_sync_pair::saved::reverted::saved_data_keys;

use crate::checks::revisions::Revisions;

/// The read timeout, after which the primary counts as down.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a primary that has answered, unless a failover waits. Behind a load balancer, each of the reads may first
/// reach a member that hangs.
const SLOW_PRIMARY_TIMEOUT: Duration = Duration::from_secs(20);
/// A slow standby is still the one to promote, and each read waits for its pending writes. The client reports a dead
/// one much earlier.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(120);

/// The state of both etcd clusters, or the errors from reading it.
#[derive(Clone)]
pub struct Etcds {
    pub standby: Result<StandbyFact, ReadError>,
    pub primary: Result<PrimaryFact, ReadError>,
    /// The situation that `status` would name for the same reading.
    pub situation: Situation,
}

/// The facts of the checks about a cluster, with the reading on which they are based.
type Reading<T> = Result<(T, ObservedCluster), ReadError>;

/// The state of the link in the standby's etcd.
#[derive(Clone, Debug)]
pub struct StandbyFact {
    pub cluster: ClusterId,
    pub record: ClusterSnapshot,
    /// The standby's links from other primaries that are still running.
    pub receiving_links: Vec<String>,
    /// The number of values that were saved before they were deleted or overwritten.
    pub saved: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrimaryFact {
    pub cluster: ClusterId,
    pub revision: PrimaryRevision,
    pub role: Role,
    /// The links in which this cluster is the standby.
    pub standby_of: Vec<String>,
    /// The error, if the etcd user may not open the watch that detects the last write in a switchover.
    pub watch_denial: Option<String>,
}

impl Etcds {
    pub async fn read(pair: &Pair, scope: &Scope, purpose: Purpose) -> Etcds {
        let limit = if purpose == Purpose::Failover { PRIMARY_TIMEOUT } else { SLOW_PRIMARY_TIMEOUT };
        let read = retry_broken(|| primary(pair, scope, purpose));
        let primary = read_unless_silent(&pair.primary, PRIMARY_TIMEOUT, limit, read);
        let (standby, primary) = tokio::join!(read_within(STANDBY_TIMEOUT, retry_broken(|| standby(pair))), primary);
        Box::pin(Etcds::new(pair, standby, primary)).await
    }

    /// Reads only the standby, because the caller has other evidence that the primary is down.
    pub async fn read_without_primary(pair: &Pair) -> Etcds {
        let standby = read_within(STANDBY_TIMEOUT, retry_broken(|| standby(pair))).await;
        Box::pin(Etcds::new(pair, standby, Err(ReadError::Failed("none of its addresses responds".to_owned())))).await
    }

    async fn new(pair: &Pair, standby: Reading<StandbyFact>, primary: Reading<PrimaryFact>) -> Etcds {
        let head = match &primary {
            Ok((_, cluster)) => Ok(cluster.head()),
            Err(ReadError::Denied(_)) => read_head(&pair.primary, PRIMARY_TIMEOUT).await,
            Err(error) => Err(error.clone()),
        };
        let clusters =
            Sides { primary: primary.clone().map(|read| read.1), standby: standby.clone().map(|read| read.1) };
        let situation = advise(&complete(pair, head, clusters, RECORD_TIMEOUT).await.state()).situation;
        Etcds { standby: standby.map(|read| read.0), primary: primary.map(|read| read.0), situation }
    }

    /// The checkpoint, if the link is streaming.
    pub fn streaming(&self) -> Option<&Checkpoint> {
        self.standby.as_ref().ok()?.record.streaming()
    }
}

impl StandbyFact {
    /// The checkpoint, unless it is absent or cannot be decoded. The check `synchronizer` fails in both cases.
    pub fn checkpoint(&self) -> Option<&Checkpoint> {
        self.record.known_checkpoint()
    }

    /// The synchronizer's last contact with the primary.
    pub fn contact_ms(&self) -> Option<UnixMs> {
        Some(self.record.primary_contact.as_ref()?.at_ms)
    }

    /// The ID of an unfinished run.
    pub fn open_run(&self) -> Option<String> {
        self.record.open_run.as_ref().map(|run| printable(&run.value))
    }

    /// The revisions of both clusters. If the primary is down, the checkpoint supplies its revision.
    pub fn revisions(&self, primary: Option<&PrimaryFact>) -> Option<Revisions> {
        let primary = primary.map(|primary| primary.revision).or_else(|| Some(self.checkpoint()?.revision))?;
        Some(Revisions { primary, standby: self.record.revision })
    }
}

async fn standby(pair: &Pair) -> Result<(StandbyFact, ObservedCluster), Error> {
    let Pair { standby, keys, .. } = pair;
    let (cluster, receiving, saved) = tokio::try_join!(
        Box::pin(read_cluster(standby, keys)),
        other_receiving_links(standby, keys),
        saved_data_keys(standby, keys)
    )?;
    let record = cluster.record.clone();
    let at = record.checkpoint.known();
    // Links from the same primary switch together, so only links from other primaries are listed.
    let is_other_primary = |primary: &ClusterId| at.as_ref().is_some_and(|at| at.primary != *primary);
    let receiving_links =
        receiving.into_iter().filter(|(_, primary)| is_other_primary(primary)).map(|(name, _)| name).collect();
    Ok((StandbyFact { cluster: cluster.id, record, receiving_links, saved: saved.len() as u64 }, cluster))
}

async fn primary(pair: &Pair, scope: &Scope, purpose: Purpose) -> Result<(PrimaryFact, ObservedCluster), Error> {
    let cluster = Box::pin(read_cluster(&pair.primary, &pair.keys)).await?;
    let role = cluster.role();
    let standby_of = if role == Role::Standby { standby_links(&pair.primary).await? } else { Vec::new() };
    let watch_denial = if purpose == Purpose::Switchover { watch_denial(pair, scope).await? } else { None };
    Ok((
        PrimaryFact { cluster: cluster.id, revision: cluster.head().revision, role, standby_of, watch_denial },
        cluster,
    ))
}

/// Tries the watch that detects when the writers have stopped. Otherwise, a denial would appear only after the primary
/// is demoted.
async fn watch_denial(pair: &Pair, scope: &Scope) -> Result<Option<String>, Error> {
    let ranges = ranges_of_all_links(&pair.standby, &pair.keys, scope).await?;
    match pair.primary.watch_ranges(&ranges, 0).await {
        Err(WatchError::Client(denied @ Error::PermissionDenied { .. })) => Ok(Some(denied.to_string())),
        Err(WatchError::Client(error)) => Err(error),
        _ => Ok(None),
    }
}
