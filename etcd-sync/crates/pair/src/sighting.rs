//! Tells a later promotion that a program other than the leader has reached the primary.

use std::time::Duration;

use common_etcd::Error;
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::rejoining::role_unchanged;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::sighting::Sighting;
use etcd_sync_core::link::silence::PrimarySilence;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::observation::Observation;
use etcd_sync_model::status::Head;
use tracing::debug;

use crate::observe::read_cluster;
use crate::pair::Pair;
use crate::read::read_within;
use crate::record::addresses::add_members;
use crate::record::snapshot::read_snapshot;

/// The time for which a command may be delayed by its contribution.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Records what a command that has read the primary knows better than the leader: a new member, or that the primary is
/// up. Usually it writes nothing. A failure does not concern the command, whose user may be unable to write.
pub async fn share_contact(config: &Config, pair: &Pair, head: Head) {
    let added = async {
        if let Err(error) = read_within(TIMEOUT, add_members(pair, config.primary.endpoints())).await {
            debug!(%error, "cannot record the primary's members");
        }
    };
    tokio::join!(Box::pin(added), contradict_silence(pair, head.cluster, Some(head.revision)));
}

/// Calls [`share_contact`] if the primary has answered.
pub async fn share_observation(config: &Config, pair: &Pair, observation: &Observation) {
    if let Ok(head) = observation.head {
        Box::pin(share_contact(config, pair, head)).await;
    }
}

/// Records a sighting if the leader reports that the primary is silent.
pub async fn contradict_silence(pair: &Pair, primary: ClusterId, revision: Option<PrimaryRevision>) {
    let contradict = async {
        let (Some(silence), _) = pair.standby.get(&pair.keys.primary_silence).await? else { return Ok(()) };
        let record = read_snapshot(&pair.standby, &pair.keys).await?;
        let is_about_primary = PrimarySilence::decode(&silence.value).is_ok_and(|silence| silence.primary == primary);
        if !is_about_primary || silence.mod_revision < record.contact_revision.get() {
            return Ok(());
        }
        let mut sighting =
            Sighting { format: Sighting::FORMAT, primary, revision, at_ms: now_ms(), is_repeated: false };
        // The last revision that anyone has seen tells a failover what it loses.
        if let Some(earlier) = record.current_sighting().filter(|_| revision.is_none()) {
            sighting = Sighting { is_repeated: false, ..earlier };
        }
        store(pair, &sighting).await
    };
    if let Err(error) = read_within(TIMEOUT, Box::pin(contradict)).await {
        debug!(%error, "cannot record that the primary is up");
    }
}

/// Records the monitor's contact after a switch, until the rejoin. A demoted cluster gets the sightings of its successor,
/// for `undo --reclaim`. A promoted standby gets those of a primary that has kept its role, for `activate`.
pub async fn record_rival(pair: &Pair) -> Result<(), Error> {
    let Pair { primary, standby, keys } = pair;
    let (primary, standby) = tokio::try_join!(read_cluster(primary, keys), read_cluster(standby, keys))?;
    let (pair, this, rival) = match (primary.role(), standby.role()) {
        (Role::Demoted { .. }, Role::Primary) => (&pair.reversed(), primary, standby),
        (Role::Primary, Role::Demoted { .. }) => (pair, standby, primary),
        (Role::None | Role::Primary, Role::Primary) if standby.follows(&primary) => (pair, standby, primary),
        _ => return Ok(()),
    };
    store_if(pair, role_unchanged(keys, this.record.role_entry.as_ref()), &repeated(rival.head())).await
}

/// A sighting of the monitor.
pub fn repeated(Head { cluster, revision }: Head) -> Sighting {
    Sighting {
        format: Sighting::FORMAT,
        primary: cluster,
        revision: Some(revision),
        at_ms: now_ms(),
        is_repeated: true,
    }
}

/// Stores a sighting, unless the standby has been promoted.
pub async fn store(pair: &Pair, sighting: &Sighting) -> Result<(), Error> {
    store_if(pair, is_standby(&pair.keys), sighting).await
}

async fn store_if(Pair { standby, keys, .. }: &Pair, fence: Compare, sighting: &Sighting) -> Result<(), Error> {
    let put = Op::Put { key: keys.primary_sighting.clone(), value: sighting.encode(), lease: 0 };
    let written = standby.txn(Txn { compares: vec![fence], success: vec![put], failure: vec![] }).await;
    written.map(drop).map_err(|failure| failure.error().clone())
}
