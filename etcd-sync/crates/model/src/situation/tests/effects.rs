//! Models the preconditions and effects of each action, so that tests can follow advice without servers.

use etcd_sync_core::link::state::Phase;

use super::*;
use crate::command::Command;

pub const STREAMING: Option<(Source, Phase)> = Some((Source::Peer, Phase::Streaming));

pub fn standby() -> ClusterState {
    ClusterState { role: ClusterRole::Standby, checkpoint: STREAMING, ..ClusterState::default() }
}

pub fn promoted(order: u8, can_undo: bool) -> ClusterState {
    ClusterState { role: ClusterRole::Primary(Some(Promoted { order, can_undo })), ..standby() }
}

/// Applies a step. Panics if the real command would refuse in this state.
pub fn apply(state: &mut PairState, step: Step) {
    let before = *state;
    let require = |holds: bool| assert!(holds, "{step:?} would refuse in {before:#?}");
    let mut this = *state.clusters.get(step.cluster);
    let mut peer = *state.clusters.get(step.cluster.other());
    let Action::Manual(task) = step.action else {
        require(this.is_some());
        run(step.action, this.as_mut().unwrap(), &mut peer, require);
        *state.clusters.get_mut(step.cluster) = this;
        *state.clusters.get_mut(step.cluster.other()) = peer;
        return;
    };
    let cluster = this.get_or_insert_default();
    match task {
        Task::Recover | Task::StopWriters | Task::StopCluster if before.clusters.get(step.cluster).is_none() => {
            this = (task == Task::Recover).then(ClusterState::default);
        }
        Task::Recover => require(false),
        Task::StopWriters => {}
        Task::StopCluster => this = None,
        Task::StopSynchronizer => cluster.has_synchronizer = false,
        Task::RestartSynchronizer => cluster.is_stalled = false,
        Task::FixDefect(_) => cluster.defect = None,
        Task::FixCause => cluster.pause = None,
        Task::UseNewerRelease => cluster.open_run = None,
        Task::Wait if cluster.open_run.is_some() => cluster.open_run = None,
        Task::Wait => *cluster = ClusterState { has_synchronizer: true, ..standby() },
        Task::Reset | Task::RestoreRole | Task::FollowNewPrimary => *cluster = ClusterState::default(),
        Task::SwapEndpoints => {
            (this, peer) = (peer, this);
        }
        Task::CorrectEndpoints | Task::SeparateIds => {
            (this, peer, state.is_one_cluster) = (Some(standby()), Some(ClusterState::default()), false)
        }
    }
    *state.clusters.get_mut(step.cluster) = this;
    *state.clusters.get_mut(step.cluster.other()) = peer;
}

fn run(action: Action, this: &mut ClusterState, peer: &mut Option<ClusterState>, require: impl Fn(bool)) {
    let open = this.open_run.and_then(|run| run.command);
    let is_standby = this.role == ClusterRole::Standby;
    let is_promoted = |cluster: &ClusterState| matches!(cluster.role, ClusterRole::Primary(Some(_)));
    match action {
        Action::Failover { despite_live_primary, during_resync, .. } => {
            require(is_standby && this.open_run.is_none() && despite_live_primary == peer.is_some());
            let phase = if during_resync { Phase::Resync } else { Phase::Streaming };
            require(this.checkpoint.is_some_and(|(_, found)| found == phase));
            *this = ClusterState { checkpoint: this.checkpoint, ..promoted(9, true) };
        }
        Action::FailoverTo(revision) => {
            require(is_standby && this.open_run.is_none() && this.before_deletions == Some(revision));
            *this = promoted(9, true);
        }
        Action::ResumeFailover | Action::ResumeSwitchover => {
            let is_failover = action == Action::ResumeFailover;
            require(open == Some(if is_failover { Command::Failover } else { Command::Switchover }));
            require(is_failover || peer.is_some() || !is_standby);
            *this = promoted(9, true);
        }
        Action::Rejoin(switched) => {
            require(peer.is_some() || !is_standby);
            let Some(peer) = peer else { return this.open_run = None };
            match switched {
                Switched::ByPromotion | Switched::OverReplacedCluster => {
                    require(is_promoted(peer) || open == Some(Command::Rejoin))
                }
                Switched::ByReclaim => require(this.is_overridden || peer.is_overridden),
                _ => require(peer.role == ClusterRole::Standby && !peer.has_synchronizer),
            }
            *this = standby();
            *peer = promoted(9, false);
        }
        Action::Undo if is_standby => {
            require(open == Some(Command::Undo));
            this.open_run = None;
        }
        Action::Undo | Action::Discard => {
            require(open == Some(Command::Discard) || (is_promoted(this) && peer.is_some()));
            require(
                action == Action::Discard
                    || matches!(this.role, ClusterRole::Primary(Some(Promoted { can_undo: true, .. }))),
            );
            *this = standby();
            *peer = Some(ClusterState::default());
        }
        Action::Reclaim => {
            require(matches!(this.role, ClusterRole::Demoted { .. }));
            require(peer.is_none_or(|peer| peer.role == ClusterRole::None));
            *this = ClusterState { role: ClusterRole::Reclaimed, ..ClusterState::default() };
        }
        Action::Accept => {
            require(matches!(this.pause, Some(Pause::Approval(_))));
            this.pause = Some(Pause::Approved);
        }
        Action::RestoreDeleted => {
            require(matches!(this.pause, Some(Pause::Approval(_))) && peer.is_some());
            this.pause = None;
        }
        Action::Abandon if this.open_run.is_some() => this.open_run = None,
        Action::Abandon => {
            require(peer.is_some_and(|peer| peer.role == ClusterRole::Demoted { is_abandoned: true }));
            *peer = Some(ClusterState::default());
        }
        Action::Unlink => {
            require(!this.has_synchronizer);
            *this = ClusterState::default();
        }
        Action::StartSynchronizer => {
            require(!this.has_synchronizer && (is_standby || this.role == ClusterRole::None));
            *this = ClusterState { has_synchronizer: true, ..standby() };
        }
        Action::StartMonitor => this.last_check = LastCheck::Complete,
        Action::Status | Action::Manual(_) => {}
    }
}
