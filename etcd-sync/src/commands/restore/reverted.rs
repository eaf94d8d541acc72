//! Finds the edits that were made on the standby and reverted by the synchronizer. Unlike other saved values, they
//! overwrite the current value.

use std::collections::HashMap;

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_core::link::reverted::Marker;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::saved::reverted::saved_entries;

/// The markers of the reverted edits in the standby of `pair`, by key.
pub(super) async fn markers(pair: &Pair) -> Result<HashMap<Bytes, Marker>> {
    let entries = saved_entries(&pair.standby, &pair.keys).await.context("the saved values cannot be read")?;
    Ok(entries.into_iter().filter_map(|(key, entry)| Some((key, entry.marker?))).collect())
}
