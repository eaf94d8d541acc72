//! Keeps the record of the primary's addresses current.

use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd, Route};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::fence::Fence;
use tokio::time::sleep;
use tracing::debug;

/// How often the client's member list is looked at. The client refreshes it every five seconds.
const INTERVAL: Duration = Duration::from_secs(1);

/// The value that replaces `stored`: the `configured` addresses, with the members that the client `primary` knows.
pub(super) fn record_value(configured: &PrimaryAddresses, primary: &Etcd, stored: Option<&KeyValue>) -> Bytes {
    let stored = stored.and_then(|kv| PrimaryAddresses::decode(&kv.value).ok());
    let same = stored.filter(|stored| stored.primary == configured.primary);
    let is_balanced = match primary.route() {
        Route::Member => false,
        Route::Balancer => true,
        // The configured endpoints have not answered since the start.
        Route::Unknown => same.as_ref().is_some_and(|stored| stored.is_balanced),
    };
    let members = members(primary).or_else(|| Some(same.as_ref()?.members.clone())).unwrap_or_default();
    let current = PrimaryAddresses { members, is_balanced, ..configured.clone() };
    same.iter().fold(current, PrimaryAddresses::replacing).encode()
}

/// Updates the record whenever the primary's members change. Runs until it is dropped.
pub(super) async fn follow_members(primary: Etcd, standby: Etcd, fence: Fence, configured: PrimaryAddresses) {
    let mut recorded = None;
    loop {
        let current = members(&primary);
        if current != recorded {
            match update(&primary, &standby, &fence, &configured).await {
                Ok(()) => recorded = current,
                Err(error) => debug!(%error, "cannot record the primary's members yet"),
            }
        }
        sleep(INTERVAL).await;
    }
}

async fn update(primary: &Etcd, standby: &Etcd, fence: &Fence, configured: &PrimaryAddresses) -> Result<(), Error> {
    let key = &fence.keys.primary_addresses;
    let (stored, _) = standby.get(key).await?;
    let value = record_value(configured, primary, stored.as_ref());
    if stored.is_none_or(|stored| stored.value != value) {
        let put = Op::Put { key: key.clone(), value, lease: 0 };
        let txn = Txn { compares: fence.leads_standby(), success: vec![put], failure: vec![] };
        standby.txn(txn).await.map_err(|failure| failure.error().clone())?;
    }
    Ok(())
}

fn members(primary: &Etcd) -> Option<Vec<String>> {
    let mut members: Vec<String> = primary.member_addresses()?.into_iter().map(|address| address.url).collect();
    members.sort();
    Some(members)
}
