use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::state::Phase;

use super::Direction::{Configured, Reversed};
use super::*;
use crate::journal::Command;
use crate::observation::tests::cluster;
use crate::read_error::ReadError;
use crate::situation::OpenRun;

const DOWN: Result<ObservedCluster, ReadError> = Err(ReadError::Skipped("down"));
const REJOIN: Option<OpenRun> = Some(OpenRun { command: Some(Command::Rejoin), is_executing: false });
const FAILOVER: Option<OpenRun> = Some(OpenRun { command: Some(Command::Failover), is_executing: false });

fn standby(id: &str, of: &str) -> ObservedCluster {
    cluster(id, "standby").copied(of, 10)
}

/// A cluster that had copied revision `copied` of `over` when it was promoted at its own revision `revision`.
fn promoted(id: &str, over: &str, copied: Revision, revision: Revision, at_ms: u64) -> ObservedCluster {
    cluster(id, "primary").copied(over, copied).promoted(revision, at_ms)
}

fn roles(primary: Option<&ObservedCluster>, standby: Option<&ObservedCluster>) -> Roles {
    decide(&Sides { primary, standby }.map(|cluster| cluster.cloned().map_or(DOWN, Ok)))
}

fn every_record(id: &str, peer: &str) -> Vec<Result<ObservedCluster, ReadError>> {
    let mut all = vec![DOWN];
    for role in ["", "standby", "primary", "demoted:run", "x"] {
        let new = || cluster(id, role);
        for copy in [new(), new().copied(peer, 10), new().copied(peer, 30), new().copied("c", 30)] {
            for found in [copy.clone(), copy.clone().promoted(20, 1), copy.promoted(20, 2)] {
                all.extend([None, REJOIN, FAILOVER].map(|open_run| Ok(ObservedCluster { open_run, ..found.clone() })));
            }
        }
    }
    all
}

fn every_pair() -> impl Iterator<Item = Clusters> {
    let standbys = [every_record("b", "a"), every_record("a", "a")].concat();
    every_record("a", "b").into_iter().flat_map(move |primary| {
        standbys.clone().into_iter().map(move |standby| Sides { primary: primary.clone(), standby })
    })
}

#[test]
fn synchronizer_starts_only_if_its_target_is_a_standby_or_a_new_cluster() {
    for clusters in every_pair() {
        let Some(direction) = decide(&clusters).for_synchronizer(None) else { continue };
        let source = clusters.get(direction.source());
        let target = clusters.get(direction.target()).as_ref().unwrap();
        assert!(source.as_ref().ok().is_none_or(|source| source.role() != Role::Standby), "{clusters:?}");
        match (direction, target.role()) {
            (Configured, Role::None) => assert!(!is_promoted_on_link(source.as_ref().unwrap()), "{clusters:?}"),
            (_, Role::Standby) => assert!(!target.is_rejoining(), "{clusters:?}"),
            _ => panic!("{clusters:?}"),
        }
        assert!(direction == Configured || target.follows(source.as_ref().unwrap()), "{clusters:?}");
    }
}

#[test]
fn direction_is_stable_while_the_records_are_unchanged() {
    for clusters in every_pair() {
        let roles = decide(&clusters);
        let started = roles.for_synchronizer(None);
        assert_eq!(roles.for_synchronizer(started), started, "{clusters:?}");
        assert_eq!(roles.for_monitor(roles.direction), roles.direction, "{clusters:?}");
        assert!(started.is_some() || roles.pause_text(&Sides::default()).is_some(), "{clusters:?}");
    }
}

#[test]
fn running_synchronizer_stops_when_its_target_is_not_a_standby() {
    for clusters in every_pair() {
        for current in [Configured, Reversed] {
            let Ok(target) = clusters.get(current.target()) else { continue };
            let is_new = current == Configured && target.role() == Role::None;
            let keeps_direction = decide(&clusters).for_synchronizer(Some(current)) == Some(current);
            assert!(!keeps_direction || is_new || target.role() == Role::Standby, "{clusters:?}");
        }
    }
}

#[test]
fn outage_does_not_stop_or_reverse_a_running_link() {
    for clusters in every_pair().filter(|clusters| decide(clusters).stage == Stage::Replicating) {
        let direction = decide(&clusters).direction;
        if clusters.get(direction.target()).as_ref().unwrap().role() != Role::Standby {
            continue;
        }
        for down in [&[Side::Primary][..], &[Side::Standby], &Side::BOTH] {
            let mut seen = clusters.clone();
            down.iter().for_each(|side| *seen.get_mut(*side) = DOWN);
            let roles = decide(&seen);
            assert_eq!(roles.for_synchronizer(Some(direction)), Some(direction), "{seen:?}");
            assert_eq!(roles.for_monitor(direction), direction, "{seen:?}");
            // A failover needs only the standby.
            assert!(down != [direction.source()] || roles.for_command(Purpose::Link) == direction, "{seen:?}");
        }
    }
}

#[test]
fn each_rejoin_reverses_the_direction() {
    let new = cluster("a", "");
    let b = promoted("b", "a", 10, 50, 1);
    let rejoining = ObservedCluster { open_run: REJOIN, ..standby("a", "b") };
    let a = promoted("a", "b", 60, 90, 2);
    let b_demoted = cluster("b", "demoted:run").copied("a", 10).promoted(50, 1);
    let rejoin = Purpose::Rejoin { switched_back: false };
    // The last column is the direction in which `rejoin` runs.
    for (primary, other, direction, stage, rejoin_direction) in [
        (Some(&new), Some(&cluster("b", "")), Configured, Stage::Replicating, Reversed),
        (None, Some(&standby("b", "a")), Configured, Stage::SourceUnreachable, Configured),
        (None, Some(&b), Configured, Stage::Promoted, Reversed),
        (Some(&new), Some(&b), Configured, Stage::TwoPrimaries, Reversed),
        (Some(&cluster("a", "standby")), Some(&b), Configured, Stage::Promoted, Reversed),
        (Some(&rejoining), Some(&b), Reversed, Stage::Rejoining, Reversed),
        (Some(&standby("a", "b")), Some(&b), Reversed, Stage::Replicating, Reversed),
        (Some(&standby("a", "b")), None, Reversed, Stage::SourceUnreachable, Reversed),
        (Some(&standby("a", "c")), Some(&b), Reversed, Stage::OtherSource, Reversed),
        (Some(&standby("a", "b")), Some(&b_demoted), Reversed, Stage::Replicating, Configured),
        (Some(&a), Some(&b_demoted), Reversed, Stage::Promoted, Configured),
        (Some(&a), Some(&b), Reversed, Stage::TwoPrimaries, Configured),
        (Some(&a), Some(&cluster("d", "")), Reversed, Stage::TwoPrimaries, Configured),
        (Some(&a), Some(&standby("b", "a")), Configured, Stage::Replicating, Configured),
    ] {
        let roles = roles(primary, other);
        let found = (roles.direction, roles.stage, roles.for_command(rejoin));
        assert_eq!(found, (direction, stage, rejoin_direction), "{primary:?} {other:?}");
    }
}

#[test]
fn rejoin_has_no_direction_while_a_cluster_is_unreadable() {
    for clusters in every_pair().filter(|clusters| clusters.primary.is_err() || clusters.standby.is_err()) {
        for purpose in [Purpose::Rejoin { switched_back: false }, Purpose::NextStandby] {
            assert_eq!(without_follow_roles(&clusters, purpose), None, "{clusters:?}");
        }
    }
}

#[test]
fn rejoin_never_targets_the_cluster_that_was_promoted_last() {
    let purpose = Purpose::Rejoin { switched_back: false };
    for clusters in every_pair() {
        let (Ok(primary), Ok(standby)) = (&clusters.primary, &clusters.standby) else { continue };
        let is_promoted =
            |cluster: &ObservedCluster| cluster.role() == Role::Primary && cluster.record.promotion.exists();
        if primary.id == standby.id || !is_promoted(primary) || !is_promoted(standby) {
            continue;
        }
        for direction in [without_follow_roles(&clusters, purpose).unwrap(), decide(&clusters).for_command(purpose)] {
            let [source, target] = [direction.source(), direction.target()].map(|side| clusters.get(side).as_ref());
            assert_eq!(target.unwrap().is_promoted_later(source.unwrap()), Ok(false), "{clusters:?}");
        }
    }
}

#[test]
fn incomplete_standby_is_not_taken_for_one_that_serves_users() {
    let mut copying = standby("a", "b");
    let Fact::Yes { value: checkpoint, .. } = &mut copying.record.checkpoint else { panic!("no checkpoint") };
    checkpoint.phase = Phase::Resync;
    let roles = roles(Some(&copying), Some(&promoted("b", "a", 10, 50, 1)));
    assert_eq!(roles.for_command(Purpose::Rejoin { switched_back: true }), Reversed);
}

#[test]
fn clock_skew_does_not_change_the_replication_direction() {
    let first = promoted("b", "a", 10, 50, 9_000);
    let second = promoted("a", "b", 60, 90, 1_000);
    assert_eq!(roles(Some(&second), Some(&first)).direction, Reversed);
    assert_eq!(roles(Some(&first), Some(&second)).direction, Configured);
}

#[test]
fn command_direction_targets_the_promoted_cluster_or_the_unfinished_run() {
    let b = promoted("b", "a", 10, 50, 1);
    let rejoined = roles(Some(&standby("a", "b")), Some(&b));
    assert_eq!(rejoined.for_command(Purpose::Promotion), Configured);
    assert_eq!(rejoined.for_command(Purpose::NextStandby), Reversed);
    assert_eq!(rejoined.for_command(Purpose::Rejoin { switched_back: true }), Configured);

    let saving = ObservedCluster { open_run: REJOIN, ..cluster("a", "") };
    let interrupted = roles(Some(&saving), Some(&b));
    assert_eq!(interrupted.for_command(Purpose::OpenRun), Reversed);
    assert_eq!(interrupted.for_command(Purpose::Promotion), Configured);
}

#[test]
fn the_text_names_each_cluster_by_its_role_and_its_flag() {
    let endpoints = Sides { primary: "http://a".to_owned(), standby: "http://b".to_owned() };
    assert_eq!(
        roles(Some(&standby("a", "b")), None).text(&endpoints),
        "Primary: http://b (--standby-endpoints, does not answer)\nStandby: http://a (--primary-endpoints)\n"
    );
}
