//! Keeps the record that a standby or a demoted cluster has of the cluster that serves.

use common_etcd::{Error, Etcd, Route};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::rejoining::role_unchanged;
use etcd_sync_core::link::role::Role;

use crate::pair::Pair;

/// The record that replaces `stored`: the `configured` addresses, with the members that the client `primary` knows.
pub fn completed(configured: &PrimaryAddresses, primary: &Etcd, stored: Option<&KeyValue>) -> PrimaryAddresses {
    let stored = stored.and_then(|kv| PrimaryAddresses::decode(&kv.value).ok());
    let same = stored.filter(|stored| stored.primary == configured.primary);
    let is_balanced = match primary.route() {
        Route::Member => false,
        Route::Balancer => true,
        // The configured endpoints have not answered since the start.
        Route::Unknown => same.as_ref().is_some_and(|stored| stored.is_balanced),
    };
    let members = members(primary).or_else(|| Some(same.as_ref()?.members.clone())).unwrap_or_default();
    let current = PrimaryAddresses { members, is_balanced, earlier: Vec::new(), ..configured.clone() };
    same.iter().fold(current, PrimaryAddresses::replacing)
}

/// The record in the standby of `pair`, as it was read.
pub struct AddressRecord<'a> {
    pair: &'a Pair,
    role: KeyValue,
    entry: KeyValue,
    pub addresses: PrimaryAddresses,
}

impl<'a> AddressRecord<'a> {
    /// Returns `None` if there is no readable record, or if the cluster is neither a standby nor demoted.
    pub async fn read(pair: &'a Pair) -> Result<Option<Self>, Error> {
        let reply = pair.standby.get_all([pair.keys.role.clone(), pair.keys.primary_addresses.clone()]).await?;
        let Ok([Some(role), Some(entry)]) = <[_; 2]>::try_from(reply.gets) else { return Ok(None) };
        let may_take_over = matches!(Role::of_key(Some(&role)), Role::Standby | Role::Demoted { .. });
        let addresses = PrimaryAddresses::decode(&entry.value).ok().filter(|_| may_take_over);
        Ok(addresses.map(|addresses| AddressRecord { pair, role, entry, addresses }))
    }

    pub fn is_in_demoted_cluster(&self) -> bool {
        Role::of_key(Some(&self.role)) != Role::Standby
    }

    /// The record with the primary's present members. `None` if another cluster answers. `endpoints` are those of the
    /// primary's client.
    pub async fn refreshed(&self, endpoints: &[String]) -> Result<Option<PrimaryAddresses>, Error> {
        let primary = &self.pair.primary;
        // A user who may not list the members leaves the recorded ones in place.
        let (identity, _) = tokio::join!(primary.identity(), primary.refresh_members());
        if identity?.cluster_id != self.addresses.primary {
            return Ok(None);
        }
        let mut current = completed(&self.addresses, primary, Some(&self.entry));
        if endpoints != self.addresses.endpoints {
            current.is_balanced = self.addresses.is_balanced;
        }
        Ok(Some(current))
    }

    /// Stores the primary's members if one of them is new. Other differences are left to the leader, because each host can
    /// use other addresses of the members.
    pub async fn add_members(&self, endpoints: &[String]) -> Result<(), Error> {
        match self.refreshed(endpoints).await? {
            Some(current) if !current.members.iter().all(|member| self.addresses.has(member)) => {
                self.replace(&current).await
            }
            _ => Ok(()),
        }
    }

    /// Stores `current` if it differs, unless the record or the role has changed meanwhile.
    pub async fn replace(&self, current: &PrimaryAddresses) -> Result<(), Error> {
        if *current == self.addresses {
            return Ok(());
        }
        let key = self.entry.key.clone();
        let unchanged = Compare::ModRevision { key: key.clone(), revision: self.entry.mod_revision };
        let compares = vec![role_unchanged(&self.pair.keys, Some(&self.role)), unchanged];
        let success = vec![Op::Put { key, value: current.encode(), lease: 0 }];
        let written = self.pair.standby.txn(Txn { compares, success, failure: vec![] }).await;
        written.map(drop).map_err(|failure| failure.error().clone())
    }
}

/// Like [`AddressRecord::add_members`], if the standby of `pair` has a record.
pub async fn add_members(pair: &Pair, endpoints: &[String]) -> Result<(), Error> {
    match AddressRecord::read(pair).await? {
        Some(record) => record.add_members(endpoints).await,
        None => Ok(()),
    }
}

fn members(primary: &Etcd) -> Option<Vec<String>> {
    let mut members: Vec<String> = primary.member_addresses()?.into_iter().map(|address| address.url).collect();
    members.sort();
    Some(members)
}
