//! Enumerates the states of a pair. The tests of the command line use this file too.

use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::PrimaryRevision;

use super::{
    Advice, ClusterRole, ClusterState, Command, DirectWrites, LastCheck, OpenRun, PairState, Pause, Promoted, Source,
    advise,
};

const COMMANDS: [Option<Command>; 6] = [
    Some(Command::Switchover),
    Some(Command::Failover),
    Some(Command::Rejoin),
    Some(Command::Discard),
    Some(Command::Undo),
    None,
];

/// Every state of one cluster with every state of its peer, in both orders. A peer varies only in the fields that
/// `advise` reads of it.
pub fn all_states() -> impl Iterator<Item = PairState> {
    let peers = peers();
    let pairs = clusters().into_iter().flat_map(move |cluster| {
        let both_orders =
            move |peer| [Sides { primary: peer, standby: cluster }, Sides { primary: cluster, standby: peer }];
        peers.clone().into_iter().flat_map(both_orders)
    });
    let states = pairs.map(|clusters| PairState { clusters, is_one_cluster: false });
    states.chain([PairState { is_one_cluster: true, ..PairState::default() }])
}

/// The distinct advice for all states.
pub fn all_advice() -> Vec<Advice> {
    let mut all: Vec<Advice> = Vec::new();
    for advice in all_states().map(|state| advise(&state)) {
        // Consecutive states mostly have the same advice, so the most recently seen advice is kept last and checked
        // first.
        match all.iter().rposition(|known| *known == advice) {
            Some(index) => all[index..].rotate_left(1),
            None => all.push(advice),
        }
    }
    all
}

fn roles() -> Vec<ClusterRole> {
    let mut roles = vec![ClusterRole::None, ClusterRole::Standby, ClusterRole::Unknown, ClusterRole::Primary(None)];
    roles.push(ClusterRole::Reclaimed);
    for flag in [false, true] {
        roles.push(ClusterRole::Demoted { is_abandoned: flag });
        roles.extend([1, 2].map(|order| ClusterRole::Primary(Some(Promoted { order, can_undo: flag }))));
    }
    roles
}

fn clusters() -> Vec<Option<ClusterState>> {
    let phases = [Phase::FirstSync, Phase::Resync, Phase::Streaming];
    let checkpoints = [Source::Peer, Source::Replaced, Source::Other]
        .into_iter()
        .flat_map(|source| phases.map(|phase| Some((source, phase))));
    let mut all = vec![None];
    for checkpoint in checkpoints.chain([None]) {
        for role in roles() {
            let base = ClusterState { role, checkpoint, ..ClusterState::default() };
            for is_executing in [false, true] {
                all.extend(
                    COMMANDS.map(|command| {
                        Some(ClusterState { open_run: Some(OpenRun { command, is_executing }), ..base })
                    }),
                );
            }
            match role {
                ClusterRole::None | ClusterRole::Standby => all.extend(links_into(base).map(Some)),
                _ => all.extend([false, true].map(|is_overridden| Some(ClusterState { is_overridden, ..base }))),
            }
        }
    }
    all
}

/// The states of replication into a cluster.
fn links_into(base: ClusterState) -> impl Iterator<Item = ClusterState> {
    let running = ClusterState { has_synchronizer: true, ..base };
    let pauses = Topic::ALL.map(Pause::Approval).into_iter().chain([Pause::Approved, Pause::Other]);
    let paused = pauses.map(move |pause| ClusterState { pause: Some(pause), ..running });
    let others = [
        base,
        ClusterState { has_just_rejoined: true, ..base },
        ClusterState { pause: Some(Pause::Other), ..base },
        running,
        ClusterState {
            pause: Some(Pause::Approval(Topic::Brake)),
            before_deletions: Some(PrimaryRevision(7)),
            ..running
        },
        ClusterState { is_stalled: true, ..running },
    ];
    paused.chain(others).flat_map(|link| {
        let checks = [LastCheck::Unusable, LastCheck::KeysMissing, LastCheck::ValuesDiffer, LastCheck::Complete];
        let states_with_activity =
            move |activity| checks.map(|last_check| ClusterState { last_check, direct_writes: activity, ..link });
        [None, Some(DirectWrites::NONE)].into_iter().flat_map(states_with_activity)
    })
}

fn peers() -> Vec<Option<ClusterState>> {
    let mut all = vec![None];
    for role in roles() {
        for checkpoint in [None, Some((Source::Peer, Phase::Streaming)), Some((Source::Other, Phase::Streaming))] {
            let runs = [None, Some(OpenRun { command: Some(Command::Rejoin), is_executing: true })];
            all.extend(
                runs.map(|open_run| Some(ClusterState { role, checkpoint, open_run, ..ClusterState::default() })),
            );
        }
    }
    all
}
