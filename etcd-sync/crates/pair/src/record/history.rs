//! Reads the evidence for comparing both clusters' histories with the recorded ones.

use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::history::{Contradiction, HistoryRecord, Observer, RaftMark, RaftReading};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::STATE_ROOT;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_session::{HistoryFacts, RaftFacts};
use tokio::time::{Instant, sleep};

use super::ledgers::{read_recorded_keys, saved_values};

/// How long to wait for a new Raft entry, which confirms or refutes a suspected change of history.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(3);
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Reads the evidence about both clusters' histories. `cluster` is the primary's ID in hexadecimal, and `checkpoint` is
/// the recorded revision. `earlier_reading` is the primary's Raft position at the previous call, so that a write between
/// two calls also proves a contradiction.
pub async fn gather(
    primary: &Etcd,
    standby: &Etcd,
    keys: &StateKeys,
    record: &ClusterSnapshot,
    cluster: ClusterId,
    checkpoint: PrimaryRevision,
    earlier_reading: Option<RaftReading>,
) -> Result<HistoryFacts, Error> {
    // An unreadable record is ignored, and rewritten later.
    let recorded: Option<HistoryRecord> = record.history.known();
    let same_primary_record = recorded.as_ref().filter(|recorded| recorded.primary == cluster);
    let primary_mark = same_primary_record.and_then(|recorded| recorded.primary_raft);
    let standby_mark = recorded.as_ref().and_then(|recorded| recorded.standby_raft);
    let at_least = |mark: RaftMark| RaftMark { revision: mark.revision.max(checkpoint.get()), ..mark };
    let (primary_raft, standby_raft) = tokio::try_join!(
        read_raft_position(primary, primary_mark.map(at_least), earlier_reading, false),
        read_raft_position(standby, standby_mark, None, true)
    )?;
    let observed_keys = match same_primary_record {
        Some(recorded) => read_recorded_keys(primary, recorded).await?,
        None => Default::default(),
    };
    let saved = saved_values(standby, keys).await?;
    Ok(HistoryFacts {
        primary: primary_raft,
        standby: standby_raft,
        observed_keys,
        approval_request: record.approval_request.known(),
        approval: record.approval.known(),
        band: record.revision_bump_marker.known(),
        saved: (saved.len() as u64, saved.iter().map(|kv| kv.value.len() as u64).sum()),
        record: recorded,
    })
}

/// Reads the position of a Raft log. If it seems to contradict `mark`, reads again until the contradiction is proved or
/// refuted, or until the timeout. With `may_write`, adds entries so that an idle log advances.
async fn read_raft_position(
    etcd: &Etcd,
    mark: Option<RaftMark>,
    earlier_reading: Option<RaftReading>,
    may_write: bool,
) -> Result<RaftFacts, Error> {
    let mut observer = Observer::new(mark);
    // An earlier reading may only raise a suspicion. It must not move the mark, because it may be of another history.
    if let Some((mark, earlier)) = mark.zip(earlier_reading)
        && mark.contradiction(&earlier).is_some()
    {
        observer.observe(&earlier);
    }
    let deadline = Instant::now() + RECHECK_TIMEOUT;
    loop {
        let Some(reading) = etcd.raft_reading().await? else {
            return Ok(RaftFacts { mark, ..RaftFacts::default() });
        };
        let proof: Option<Contradiction> = observer.observe(&reading);
        let suspicion = observer.suspicion();
        if proof.is_some() || suspicion.is_none() || Instant::now() > deadline {
            let contradiction = proof.or(suspicion);
            // After a contradiction, mark the current position, because replication can only continue from there.
            let mark = if contradiction.is_some() { Some(RaftMark::of(&reading)) } else { observer.mark() };
            return Ok(RaftFacts { reading: Some(reading), mark, contradiction, proved: proof.is_some() });
        }
        if may_write {
            advance_raft_log(etcd).await?;
        }
        sleep(RECHECK_INTERVAL).await;
    }
}

/// Adds an entry to a cluster's raft log without a change: a transaction whose compare fails.
async fn advance_raft_log(etcd: &Etcd) -> Result<(), Error> {
    let key = Bytes::from_static(STATE_ROOT);
    let failing_compare = Compare::ModRevision { key: key.clone(), revision: Revision::MAX };
    let put = Op::Put { key, value: Bytes::new(), lease: 0 };
    let result = etcd.txn(Txn { compares: vec![failing_compare], success: vec![put], failure: vec![] }).await;
    result.map(drop).map_err(|failure| failure.error().clone())
}
