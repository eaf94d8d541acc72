//! Derives the situation and its choices from the state of a pair.

use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::Phase;

use super::action::{Action, Choice, Premise, Step, Switched, Task};
use super::state::{ClusterRole, ClusterState, DirectWrites, LastCheck, OpenRun, PairState, Pause, Source};
use super::{Advice, Situation};
use crate::command::Command;

/// Classifies the state of a pair, and lists the operator's options.
pub fn advise(state: &PairState) -> Advice {
    let advice = classify(state);
    let standby = state.standby().or((advice.situation == Situation::NotStarted).then_some(Side::Standby));
    Advice { standby, ..advice }.with_protection(state)
}

fn classify(state: &PairState) -> Advice {
    let with_role = |role: ClusterRole| {
        Side::BOTH.into_iter().find(|side| state.clusters.get(*side).is_some_and(|cluster| cluster.role == role))
    };
    if state.is_one_cluster {
        return only(Situation::WrongClusters, [Task::SeparateIds.on(Side::Standby)]);
    }
    if let Some(side) = with_role(ClusterRole::Unknown) {
        return only(Situation::InvalidRole(side), [Task::RestoreRole.on(side)]);
    }
    let view = |side: Side| {
        let cluster = state.clusters.get(side).as_ref()?;
        Some(View { side, cluster, peer: state.clusters.get(side.other()).as_ref() })
    };
    let views = || [Side::Standby, Side::Primary].into_iter().filter_map(view);
    let has_overridden_run = |view: &View<'_>| {
        let switchover = OpenRun { command: Some(Command::Switchover), is_executing: false };
        view.cluster.is_overridden && view.cluster.open_run == Some(switchover)
    };
    if let Some(view) = views().find(has_overridden_run) {
        return only(Situation::UnfinishedRun(Some(Command::Switchover)), [Action::Abandon.on(view.side)]);
    }
    if let Some(standby) = views().find(|view| view.cluster.role == ClusterRole::Standby) {
        return standby.as_standby();
    }
    if let Some(advice) = views().find_map(View::as_demoted) {
        return advice;
    }
    // After a switch in each direction, both clusters may have a promotion on record.
    let promoted = views().filter_map(|view| match view.cluster.role {
        ClusterRole::Primary(promoted) => Some((view, promoted.map_or(u8::MAX, |promoted| promoted.order))),
        _ => None,
    });
    let latest = promoted.min_by_key(|(_, order)| std::cmp::Reverse(*order));
    if let Some(advice) = latest.and_then(|(view, _)| view.as_promoted()) {
        return advice;
    }
    match view(Side::Standby) {
        Some(view) => view.as_new_standby(),
        None => only(Situation::StandbyDown, [Task::Recover.on(Side::Standby)]),
    }
}

/// The pair as one of its clusters sees it.
#[derive(Clone, Copy)]
struct View<'a> {
    side: Side,
    cluster: &'a ClusterState,
    peer: Option<&'a ClusterState>,
}

impl View<'_> {
    /// Advice for a cluster with the role of a standby.
    fn as_standby(self) -> Advice {
        let View { side, cluster, peer } = self;
        if let Some(peer) = peer.filter(|peer| peer.role == ClusterRole::Standby) {
            return self.two_standbys(View { side: side.other(), cluster: peer, peer: Some(cluster) });
        }
        if self.is_configured_primary() && !self.follows_peer() && !self.awaits_rejoin() {
            return self.other_source();
        }
        if let Some(run) = cluster.open_run {
            return self.unfinished_before_promotion(run);
        }
        if self.awaits_rejoin() {
            return only(Situation::LinkNotRejoined(side), [Action::Rejoin(Switched::ByPromotion).on(side)]);
        }
        self.replication()
    }

    /// Advice for a configured primary that is the standby of a third cluster. A reversed link never follows a third
    /// cluster, so the operator must swap the configured endpoints before an approval or a failover is possible.
    fn other_source(self) -> Advice {
        if self.cluster.checkpoint.is_none() {
            return wrong_clusters();
        }
        let swap = choice(Premise::PeerReplaced(self.side.other()), [Task::SwapEndpoints.on(self.side)]);
        several(Situation::OtherSource(self.side), vec![swap, correct_endpoints()])
    }

    /// Advice while both clusters have the role of a standby. Either can be promoted, once the other is stopped.
    fn two_standbys(self, peer: View<'_>) -> Advice {
        let keep = |view: View<'_>| {
            let failover = view.failover(false).filter(|_| view.cluster.open_run.is_none())?;
            Some(choice(Premise::KeepDataOf(view.side), [Task::StopCluster.on(view.side.other()), failover]))
        };
        let choices: Vec<Choice> = [peer, self].into_iter().filter_map(keep).collect();
        if self.follows_peer() && peer.follows_peer() && !choices.is_empty() {
            several(Situation::TwoStandbys, choices.into_iter().chain([correct_endpoints()]).collect())
        } else {
            wrong_clusters()
        }
    }

    /// Advice for the configured standby while it is neither a standby nor the last cluster that was promoted.
    fn as_new_standby(self) -> Advice {
        match (self.cluster.role, self.cluster.checkpoint, self.peer) {
            (ClusterRole::None, None, _) => self.replication(),
            (ClusterRole::None, Some(_), _) => {
                only(Situation::InvalidRole(self.side), [Task::RestoreRole.on(self.side)])
            }
            (ClusterRole::Reclaimed, _, None) => {
                only(Situation::Promoted(self.side), [Task::Recover.on(Side::Primary)])
            }
            (ClusterRole::Reclaimed, _, Some(peer)) if peer.role != ClusterRole::Reclaimed => {
                only(Situation::OldPrimaryReplaced(self.side), [Task::SwapEndpoints.on(Side::Primary)])
            }
            (_, _, None) => only(Situation::PrimaryDown(Side::Primary), [Task::Recover.on(Side::Primary)]),
            (_, _, Some(_)) => wrong_clusters(),
        }
    }

    /// Advice for the cluster that was promoted last. Returns `None` if it is an ordinary primary for this link.
    fn as_promoted(self) -> Option<Advice> {
        let side = self.side;
        let other = self.side.other();
        if let Some(run) = self.cluster.open_run {
            return Some(self.unfinished_after_promotion(run));
        }
        let ClusterRole::Primary(Some(promoted)) = self.cluster.role else {
            return Some(only(Situation::InvalidRole(side), [Task::RestoreRole.on(side)]));
        };
        let Some(peer) = self.peer else {
            let recover = |live: Side| {
                choice(Premise::UsersOn(live), [Task::StopWriters.on(live.other()), Task::Recover.on(other)])
            };
            return (side == Side::Standby)
                .then(|| several(Situation::Promoted(side), vec![recover(side), recover(other)]));
        };
        if let Some(OpenRun { command, is_executing: true }) = peer.open_run {
            return Some(only(Situation::UnfinishedRun(command), [Task::Wait.on(other)]));
        }
        let rejoin = |how| choice(Premise::UsersOn(side), [Task::StopWriters.on(other), Action::Rejoin(how).on(other)]);
        // A configured primary that replaced a third cluster may get a new standby. But a peer that has been a primary
        // itself, for example one that was restored from an old backup, must rejoin.
        let may_get_new_standby =
            side == Side::Primary && !matches!(peer.role, ClusterRole::Primary(_) | ClusterRole::Demoted { .. });
        match (self.cluster.checkpoint, side) {
            (Some((Source::Other, _)), _) if may_get_new_standby => None,
            (Some((Source::Peer, _)), _) if self.cluster.is_overridden => {
                let keep = |kept: Side| {
                    let rejoin = Action::Rejoin(Switched::ByReclaim).on(kept.other());
                    choice(Premise::UsersOn(kept), [Task::StopWriters.on(kept.other()), rejoin])
                };
                Some(self.with_evidence(Situation::TwoPrimaries(side), vec![keep(other), keep(side)]))
            }
            (Some((Source::Peer, _)), _) => {
                let revert = if promoted.can_undo { Action::Undo } else { Action::Discard };
                let revert = choice(Premise::UsersOn(other), [Task::StopWriters.on(side), revert.on(side)]);
                Some(self.with_evidence(Situation::TwoPrimaries(side), vec![rejoin(Switched::ByPromotion), revert]))
            }
            (Some((Source::Replaced | Source::Other, _)), _) => {
                // A reset erases the role, which is the only evidence that the link is reversed. For the configured
                // primary, the advice is therefore to swap the endpoints instead.
                let reset = if self.is_configured_primary() {
                    vec![Task::SwapEndpoints.on(side)]
                } else {
                    vec![Task::Reset.on(side), Action::StartSynchronizer.on(side)]
                };
                let reset = choice(Premise::UsersOn(other), reset);
                Some(several(
                    Situation::OldPrimaryReplaced(side),
                    vec![rejoin(Switched::OverReplacedCluster), reset, correct_endpoints()],
                ))
            }
            (None, Side::Primary) => None,
            (None, Side::Standby) => Some(wrong_clusters()),
        }
    }

    /// Advice for a link into this cluster, while no run is open.
    fn replication(self) -> Advice {
        let side = self.side;
        let other = self.side.other();
        let cluster = self.cluster;
        let Some(peer) = self.peer else { return self.primary_down() };
        if let ClusterRole::Demoted { is_abandoned } = peer.role {
            let step = if is_abandoned { Action::Abandon.on(side) } else { Task::FollowNewPrimary.on(other) };
            return only(Situation::SourceDemoted(other), [step]);
        }
        if !cluster.has_synchronizer {
            return self.stopped();
        }
        match (cluster.pause, self.phase()) {
            (Some(Pause::Approval(topic)), _) => self.approval(topic),
            // `status` prints the cause only for its configured standby.
            (Some(Pause::Other), _) if side == Side::Primary => {
                only(Situation::Paused, [Action::Status.on(side), Task::FixCause.on(side)])
            }
            (Some(Pause::Other), _) => only(Situation::Paused, [Task::FixCause.on(side)]),
            (None, _) if cluster.is_stalled => only(Situation::Stalled, [Task::RestartSynchronizer.on(side)]),
            (Some(Pause::Approved), _) | (None, None | Some(Phase::FirstSync | Phase::Resync)) => {
                only(Situation::Copying, [Task::Wait.on(side)])
            }
            (None, Some(Phase::Streaming)) if !self.follows_peer() => wrong_clusters(),
            (None, Some(Phase::Streaming)) if side == Side::Primary => {
                only(Situation::Reversed, [Action::Status.on(side)])
            }
            (None, Some(Phase::Streaming)) if cluster.last_check == LastCheck::Unusable => {
                only(Situation::Unmonitored, [Action::StartMonitor.on(side)])
            }
            (None, Some(Phase::Streaming)) => several(Situation::Replicating, Vec::new()),
        }
    }

    /// Advice for a demoted cluster whose peer is down or new. Returns `None` for any other cluster.
    fn as_demoted(self) -> Option<Advice> {
        if !matches!(self.cluster.role, ClusterRole::Demoted { is_abandoned: false }) {
            return None;
        }
        let side = self.side;
        let other = self.side.other();
        let reclaim = choice(Premise::SuccessorLost(side), [Action::Reclaim.on(side)]);
        let Some(peer) = self.peer else {
            let recover = choice(Premise::Recoverable(other), [Task::Recover.on(other)]);
            return Some(several(Situation::NewPrimaryDown(other), vec![recover, reclaim]));
        };
        let follow = match side {
            Side::Primary => choice(Premise::WrongEndpoints, [Task::FollowNewPrimary.on(side)]),
            Side::Standby => correct_endpoints(),
        };
        let is_new = peer.role == ClusterRole::None && peer.checkpoint.is_none();
        is_new.then(|| several(Situation::SourceDemoted(side), vec![follow, reclaim]))
    }

    fn primary_down(self) -> Advice {
        let other = self.side.other();
        let situation = Situation::PrimaryDown(other);
        let recover = [Task::Recover.on(other)];
        match self.failover(false) {
            Some(failover) => several(
                situation,
                vec![choice(Premise::Down(other), [failover]), choice(Premise::Recoverable(other), recover)],
            ),
            None => only(situation, recover),
        }
    }

    /// Advice while no synchronizer runs. If users were switched to the standby by hand, starting one would revert
    /// their writes.
    fn stopped(self) -> Advice {
        let side = self.side;
        let other = self.side.other();
        let situation = Situation::SynchronizerStopped(side);
        let start = [Action::StartSynchronizer.on(side)];
        let peer_was_promoted = self.peer.is_some_and(|peer| matches!(peer.role, ClusterRole::Primary(_)));
        let has_own_writes = self.cluster.direct_writes != Some(DirectWrites::NONE);
        let take_over = match (self.cluster.checkpoint, side) {
            (None, _) => return only(Situation::NotStarted, start),
            (Some((Source::Other | Source::Replaced, _)), _) => {
                let follow = choice(Premise::Replaced(other), start);
                return several(situation, [correct_endpoints(), follow].into_iter().chain(self.keep_data()).collect());
            }
            (Some((_, Phase::FirstSync | Phase::Resync)), _) => None,
            // The platform's manual switch creates this reversed configuration. Offer a rejoin even if users have not
            // written to this cluster yet.
            (_, Side::Primary) if !peer_was_promoted => Some(Action::Rejoin(Switched::ByHand).on(other)),
            (_, Side::Primary) if self.cluster.has_just_rejoined && !has_own_writes => None,
            (_, Side::Primary) => Some(Action::Rejoin(Switched::BackByHand).on(other)),
            (_, Side::Standby) => self.failover(true).filter(|_| has_own_writes),
        };
        let Some(take_over) = take_over else { return only(situation, start) };
        let take_over = choice(Premise::UsersOn(side), [Task::StopWriters.on(other), take_over]);
        self.with_evidence(situation, vec![choice(Premise::UsersOn(other), start), take_over])
    }

    fn approval(self, topic: Topic) -> Advice {
        let side = self.side;
        let other = self.side.other();
        let mut choices = vec![choice(Premise::Intended, [Action::Accept.on(side)])];
        if topic == Topic::Brake {
            choices.push(choice(Premise::MistakeOn(other), [Action::RestoreDeleted.on(side)]));
        }
        match self.keep_data() {
            Some(keep) => {
                choices.push(keep);
                choices.extend(matches!(topic, Topic::OtherPrimary | Topic::EmptyPrimary).then(correct_endpoints));
            }
            None => {
                let unlink = (self.cluster.role == ClusterRole::Standby).then(|| Action::Unlink.on(side));
                let steps = [Task::StopSynchronizer.on(side)].into_iter().chain(unlink);
                choices.push(choice(Premise::WrongEndpoints, steps.chain([Task::CorrectEndpoints.on(side)])));
            }
        }
        several(Situation::ApprovalPending(topic), choices)
    }

    /// The choice that promotes this standby although its primary answers. `None` if it has never had a complete copy.
    fn keep_data(self) -> Option<Choice> {
        // A failover is refused while a third cluster answers at the primary's address, so that cluster must be stopped
        // completely.
        let stop = if self.follows_peer() { Task::StopWriters } else { Task::StopCluster };
        let mut failover = self.failover(self.follows_peer())?;
        if let Some(revision) = self.cluster.before_deletions.filter(|_| self.follows_peer()) {
            failover = Action::FailoverTo(revision).on(self.side);
        }
        Some(choice(Premise::KeepDataOf(self.side), [stop.on(self.side.other()), failover]))
    }

    fn unfinished_before_promotion(self, run: OpenRun) -> Advice {
        let side = self.side;
        let other = self.side.other();
        let situation = Situation::UnfinishedRun(run.command);
        let abandon = Action::Abandon.on(side);
        let resume = resume(run, side);
        match (run.command, self.peer) {
            _ if run.is_executing => only(situation, [resume]),
            (None, _) | (Some(Command::Rejoin | Command::Discard | Command::Undo), Some(_)) => {
                only(situation, [resume])
            }
            (Some(Command::Failover), _) | (Some(Command::Switchover), Some(_)) => {
                several(situation, vec![choice(Premise::Finish, [resume]), choice(Premise::Cancel, [abandon])])
            }
            (_, None) => {
                let recover = choice(Premise::Recoverable(other), [Task::Recover.on(other), resume]);
                let give_up = self.failover(false).map(|failover| choice(Premise::Down(other), [abandon, failover]));
                match give_up {
                    Some(give_up) => several(situation, vec![give_up, recover]),
                    None => only(situation, recover.steps),
                }
            }
        }
    }

    fn unfinished_after_promotion(self, run: OpenRun) -> Advice {
        let side = self.side;
        let other = self.side.other();
        let situation = Situation::UnfinishedRun(run.command);
        let resume = resume(run, side);
        if run.is_executing || run.command.is_none() {
            return only(situation, [resume]);
        }
        let can_undo = matches!(self.cluster.role, ClusterRole::Primary(Some(promoted)) if promoted.can_undo);
        if run.command == Some(Command::Undo) && !(can_undo && self.peer.is_some()) {
            return only(situation, [Action::Abandon.on(side)]);
        }
        let (finish, cancel) = match run.command {
            Some(Command::Switchover | Command::Failover) => (Premise::Finish, Premise::UsersOn(other)),
            _ => (Premise::UsersOn(other), Premise::UsersOn(side)),
        };
        several(situation, vec![choice(finish, [resume]), choice(cancel, [Action::Abandon.on(side)])])
    }

    /// A failover to this cluster. `None` if it has never had a complete copy.
    fn failover(self, despite_live_primary: bool) -> Option<Step> {
        let during_resync = self.phase().filter(|phase| *phase != Phase::FirstSync)? == Phase::Resync;
        let last_check = self.cluster.last_check;
        Some(Action::Failover { despite_live_primary, during_resync, last_check }.on(self.side))
    }

    fn is_configured_primary(self) -> bool {
        self.side == Side::Primary || self.cluster.is_swapped
    }

    fn phase(self) -> Option<Phase> {
        self.cluster.checkpoint.map(|(_, phase)| phase)
    }

    fn follows_peer(self) -> bool {
        matches!(self.cluster.checkpoint, Some((Source::Peer, _)))
    }

    /// Whether the peer was promoted over this cluster on this link, and another link has made this cluster a standby.
    fn awaits_rejoin(self) -> bool {
        let was_promoted_over_it = |peer: &ClusterState| {
            matches!(
                (peer.role, peer.checkpoint),
                (ClusterRole::Primary(Some(_)), Some((Source::Peer | Source::Replaced, _)))
            )
        };
        self.cluster.checkpoint.is_none() && self.peer.is_some_and(was_promoted_over_it)
    }

    fn with_evidence(self, situation: Situation, choices: Vec<Choice>) -> Advice {
        let mut evidence = Sides::default();
        *evidence.get_mut(self.side) = self.cluster.direct_writes;
        *evidence.get_mut(self.side.other()) = self.peer.and_then(|peer| peer.direct_writes);
        Advice { evidence, ..several(situation, choices) }
    }
}

/// The step that continues a run whose journal is in this cluster.
fn resume(run: OpenRun, side: Side) -> Step {
    match run.command {
        _ if run.is_executing => Task::Wait.on(side),
        Some(Command::Switchover) => Action::ResumeSwitchover.on(side),
        Some(Command::Failover) => Action::ResumeFailover.on(side),
        Some(Command::Rejoin) => Action::Rejoin(Switched::ByPromotion).on(side),
        Some(Command::Discard) => Action::Discard.on(side),
        Some(Command::Undo) => Action::Undo.on(side),
        None => Task::UseNewerRelease.on(side),
    }
}

fn correct_endpoints() -> Choice {
    choice(Premise::WrongEndpoints, [Task::CorrectEndpoints.on(Side::Standby)])
}

fn wrong_clusters() -> Advice {
    only(Situation::WrongClusters, [Task::CorrectEndpoints.on(Side::Standby)])
}

fn choice(premise: Premise, steps: impl IntoIterator<Item = Step>) -> Choice {
    Choice { premise: Some(premise), steps: steps.into_iter().collect() }
}

fn only(situation: Situation, steps: impl IntoIterator<Item = Step>) -> Advice {
    several(situation, vec![Choice { premise: None, steps: steps.into_iter().collect() }])
}

fn several(situation: Situation, choices: Vec<Choice>) -> Advice {
    Advice { situation, choices, evidence: Sides::default(), standby: None, is_protected: false, defect: None }
}
