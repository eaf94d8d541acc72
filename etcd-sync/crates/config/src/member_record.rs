//! Finds the members of one cluster in a file of this host, and in the link's record in the other cluster.

use std::pin::Pin;
use std::time::Duration;

use common_etcd::{Etcd, MemberRecord, Options, RecordedMembers};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::state::{ROLE_STANDBY, StateKeys};
use tokio::time::timeout;

use crate::member_file::MemberFile;

/// The time limit for the other cluster's record if the file has members too. That cluster may be down.
const PEER_TIMEOUT_WITH_FILE: Duration = Duration::from_millis(500);

/// The places that know the members of one cluster.
#[derive(Debug)]
pub(crate) struct KnownMembers {
    pub file: Option<MemberFile>,
    /// The other cluster, which has a record from its time as the standby.
    pub peer: Options,
    pub keys: StateKeys,
    /// The configured endpoints of the cluster whose members are wanted.
    pub endpoints: Vec<String>,
}

struct PeerRecord {
    members: RecordedMembers,
    /// The other cluster is a standby, so its leader keeps the record up to date.
    is_current: bool,
}

impl MemberRecord for KnownMembers {
    fn read(&self) -> Pin<Box<dyn Future<Output = Option<RecordedMembers>> + Send + '_>> {
        Box::pin(self.read_both())
    }

    fn update(&self, members: RecordedMembers) {
        if let Some(file) = &self.file {
            file.update(members);
        }
    }
}

impl KnownMembers {
    async fn read_both(&self) -> Option<RecordedMembers> {
        // After a failed read, the caller reports that the configured endpoints do not answer.
        let in_peer = async { self.read_in_peer().await.ok().flatten() };
        let Some(mut members) = self.file.as_ref().and_then(MemberFile::read) else {
            return in_peer.await.map(|record| record.members);
        };
        let Ok(Some(mut record)) = timeout(PEER_TIMEOUT_WITH_FILE, in_peer).await else { return Some(members) };
        if record.members.cluster_id != members.cluster_id {
            // The cluster was rebuilt after one of the two was written.
            return Some(if record.is_current { record.members } else { members });
        }
        record.members.endpoints.retain(|endpoint| !members.endpoints.contains(endpoint));
        members.endpoints.extend(record.members.endpoints);
        Some(members)
    }

    async fn read_in_peer(&self) -> Result<Option<PeerRecord>, common_etcd::Error> {
        let peer = Etcd::new(self.peer.clone())?;
        let keys = [&self.keys.primary_addresses, &self.keys.open_run, &self.keys.role];
        let reply = peer.get_all(keys.map(Clone::clone)).await?;
        let [Some(stored), open_run, role] = &reply.gets[..] else { return Ok(None) };
        let Ok(addresses) = PrimaryAddresses::decode(&stored.value) else { return Ok(None) };
        let run = match open_run.as_ref().filter(|_| addresses.is_balanced) {
            Some(id) => peer.get(&self.keys.journal_entry(&printable(&id.value))).await?.0,
            None => None,
        };
        let is_allowed = addresses.allows_members(&self.endpoints, run.as_ref().map(|run| &run.value[..]));
        let members = RecordedMembers { cluster_id: addresses.primary, endpoints: addresses.members };
        let is_current = role.as_ref().is_some_and(|role| role.value == ROLE_STANDBY);
        Ok(is_allowed.then_some(PeerRecord { members, is_current }))
    }
}
