//! Reduces an observation to the state on which advice depends.

use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::StandbyRevision;

use super::{Demotion, Observation, ObservedCluster};
use crate::findings::read_back;
use crate::promotion::{Consent, Objection, Risks};
use crate::read_error::ReadError;
use crate::situation::{ClusterRole, ClusterState, Defect, LastCheck, PairState, Pause, Promoted, Source};
use crate::snapshot::ClusterSnapshot;

impl Observation {
    /// The state that the records show. The facts that need more reads have their defaults.
    pub fn state(&self) -> PairState {
        let denied = self.denied_primary();
        let primary = self.cluster(Side::Primary).or(denied.as_ref());
        let standby = self.cluster(Side::Standby);
        PairState {
            clusters: Sides {
                primary: primary.map(|cluster| self.cluster_state(cluster, standby)),
                standby: standby.map(|cluster| self.cluster_state(cluster, primary)),
            },
            is_one_cluster: primary.zip(standby).is_some_and(|(primary, standby)| primary.id == standby.id),
        }
    }

    /// The last revision of a cluster that the other one also has.
    pub fn divergence(&self, side: Side) -> Option<Revision> {
        let cluster = self.cluster(side)?;
        let peer = self.cluster(side.other());
        if cluster.role() == Role::Standby || is_promoted_last(cluster, peer) {
            // `last_write` includes the activation of waiting objects, which must not count as users' writes.
            Some(cluster.record.last_write().get())
        } else {
            Some(peer?.record.known_checkpoint()?.applied().get())
        }
    }

    /// A stand-in for a standby's primary whose etcd user may not read the record. That primary answers, so a failover
    /// would be the wrong advice. Checks warn that its role is unknown.
    fn denied_primary(&self) -> Option<ObservedCluster> {
        let (Err(ReadError::Denied(_)), Ok(head)) = (&self.clusters.primary, &self.head) else { return None };
        let standby = self.record(Side::Standby)?;
        let record = ClusterSnapshot { revision: head.revision.reversed(), ..ClusterSnapshot::default() };
        let is_followed = standby.role() == Role::Standby && standby.checkpoint.exists();
        is_followed.then_some(ObservedCluster { id: head.cluster, record, open_run: None })
    }

    fn cluster_state(&self, cluster: &ObservedCluster, peer: Option<&ObservedCluster>) -> ClusterState {
        let record = &cluster.record;
        let head = peer.map(ObservedCluster::head);
        let checkpoint = match (&record.checkpoint, head) {
            (Fact::No, _) => None,
            // The cluster answers and has been a standby, but it is not known to match any revision.
            (Fact::Unreadable { .. }, _) => Some((Source::Peer, Phase::Resync)),
            (Fact::Yes { value, .. }, Some(head)) if head.cluster != value.primary => {
                Some((Source::Other, value.phase))
            }
            (Fact::Yes { value, .. }, Some(head))
                if cluster.role() == Role::Primary && head.revision < value.revision =>
            {
                Some((Source::Replaced, value.phase))
            }
            (Fact::Yes { value, .. }, _) => Some((Source::Peer, value.phase)),
        };
        let is_unwritten = StandbyRevision(record.rejoin.mod_revision()) >= record.last_write();
        ClusterState {
            role: self.cluster_role(cluster, peer),
            checkpoint,
            open_run: cluster.open_run,
            pause: self.pause(record),
            has_synchronizer: !record.candidates.is_empty(),
            is_stalled: record.is_stalled(head, self.now_ms),
            defect: defect(record),
            has_just_rejoined: cluster.has_rejoined() && record.candidates.is_empty() && is_unwritten,
            is_overridden: peer.is_some_and(|peer| is_overridden(record, &peer.record)),
            last_check: last_check(record),
            ..ClusterState::default()
        }
    }

    fn cluster_role(&self, cluster: &ObservedCluster, peer: Option<&ObservedCluster>) -> ClusterRole {
        match cluster.role() {
            Role::None => ClusterRole::None,
            Role::Standby => ClusterRole::Standby,
            Role::Other(_) => ClusterRole::Unknown,
            Role::Primary if matches!(cluster.record.promotion, Fact::Yes { .. }) => {
                ClusterRole::Primary(Some(Promoted { order: is_promoted_last(cluster, peer).into(), can_undo: false }))
            }
            Role::Primary if cluster.record.reclaim.exists() => ClusterRole::Reclaimed,
            Role::Primary => ClusterRole::Primary(None),
            Role::Demoted { .. } if self.demotion == Some(Demotion::ForStandby) => ClusterRole::None,
            Role::Demoted { .. } => ClusterRole::Demoted { is_abandoned: self.demotion == Some(Demotion::Abandoned) },
        }
    }

    fn pause(&self, record: &ClusterSnapshot) -> Option<Pause> {
        if record.checkpoint.problem().is_some() {
            return Some(Pause::Other);
        }
        record.condition.as_ref()?;
        let Some(request) = record.approval_request.known() else { return Some(Pause::Other) };
        if !record.approval.known().is_some_and(|approval| approval.approves(&request, self.now_ms)) {
            return Some(Pause::Approval(request.topic));
        }
        // A request is stored together with its pause, and stays during later pauses that have other causes.
        let has_other_cause = StandbyRevision(record.approval_request.mod_revision()) < record.condition_revision;
        Some(if has_other_cause { Pause::Other } else { Pause::Approved })
    }
}

fn is_promoted_last(cluster: &ObservedCluster, peer: Option<&ObservedCluster>) -> bool {
    let rival = peer.filter(|peer| peer.role() == Role::Primary);
    cluster.role() == Role::Primary && rival.is_none_or(|rival| cluster.is_promoted_later(rival) == Ok(true))
}

/// Whether `undo --reclaim` on `rival` has overridden this promotion, or this unfinished switchover.
fn is_overridden(record: &ClusterSnapshot, rival: &ClusterSnapshot) -> bool {
    // The commands that depend on these records refuse if they are unreadable.
    let (Role::Primary, Ok(Some(stored))) = (rival.role(), rival.stored_reclaim()) else { return false };
    let is_open = record.open_run.as_ref().is_some_and(|run| run.value == stored.reclaim.run);
    let may_be_overridden = record.role() == Role::Primary || record.open_run.is_some();
    is_open || may_be_overridden && record.promotion.known().is_some_and(|promotion| stored.overrides(&promotion))
}

/// The failover's decision for a primary that is assumed to be down. The standby's history needs more reads, so a gap in
/// it is a [`Defect`].
fn last_check(record: &ClusterSnapshot) -> LastCheck {
    let Some((verdict, checkpoint)) = record.current_verdict().zip(record.known_checkpoint()) else {
        return LastCheck::Unusable;
    };
    let contact_ms = record.primary_contact.as_ref().map(|contact| contact.at_ms);
    match Risks::of_standby(checkpoint.phase, Some(&verdict.comparison()), contact_ms, true).decide(Consent::default())
    {
        Err(Objection::Missed(_)) => LastCheck::KeysMissing,
        Err(Objection::Mismatched(_)) => LastCheck::ValuesDiffer,
        Err(_) => LastCheck::Unusable,
        Ok(()) => LastCheck::Complete,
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
        record.stored_elsewhere.exists().then_some(Defect::StoredElsewhere),
        record.default_objects.exists().then_some(Defect::DefaultNamespace),
    ];
    found.into_iter().flatten().min()
}
