//! The reads that precede a session: the cluster's identity, its history and the link's record.

use std::time::Duration;

use common_etcd::{Error, Etcd};
use common_etcd_core::kv::{KeyValue, Revision};
use common_etcd_core::request::ReadRange;
use common_runtime::clock::now_ms;
use etcd_sync_catalog_core::feed::{Feed, LinkRecord};
use etcd_sync_catalog_core::fill::{Evidence, HistoryMatch, Identity, Observation, row_key};
use etcd_sync_catalog_core::pace::Pace;
use etcd_sync_catalog_core::query::{Query, Start, Waiting};
use etcd_sync_catalog_core::row::Position;
use etcd_sync_catalog_store::Store;
use etcd_sync_config::reads::history::{read_recorded_keys, verify_witness};
use etcd_sync_config::reads::pace::ReadCost;
use etcd_sync_core::link::band::BandMark;
use etcd_sync_core::link::history::{Contradiction, ObservedKeys, RaftMark};
use etcd_sync_core::link::state::IDENTITY;
use etcd_sync_core::scope::content::NAMESPACES;
use futures_util::future::try_join_all;

use crate::error::{Interruption, OtherCluster};
use crate::link;
use crate::resume::Resume;
use crate::rows::{RowBuilder, same_content};
use crate::site::ClusterFeedConfig;

/// Maximum reads of the Raft position on a mismatch. A member that just received a snapshot reports a stale index.
///
/// A feed cannot write to etcd to confirm a contradiction, so this many readings count as proof of a restore.
const RAFT_READINGS: usize = 3;
const RAFT_PAUSE: Duration = Duration::from_millis(300);

/// Number of rows compared with etcd concurrently.
const COMPARED_AT_ONCE: u32 = 64;

/// Length limit for cluster identifiers, which appear in messages.
const IDENTIFIER_CHARS_MAX: usize = 64;

/// An etcd client and the cluster state read when connecting.
#[derive(Debug)]
pub(crate) struct Connection {
    pub etcd: Etcd,
    pub identity: Identity,
    /// The newest revision.
    pub head: Revision,
    /// The result of restore detection; `None` on the feed's first connection.
    pub history: Option<HistoryMatch>,
    /// Whether the changes after the feed's position are compacted.
    pub has_gap: bool,
    pub observed_keys: ObservedKeys,
    pub raft: Option<RaftMark>,
    /// The link's record at `head`.
    pub link: LinkRecord,
    pub band: Option<BandMark>,
}

/// Connects and reads the cluster's identity, history and link record. Fails if the endpoints now point to a different
/// cluster.
pub(crate) async fn connect(
    site: &ClusterFeedConfig,
    store: &Store,
    feed: &Feed,
    resume: &Resume,
    rows: &mut RowBuilder,
) -> Result<Connection, Interruption> {
    // Create a new client, because a restore can change the cluster ID, which the existing client would reject.
    let etcd = site.etcd.renewed()?;
    let (identity, head) = identify(site, &etcd, rows).await?;
    check_identity(site, resume, &identity)?;

    let stored_link = feed.link.clone().filter(|record| record.link == site.link);
    let mut link = stored_link.unwrap_or_else(|| LinkRecord { link: site.link.clone(), ..LinkRecord::default() });
    link::read(site, &etcd, head, &mut link).await?;
    let band = etcd.get(&site.keys.revision_bump_marker).await?.0.and_then(|kv| BandMark::decode(&kv.value).ok());
    let band = band.or_else(|| resume.band.clone());
    let (raft, contradiction) = read_raft(&etcd, resume.evidence.as_ref()).await?;

    let mut history = None;
    let mut has_gap = false;
    let mut observed_keys = ObservedKeys::new();
    if let Some(evidence) = &resume.evidence {
        let witness_found = match &evidence.witness {
            Some(witness) => verify_witness(&etcd, witness).await?,
            None => None,
        };
        let cluster_id = identity.cluster_id.clone();
        let current_keys = read_recorded_keys(&etcd, &evidence.record).await?;
        let found =
            Observation { cluster_id, revision: head, contradiction, witness_found, observed_keys: current_keys };
        let mut result = evidence.compare(&found, band.as_ref(), now_ms());
        if let HistoryMatch::SameUpTo(proved) = result
            && let Some(key) = find_diverged_row(site, store, &etcd, feed, resume, rows, proved).await?
        {
            result = HistoryMatch::Different(format!("{} has another past than the stored one", key.escape_debug()));
        }
        history = Some(result);
        has_gap = is_compacted(site, &etcd, feed).await?;
        observed_keys = found.observed_keys;
    }
    Ok(Connection { etcd, identity, head, history, has_gap, observed_keys, raft, link, band })
}

/// Reads a cluster's identity and newest revision.
pub(crate) async fn identify(
    site: &ClusterFeedConfig,
    etcd: &Etcd,
    rows: &mut RowBuilder,
) -> Result<(Identity, Revision), Error> {
    let header = etcd.identity().await?;
    let prefix = site.scope.kubernetes_prefixes().next().unwrap_or_default().to_owned();
    let mut identity = Identity { cluster_id: header.cluster_id.to_string(), prefix, ..Identity::default() };
    for key in identity_keys(site) {
        if let (Some(kv), _) = etcd.get(&key).await? {
            rows.decryption.prepare([&kv].into_iter()).await;
            update_identity(&mut identity, &kv, rows);
        }
    }
    Ok((identity, header.revision))
}

/// Fails if a cluster is not the recorded one.
pub(crate) fn check_identity(
    site: &ClusterFeedConfig,
    resume: &Resume,
    found: &Identity,
) -> Result<(), Box<OtherCluster>> {
    let Some(known) = resume.identity.clone().filter(|known| !known.matches(found)) else { return Ok(()) };
    Err(Box::new(OtherCluster { name: site.name.clone(), side: site.side.name(), known, found: found.clone() }))
}

/// The keys that identify a cluster.
pub(crate) fn identity_keys(site: &ClusterFeedConfig) -> Vec<Vec<u8>> {
    let namespace = site.scope.kubernetes_prefixes().take(1).map(|prefix| format!("{prefix}{NAMESPACES}kube-system"));
    namespace.map(String::into_bytes).chain([IDENTITY.to_vec()]).collect()
}

/// Updates `identity` from the value of one of the [`identity_keys`].
pub(crate) fn update_identity(identity: &mut Identity, kv: &KeyValue, rows: &mut RowBuilder) {
    let identifier = |text: &[u8]| {
        Some(row_key(text).chars().take(IDENTIFIER_CHARS_MAX).collect::<String>()).filter(|text| !text.is_empty())
    };
    identity.has_kube_system |= kv.key != IDENTITY;
    if kv.key == IDENTITY {
        identity.sync_id = identifier(&kv.value);
    } else if let Some(header) = rows.decryption.decrypt(&kv.key, kv).ok().and_then(|v| common_object::header(&v).ok())
    {
        identity.kube_system_uid = identifier(header.uid.as_bytes());
    }
}

/// Reads the position of the Raft log, and compares it with the recorded one.
async fn read_raft(
    etcd: &Etcd,
    evidence: Option<&Evidence>,
) -> Result<(Option<RaftMark>, Option<Contradiction>), Error> {
    let recorded_raft = evidence.and_then(|evidence| evidence.record.primary_raft);
    let mut result = (None, None);
    for _ in 0..RAFT_READINGS {
        let Some(reading) = etcd.raft_reading().await? else { break };
        result = (Some(RaftMark::of(&reading)), recorded_raft.and_then(|mark| mark.contradiction(&reading)));
        if matches!(result.1, None | Some(Contradiction::RevisionBack { .. })) {
            break;
        }
        tokio::time::sleep(RAFT_PAUSE).await;
    }
    Ok(result)
}

async fn is_compacted(site: &ClusterFeedConfig, etcd: &Etcd, feed: &Feed) -> Result<bool, Error> {
    match etcd.read(ReadRange::single(site.keys.role.clone(), true, feed.position.revision)).await {
        Ok(_) => Ok(false),
        Err(Error::Compacted { .. } | Error::FutureRevision { .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Finds a row newer than the last verified revision that contradicts etcd, which indicates a restore. A full read in
/// the same timeline would not replace that row.
async fn find_diverged_row(
    site: &ClusterFeedConfig,
    store: &Store,
    etcd: &Etcd,
    feed: &Feed,
    resume: &Resume,
    rows: &mut RowBuilder,
    proved: Revision,
) -> Result<Option<String>, Interruption> {
    let changed_after = Some(Position { revision: proved, ..feed.position });
    let query =
        Query { clusters: vec![site.name.clone()], changed_after, waiting: Waiting::Include, ..Query::default() };
    let mut start = Start::First;
    loop {
        let page = store.page(&query, &start, COMPARED_AT_ONCE).await?;
        let reads: Vec<_> = page.rows.iter().map(|stored| etcd.get(stored.row.key.as_bytes())).collect();
        let mut read_cost = ReadCost::default();
        for (stored, (found, _)) in page.rows.iter().zip(try_join_all(reads).await?) {
            read_cost = read_cost + ReadCost::remote(found.as_slice());
            let Some(kv) = found.filter(|kv| kv.mod_revision <= stored.row.revision) else { continue };
            rows.decryption.prepare([&kv].into_iter()).await;
            // Do not compare the content if a rewrite is pending, because the rewrite replaces it anyway.
            let decoded = rows.build(site, &kv).filter(|_| !resume.rewrite);
            let differs = decoded.and_then(|decoded| same_content(&decoded.row.row, &stored.row)) == Some(false);
            if kv.mod_revision < stored.row.revision || differs {
                return Ok(Some(stored.row.key.clone()));
            }
        }
        let Some(cursor) = page.next else { return Ok(None) };
        start = Start::After(cursor);
        site.limits.throttle(read_cost, Pace::default()).await;
    }
}
