//! Reads the members of one cluster from the link's record in the other.

use std::pin::Pin;

use common_etcd::{Etcd, MemberRecord, Options, RecordedMembers};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::state::StateKeys;

/// The record that a cluster has from its time as the standby.
#[derive(Debug)]
pub(crate) struct RecordInPeer {
    /// The cluster that holds the record.
    pub peer: Options,
    pub keys: StateKeys,
    /// The configured endpoints of the cluster whose members are wanted.
    pub endpoints: Vec<String>,
}

impl MemberRecord for RecordInPeer {
    fn read(&self) -> Pin<Box<dyn Future<Output = Option<RecordedMembers>> + Send + '_>> {
        // After a failed read, the caller reports that the configured endpoints do not answer.
        Box::pin(async { self.read_members().await.ok().flatten() })
    }
}

impl RecordInPeer {
    async fn read_members(&self) -> Result<Option<RecordedMembers>, common_etcd::Error> {
        let peer = Etcd::new(self.peer.clone())?;
        let reply = peer.get_all([self.keys.primary_addresses.clone(), self.keys.open_run.clone()]).await?;
        let [Some(stored), open_run] = &reply.gets[..] else { return Ok(None) };
        let Ok(addresses) = PrimaryAddresses::decode(&stored.value) else { return Ok(None) };
        let run = match open_run.as_ref().filter(|_| addresses.is_balanced) {
            Some(id) => peer.get(&self.keys.journal_entry(&printable(&id.value))).await?.0,
            None => None,
        };
        let is_allowed = addresses.allows_members(&self.endpoints, run.as_ref().map(|run| &run.value[..]));
        Ok(is_allowed.then_some(RecordedMembers { cluster_id: addresses.primary, endpoints: addresses.members }))
    }
}
