//! The `mirror` feed: the standby's copies, for a primary that the catalog has never reached.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common_etcd::Etcd;
use common_etcd_core::kv::{KeyRange, KeyValue, Revision};
use common_etcd_core::request::ReadRange;
use etcd_sync_catalog_core::feed::{Feed, FillProgress, Source};
use etcd_sync_catalog_store::{Error as StoreError, Space};
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::PrimaryRevision;
use tracing::{info, warn};

use crate::error::Interruption;
use crate::rows::RowBuilder;
use crate::scan::Scan;
use crate::site::ClusterFeedConfig;
use crate::writer::Writer;

/// Minimum interval between full reads of the standby's copies. They keep changing if the synchronizer can still reach
/// the primary.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// Tracks the loading of an unreachable primary's rows from the standby.
#[derive(Debug, Default)]
pub(crate) struct Mirror {
    /// The checkpoint's revision in the last complete mirror, and the time of its end.
    finished: Option<(Revision, Instant)>,
    /// The last failure that was logged.
    last_logged_failure: Option<String>,
}

impl Mirror {
    /// Fills an unreachable primary's rows from the standby, unless they are from the primary itself.
    pub async fn fill_if_needed(
        &mut self,
        site: &ClusterFeedConfig,
        writer: &mut Writer,
        rows: &mut RowBuilder,
    ) -> Result<(), StoreError> {
        let is_recent = self.finished.is_some_and(|(_, at)| at.elapsed() < REFRESH_INTERVAL);
        let is_needed = is_replaceable(&writer.feed) && !is_recent && writer.store.space() != Space::Full;
        let Some(standby) = site.standby.as_ref().filter(|_| is_needed) else { return Ok(()) };
        match self.fill(site, standby, writer, rows).await {
            Ok(()) => Ok(()),
            Err(Interruption::Store(error)) => Err(error),
            Err(error) => {
                if self.last_logged_failure.replace(error.to_string()) != self.last_logged_failure {
                    warn!(cluster = site.name, "cannot read the standby's copies of the primary's objects: {error}");
                }
                Ok(())
            }
        }
    }

    async fn fill(
        &mut self,
        site: &ClusterFeedConfig,
        standby: &Etcd,
        writer: &mut Writer,
        rows: &mut RowBuilder,
    ) -> Result<(), Interruption> {
        let standby = standby.renewed()?;
        let Some((revision, checkpoint)) = last_replicated(site, &standby).await? else { return Ok(()) };
        if self.finished.is_some_and(|(known, _)| PrimaryRevision(known) == checkpoint.revision) {
            return Ok(());
        }
        info!(cluster = site.name, "the primary does not answer, so the catalog reads the standby's copies");
        let local_keys = local_keys(site, &standby, revision).await?;
        let feed = &mut writer.feed;
        feed.position.timeline += i64::from(revision < feed.position.revision);
        feed.source = Source::Mirror;
        feed.position.revision = revision;
        feed.last_contact_ms = checkpoint.at_ms.signed();
        let start_position = feed.position;
        writer.begin_fill(site, true).await?;

        let crds = site.layout.crd_ranges();
        let non_crd_ranges = site.layout.object_ranges().into_iter().flat_map(|range| range.without(&crds));
        let out_of_scope_ranges = site.scope.bulk_out_of_scope();
        let ranges: Vec<KeyRange> =
            crds.iter().cloned().chain(non_crd_ranges.flat_map(|range| range.without(&out_of_scope_ranges))).collect();
        let mut scan = Scan::new(site, &standby, ranges, revision);
        let mut done = 0;
        while let Some(page) = scan.next().await? {
            rows.decryption.prepare(page.kvs.iter()).await;
            for kv in &page.kvs {
                add_copy(site, writer, rows, kv, &local_keys);
            }
            done += page.kvs.len() as u64;
            writer.feed.fill = Some(FillProgress { done, total: scan.expected_keys });
            writer.start_commit().await?;
        }
        writer.sweep("", None, start_position).await?;
        writer.finish_fill(site).await?;
        self.finished = Some((checkpoint.revision.get(), Instant::now()));
        Ok(())
    }
}

/// Whether a feed has no rows from the cluster itself. This does not rely on `Feed::resume`, which can be unreadable.
fn is_replaceable(feed: &Feed) -> bool {
    feed.source == Source::Mirror || feed.position.revision == 0
}

/// The standby's newest revision that holds only replicated data, with its checkpoint. `None` unless a readable
/// checkpoint shows that a copy is complete.
async fn last_replicated(
    site: &ClusterFeedConfig,
    standby: &Etcd,
) -> Result<Option<(Revision, Checkpoint)>, Interruption> {
    let (role, head) = standby.get(&site.keys.role).await?;
    let revision = match (Role::of_key(role.as_ref()), standby.get(&site.keys.promotion).await?.0) {
        (Role::Standby, _) => head,
        (Role::Primary, Some(promotion)) => Promotion::promoted_at(&promotion).get(),
        _ => return Ok(None),
    };
    let page = standby.read(ReadRange::single(site.keys.checkpoint.clone(), false, revision)).await?;
    let checkpoint = Checkpoint::read(page.kvs.first()).known();
    Ok(checkpoint.filter(|checkpoint| checkpoint.phase != Phase::FirstSync).map(|checkpoint| (revision, checkpoint)))
}

/// The keys in scope that the standby has created itself.
async fn local_keys(
    site: &ClusterFeedConfig,
    standby: &Etcd,
    revision: Revision,
) -> Result<HashSet<Vec<u8>>, Interruption> {
    let mut scan = Scan::new(site, standby, vec![KeyRange::prefix(&site.keys.local_prefix)], revision);
    let mut keys = HashSet::new();
    while let Some(page) = scan.next().await? {
        keys.extend(page.kvs.iter().filter_map(|entry| site.keys.local_key(&entry.key)).map(|key| key.to_vec()));
    }
    Ok(keys)
}

/// Stores a standby object as a row of the primary. An object awaiting promotion is stored as live.
fn add_copy(
    site: &ClusterFeedConfig,
    writer: &mut Writer,
    rows: &mut RowBuilder,
    kv: &KeyValue,
    local_keys: &HashSet<Vec<u8>>,
) {
    let Some(place) = site.layout.parse_key(&kv.key) else { return };
    if !place.waiting && (local_keys.contains(place.live_key) || !site.scope.in_scope(place.live_key)) {
        return;
    }
    let live = KeyValue { key: Bytes::copy_from_slice(place.live_key), value: kv.value.clone(), ..*kv };
    if let Some(decoded) = rows.build(site, &live).filter(|decoded| decoded.row.row.in_scope == Some(true)) {
        let kinds = rows.new_kinds(site, &decoded);
        writer.put(decoded, kinds);
    }
}

#[cfg(test)]
mod tests {
    use etcd_sync_catalog_core::row::Position;

    use super::*;

    #[test]
    fn standby_copies_never_replace_rows_read_from_primary() {
        let resume = serde_json::json!({ "identity": "from another release" });
        let followed = Feed { position: Position { timeline: 0, revision: 7 }, resume, ..Feed::default() };
        assert!(!is_replaceable(&followed));
        assert!(is_replaceable(&Feed { source: Source::Mirror, ..followed }));
        assert!(is_replaceable(&Feed::default()));
    }
}
