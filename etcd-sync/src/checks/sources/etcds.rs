//! Reads the roles of both etcd clusters, and the link's record.

use std::time::Duration;

use common_etcd::{Error, WatchError};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::default_namespace::DefaultObjects;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::holds::HoldFault;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{BadRecord, Checkpoint, Phase, PrimaryContact};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::findings::comparison::Comparison;
use etcd_sync_model::findings::{Purpose, read_back};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::reconnect::retry_broken;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::reads::{FactError, read_fact};
use etcd_sync_pair::record::links::{other_receiving_links, ranges_of_all_links, standby_links};
use etcd_sync_pair::record::role::role;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::saved::reverted::saved_data_keys;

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
    pub standby: Result<StandbyFact, FactError>,
    pub primary: Result<PrimaryFact, FactError>,
}

/// The state of the link in the standby's etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandbyFact {
    pub cluster: ClusterId,
    pub revision: StandbyRevision,
    pub role: Role,
    /// `Err` if the stored checkpoint cannot be decoded.
    pub checkpoint: Result<Option<Checkpoint>, BadRecord>,
    /// The leader's name and epoch.
    pub leader: Option<(String, StandbyRevision)>,
    /// The replicas that wait to become the leader.
    pub followers: Vec<String>,
    /// The reason, if replication is paused.
    pub paused: Option<String>,
    /// The copied resources that the standby's API server cannot read, with the errors.
    pub unreadable: Option<String>,
    /// The API servers that could not be asked to read them.
    pub unasked_servers: Option<String>,
    pub paused_kinds: Paused,
    /// The primary has had an API server.
    pub needs_api_server: bool,
    pub hold_fault: Option<HoldFault>,
    pub default_objects: Fact<DefaultObjects>,
    pub primary_contact: Option<PrimaryContact>,
    /// The monitor's last comparison, if it is recorded and still valid.
    pub compared: Option<Comparison>,
    /// The ID of an unfinished run. A demotion mark with this ID is expected.
    pub open_run: Option<String>,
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
        let give_up = async {
            tokio::time::sleep(PRIMARY_TIMEOUT).await;
            if pair.primary.has_answered() && purpose != Purpose::Failover {
                std::future::pending::<()>().await;
            }
        };
        let primary = async {
            tokio::select! {
                biased;
                read = read_fact(SLOW_PRIMARY_TIMEOUT, retry_broken(|| primary(pair, scope, purpose))) => read,
                () = give_up => Err(FactError::TimedOut(PRIMARY_TIMEOUT)),
            }
        };
        let (standby, primary) = tokio::join!(read_fact(STANDBY_TIMEOUT, retry_broken(|| standby(pair))), primary);
        Etcds { standby, primary }
    }

    /// Reads only the standby, because the caller has other evidence that the primary is down.
    pub async fn read_without_primary(pair: &Pair) -> Etcds {
        let standby = read_fact(STANDBY_TIMEOUT, retry_broken(|| standby(pair))).await;
        Etcds { standby, primary: Err(FactError::Failed("none of its addresses responds".to_owned())) }
    }

    /// The checkpoint, if the link is streaming.
    pub fn streaming(&self) -> Option<&Checkpoint> {
        let checkpoint = self.standby.as_ref().ok()?.checkpoint.as_ref().ok()?.as_ref()?;
        (checkpoint.phase == Phase::Streaming).then_some(checkpoint)
    }
}

async fn standby(pair: &Pair) -> Result<StandbyFact, Error> {
    let Pair { standby, keys, .. } = pair;
    let (record, identity, receiving, saved) = tokio::try_join!(
        read_snapshot(standby, keys),
        standby.identity(),
        other_receiving_links(standby, keys),
        saved_data_keys(standby, keys)
    )?;
    let checkpoint = record.checkpoint.get();
    let at = checkpoint.as_ref().ok().and_then(Option::as_ref);
    let compared = recorded_comparison(&record);
    // Links from the same primary switch together, so only links from other primaries are listed.
    let is_other_primary = |primary: &ClusterId| at.is_some_and(|at| at.primary != *primary);
    let receiving_links =
        receiving.into_iter().filter(|(_, primary)| is_other_primary(primary)).map(|(name, _)| name).collect();
    let role = record.role();
    let needs_api_server = record.needs_api_server();
    let hold_fault = record.current_hold_fault();
    let mut candidates = record.candidates.into_iter();
    Ok(StandbyFact {
        cluster: identity.cluster_id,
        revision: record.revision,
        role,
        checkpoint,
        leader: candidates.next().map(|leader| (leader.holder, leader.epoch)),
        followers: candidates.map(|other| other.holder).collect(),
        paused: record.condition.map(|condition| condition.paused),
        paused_kinds: record.paused_kinds.clone(),
        needs_api_server,
        hold_fault,
        default_objects: record.default_objects,
        unreadable: record.read_back.as_ref().and_then(read_back::unreadable),
        unasked_servers: record.read_back.as_ref().and_then(read_back::unasked),
        primary_contact: record.primary_contact,
        compared,
        open_run: record.open_run.map(|run| printable(&run.value)),
        receiving_links,
        saved: saved.len() as u64,
    })
}

/// The monitor's last comparison, if it is recorded and still valid.
pub fn recorded_comparison(record: &ClusterSnapshot) -> Option<Comparison> {
    let result = record.current_verdict()?;
    Some(Comparison { ended_ms: Some(result.ended_ms), ..Comparison::of(&result.report()) })
}

async fn primary(pair: &Pair, scope: &Scope, purpose: Purpose) -> Result<PrimaryFact, Error> {
    let (identity, role, standby_of) =
        tokio::try_join!(pair.primary.identity(), role(&pair.primary), standby_links(&pair.primary))?;
    Ok(PrimaryFact {
        cluster: identity.cluster_id,
        revision: PrimaryRevision(identity.revision),
        role,
        standby_of,
        watch_denial: if purpose == Purpose::Switchover { watch_denial(pair, scope).await? } else { None },
    })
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
