//! Reads the role and the link's record of both clusters.

use std::time::Duration;

use common_etcd::{Error, Etcd, Identity};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyRange, Revision, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::direction::{ClusterRecord, is_promoted_later};
use etcd_sync_model::findings::read_back;
use etcd_sync_model::journal::{Command, Run, State};
use etcd_sync_model::situation::{
    ClusterRole, ClusterState, Defect, LastCheck, OpenRun, PairState, Pause, Promoted, RunCommand, Source, is_stalled,
};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_model::verdict::is_old;
use tokio::time::timeout;

use crate::pair::Pair;
use crate::record::links::others;
use crate::record::role::{former_primary, role};
use crate::record::snapshot::read_snapshot;

/// A cluster that gives no first answer within this time counts as down.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The limit for reading a record, which takes a few round trips.
pub(super) const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// For each cluster, its last revision that the other cluster also has.
pub(super) type DivergenceRevisions = Sides<Option<Revision>>;

/// The state read from one reachable cluster.
struct ClusterReading<'a> {
    etcd: &'a Etcd,
    identity: Identity,
    role: Role,
    /// The link's record. It is not read from the primary during normal replication.
    record: Option<ClusterSnapshot>,
    checkpoint: Option<Checkpoint>,
}

/// Reads the pair's state and point of divergence, without counting recent writes. `known` is the standby's record, if
/// the caller has read it.
pub(super) async fn read_both(
    pair: &Pair,
    scope: &Scope,
    known: Option<ClusterSnapshot>,
) -> (PairState, DivergenceRevisions) {
    let Pair { primary, standby, keys } = pair;
    let (answer, standby) = tokio::join!(identity_and_role(primary), ClusterReading::of_record(standby, keys, known));
    let is_ordinary_standby = standby.as_ref().is_some_and(|at| at.role == Role::Standby && at.has_checkpoint());
    let needs_record = |role: &Role| *role == Role::Standby || !is_ordinary_standby && *role != Role::None;
    let without_record =
        |identity, role| ClusterReading { etcd: primary, identity, role, record: None, checkpoint: None };
    let primary = match answer {
        Some((_, Ok(role))) if needs_record(&role) => ClusterReading::of_record(primary, keys, None).await,
        Some((identity, Ok(role))) => Some(without_record(identity, role)),
        // This primary answers, so a failover would be the wrong advice. Checks warn that its role is unknown.
        Some((identity, Err(Error::PermissionDenied { .. }))) if is_ordinary_standby => {
            Some(without_record(identity, Role::None))
        }
        Some((_, Err(_))) | None => None,
    };
    let readings = Sides { primary, standby };
    let ids = Side::BOTH.map(|side| readings.get(side).as_ref().map(|reading| reading.identity.cluster_id));
    let mut state = PairState { is_one_cluster: ids[0].is_some() && ids[0] == ids[1], ..PairState::default() };
    let mut diverged = DivergenceRevisions::default();
    for side in Side::BOTH {
        let Some(reading) = readings.get(side) else { continue };
        let peer = readings.get(side.other()).as_ref();
        *state.clusters.get_mut(side) = within(RECORD_TIMEOUT, reading.state(peer, keys, scope)).await;
        *diverged.get_mut(side) = reading.divergence_revision(peer);
    }
    (state, diverged)
}

async fn identity_and_role(etcd: &Etcd) -> Option<(Identity, Result<Role, Error>)> {
    let identity = within(ANSWER_TIMEOUT, etcd.identity()).await?;
    Some((identity, timeout(RECORD_TIMEOUT, role(etcd)).await.ok()?))
}

impl<'a> ClusterReading<'a> {
    async fn of_record(etcd: &'a Etcd, keys: &StateKeys, known: Option<ClusterSnapshot>) -> Option<ClusterReading<'a>> {
        // With several members, allow more time, because the client may first try an unresponsive one.
        let limit = if etcd.addresses().len() > 1 { ANSWER_TIMEOUT + RECORD_TIMEOUT } else { ANSWER_TIMEOUT };
        let identity = within(limit, etcd.identity()).await?;
        let record = match known {
            Some(record) => record,
            None => within(RECORD_TIMEOUT, read_snapshot(etcd, keys)).await?,
        };
        let role = record.role();
        let checkpoint = record.checkpoint.known();
        Some(ClusterReading { etcd, identity, role, record: Some(record), checkpoint })
    }

    fn has_checkpoint(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.checkpoint.exists())
    }

    async fn state(
        &self,
        peer: Option<&ClusterReading<'_>>,
        keys: &StateKeys,
        scope: &Scope,
    ) -> Result<ClusterState, Error> {
        let role = self.role(peer, keys, scope).await?;
        let Some(record) = &self.record else { return Ok(ClusterState { role, ..ClusterState::default() }) };
        let source = |checkpoint: &Checkpoint| match peer {
            Some(peer) if peer.identity.cluster_id != checkpoint.primary => Source::Other,
            Some(peer)
                if self.role == Role::Primary && PrimaryRevision(peer.identity.revision) < checkpoint.revision =>
            {
                Source::Replaced
            }
            _ => Source::Peer,
        };
        let checkpoint = match &record.checkpoint {
            Fact::Yes { value, .. } => Some((source(value), value.phase)),
            Fact::No => None,
            // The cluster answers and has been a standby, but it is not known to match any revision.
            Fact::Unreadable { .. } => Some((Source::Peer, Phase::Resync)),
        };
        Ok(ClusterState {
            role,
            checkpoint,
            open_run: self.open_run(record, keys).await?,
            pause: pause(record),
            has_synchronizer: !record.candidates.is_empty(),
            is_stalled: self.is_stalled(record, peer),
            defect: defect(record),
            needs_api_server: record.needs_api_server(),
            has_just_rejoined: self.has_just_rejoined(record),
            is_overridden: self.is_overridden(record, peer, keys).await?,
            last_check: self.last_check(record),
            ..ClusterState::default()
        })
    }

    async fn role(
        &self,
        peer: Option<&ClusterReading<'_>>,
        keys: &StateKeys,
        scope: &Scope,
    ) -> Result<ClusterRole, Error> {
        Ok(match (&self.role, peer) {
            (Role::None, _) => ClusterRole::None,
            (Role::Standby, _) => ClusterRole::Standby,
            (Role::Other(_), _) => ClusterRole::Unknown,
            (Role::Primary, _) => match self.promotion_state(peer, keys, scope).await? {
                None if self.record.as_ref().is_some_and(|record| record.reclaim.exists()) => ClusterRole::Reclaimed,
                promoted => ClusterRole::Primary(promoted),
            },
            (Role::Demoted { token }, Some(peer)) if peer.role == Role::Standby => {
                let pair = Pair { primary: self.etcd.clone(), standby: peer.etcd.clone(), keys: keys.clone() };
                match peer.read_journal_run(token, keys).await? {
                    Some(run) if run.state == State::Abandoned => ClusterRole::Demoted { is_abandoned: true },
                    _ if former_primary(&pair).await?.is_some() => ClusterRole::Demoted { is_abandoned: false },
                    // A switchover to the peer is under way, perhaps on another link.
                    _ => ClusterRole::None,
                }
            }
            (Role::Demoted { .. }, _) => ClusterRole::Demoted { is_abandoned: false },
        })
    }

    async fn promotion_state(
        &self,
        peer: Option<&ClusterReading<'_>>,
        keys: &StateKeys,
        scope: &Scope,
    ) -> Result<Option<Promoted>, Error> {
        let Some(record) = &self.record else { return Ok(None) };
        let Fact::Yes { entry: stored, .. } = &record.promotion else { return Ok(None) };
        let mut promoted = Promoted { order: self.is_promoted_last(peer).into(), can_undo: false };
        if peer.is_some_and(|peer| peer.role != Role::Standby) {
            let read = ReadRange::single(scope.covering_range().start, true, Promotion::promoted_at(stored).get());
            let (history, others) = tokio::join!(self.etcd.read(read), others(self.etcd, keys));
            promoted.can_undo = match history {
                Ok(_) => others?.is_empty(),
                Err(Error::Compacted { .. } | Error::FutureRevision { .. }) => false,
                Err(error) => return Err(error),
            };
        }
        Ok(Some(promoted))
    }

    async fn is_overridden(
        &self,
        record: &ClusterSnapshot,
        peer: Option<&ClusterReading<'_>>,
        keys: &StateKeys,
    ) -> Result<bool, Error> {
        let may_be_overridden = self.role == Role::Primary || record.open_run.is_some();
        let Some(rival) = peer.filter(|peer| may_be_overridden && peer.role == Role::Primary) else { return Ok(false) };
        // The commands that depend on these records refuse if they are unreadable.
        let Ok(Some(stored)) = read_snapshot(rival.etcd, keys).await?.stored_reclaim() else { return Ok(false) };
        let is_open = record.open_run.as_ref().is_some_and(|run| run.value == stored.reclaim.run);
        Ok(is_open || record.promotion.known().is_some_and(|promotion| stored.overrides(&promotion)))
    }

    async fn open_run(&self, record: &ClusterSnapshot, keys: &StateKeys) -> Result<Option<OpenRun>, Error> {
        let Some(open) = &record.open_run else { return Ok(None) };
        let lock_holders =
            ReadRange { range: KeyRange::prefix(&keys.runner_prefix), limit: 1, keys_only: true, revision: 0 };
        let id = printable(&open.value);
        let (run, lock_holders) = tokio::try_join!(self.read_journal_run(&id, keys), self.etcd.read(lock_holders))?;
        let command = run.map_or(RunCommand::Unknown, |run| match run.command {
            Command::Switchover => RunCommand::Switchover,
            Command::Failover => RunCommand::Failover,
            Command::Rejoin => RunCommand::Rejoin,
            Command::Discard => RunCommand::Discard,
            Command::Undo => RunCommand::Undo,
        });
        Ok(Some(OpenRun { command, is_executing: !lock_holders.kvs.is_empty() }))
    }

    fn has_just_rejoined(&self, record: &ClusterSnapshot) -> bool {
        let is_idle_standby = self.role == Role::Standby && record.candidates.is_empty();
        is_idle_standby
            && record.rejoin.exists()
            && StandbyRevision(record.rejoin.mod_revision()) >= record.last_write()
    }

    async fn read_journal_run(&self, id: &str, keys: &StateKeys) -> Result<Option<Run>, Error> {
        Ok(self.etcd.get(&keys.journal_entry(id)).await?.0.and_then(|entry| Run::decode(&entry.value).ok()))
    }

    fn is_stalled(&self, record: &ClusterSnapshot, peer: Option<&ClusterReading<'_>>) -> bool {
        let (Some(checkpoint), Some(peer)) = (&self.checkpoint, peer) else { return false };
        let contact = record.primary_contact.as_ref();
        let streamed_ms = (checkpoint.phase == Phase::Streaming).then_some(checkpoint.at_ms);
        let age_ms = contact.map(|contact| contact.at_ms).or(streamed_ms).map(|at_ms| now_ms().ms_since(at_ms));
        let is_behind = PrimaryRevision(peer.identity.revision) > checkpoint.revision;
        is_stalled(Some(checkpoint.phase), is_behind, contact.is_some_and(|contact| contact.stalled), age_ms)
    }

    fn last_check(&self, record: &ClusterSnapshot) -> LastCheck {
        let contact_ms = record.primary_contact.as_ref().map(|contact| contact.at_ms);
        match record.current_verdict() {
            Some(verdict) if verdict.unproved > 0 || is_old(verdict.ended_ms, contact_ms) => LastCheck::Unusable,
            Some(verdict) if verdict.missed.count > 0 => LastCheck::KeysMissing,
            Some(verdict) if verdict.mismatched.count > 0 => LastCheck::ValuesDiffer,
            Some(_) => LastCheck::Complete,
            None => LastCheck::Unusable,
        }
    }

    fn is_promoted_last(&self, peer: Option<&ClusterReading<'_>>) -> bool {
        let summary = |reading: &ClusterReading<'_>| match &reading.record {
            Some(record) => ClusterRecord::of(reading.identity.cluster_id, record),
            None => ClusterRecord::new(reading.identity.cluster_id, reading.role.clone(), None, None),
        };
        let rival = peer.filter(|peer| peer.role == Role::Primary);
        self.role == Role::Primary
            && rival.is_none_or(|rival| is_promoted_later(&summary(self), &summary(rival)) == Ok(true))
    }

    fn divergence_revision(&self, peer: Option<&ClusterReading<'_>>) -> Option<Revision> {
        if self.role == Role::Standby || self.is_promoted_last(peer) {
            // `last_write` includes the activation of waiting objects, which must not count as users' writes.
            self.record.as_ref().map(ClusterSnapshot::last_write).map(StandbyRevision::get)
        } else {
            peer?.checkpoint.as_ref().map(Checkpoint::applied).map(PrimaryRevision::get)
        }
    }
}

/// The most urgent of the defects that the link's record shows by itself.
fn defect(record: &ClusterSnapshot) -> Option<Defect> {
    let is_unreadable = record.read_back.as_ref().and_then(read_back::unreadable).is_some();
    let found = [
        record.paused_kinds.has_unreadable_resource().then_some(Defect::Undecryptable),
        is_unreadable.then_some(Defect::Unreadable),
        record.paused_kinds.lacks_objects().then_some(Defect::SkippedKinds),
        record.current_hold_fault().map(Defect::from),
        record.default_objects.exists().then_some(Defect::DefaultNamespace),
    ];
    found.into_iter().flatten().min()
}

fn pause(record: &ClusterSnapshot) -> Option<Pause> {
    if record.checkpoint.problem().is_some() {
        return Some(Pause::Other);
    }
    record.condition.as_ref()?;
    let Ok(Some(request)) = record.approval_request.get() else { return Some(Pause::Other) };
    let is_approved = record.approval.known().is_some_and(|approval| approval.approves(&request, now_ms()));
    if !is_approved {
        return Some(Pause::Approval(request.topic));
    }
    // A request is stored together with its pause, and stays during later pauses that have other causes.
    let has_other_cause =
        record.approval_request.entry().is_some_and(|kv| StandbyRevision(kv.mod_revision) < record.condition_revision);
    Some(if has_other_cause { Pause::Other } else { Pause::Approved })
}

pub(super) async fn within<T, E>(limit: Duration, read: impl Future<Output = Result<T, E>>) -> Option<T> {
    timeout(limit, read).await.ok()?.ok()
}
