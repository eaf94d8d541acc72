use common_text::UnixMs;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use super::Direction::{Configured, Reversed};
use super::*;

type Clusters = Sides<Option<ClusterRecord>>;

fn cluster(id: &str, role: Role) -> ClusterRecord {
    ClusterRecord {
        id: id.parse().unwrap(),
        role,
        checkpoint: None,
        promotion: None,
        open_run: None,
        has_rejoined: false,
        unreadable: None,
    }
}

fn standby(id: &str, of: &str) -> ClusterRecord {
    ClusterRecord {
        checkpoint: Some(CheckpointSource {
            id: of.parse().unwrap(),
            revision: PrimaryRevision(10),
            is_complete: true,
        }),
        ..cluster(id, Role::Standby)
    }
}

/// A cluster that had copied revision `copied` of `over` when it was promoted at its own revision `revision`.
fn promoted(id: &str, over: &str, copied: Revision, revision: Revision, at_ms: u64) -> ClusterRecord {
    ClusterRecord {
        checkpoint: Some(CheckpointSource {
            id: over.parse().unwrap(),
            revision: PrimaryRevision(copied),
            is_complete: true,
        }),
        promotion: Some(PromotedAt { revision: StandbyRevision(revision), at_ms: UnixMs(at_ms) }),
        ..cluster(id, Role::Primary)
    }
}

fn demoted() -> Role {
    Role::Demoted { token: "run".into() }
}

fn roles(primary: Option<&ClusterRecord>, standby: Option<&ClusterRecord>) -> Roles {
    decide(&Sides { primary: primary.cloned(), standby: standby.cloned() })
}

fn every_record(id: &str, peer: &str) -> Vec<Option<ClusterRecord>> {
    let followed = |id: &str, revision| Some(CheckpointSource { id: id.parse().unwrap(), revision, is_complete: true });
    let promoted = |at_ms| Some(PromotedAt { revision: StandbyRevision(20), at_ms });
    let mut all = vec![None];
    for role in [Role::None, Role::Standby, Role::Primary, demoted(), Role::Other("x".into())] {
        for checkpoint in [
            None,
            followed(peer, PrimaryRevision(10)),
            followed(peer, PrimaryRevision(30)),
            followed("c", PrimaryRevision(30)),
        ] {
            for promotion in [None, promoted(UnixMs(1)), promoted(UnixMs(2))] {
                for open_run in [None, Some(OpenRun::Copy), Some(OpenRun::Other)] {
                    let role = role.clone();
                    let checkpoint = checkpoint.clone();
                    all.push(Some(ClusterRecord { checkpoint, promotion, open_run, ..cluster(id, role) }));
                }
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
        assert!(source.as_ref().is_none_or(|source| source.role != Role::Standby), "{clusters:?}");
        match (direction, &target.role) {
            (Configured, Role::None) => assert!(!is_promoted_on_link(source.as_ref().unwrap()), "{clusters:?}"),
            (_, Role::Standby) => assert_ne!(target.open_run, Some(OpenRun::Copy), "{clusters:?}"),
            _ => panic!("{clusters:?}"),
        }
        assert!(direction == Configured || follows(target, source.as_ref().unwrap()), "{clusters:?}");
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
            let Some(target) = clusters.get(current.target()) else { continue };
            let is_new = current == Configured && target.role == Role::None;
            let keeps_direction = decide(&clusters).for_synchronizer(Some(current)) == Some(current);
            assert!(!keeps_direction || is_new || target.role == Role::Standby, "{clusters:?}");
        }
    }
}

#[test]
fn outage_does_not_stop_or_reverse_a_running_link() {
    for clusters in every_pair().filter(|clusters| decide(clusters).stage == Stage::Replicating) {
        let direction = decide(&clusters).direction;
        if clusters.get(direction.target()).as_ref().unwrap().role != Role::Standby {
            continue;
        }
        for down in [&[Side::Primary][..], &[Side::Standby], &Side::BOTH] {
            let mut seen = clusters.clone();
            down.iter().for_each(|side| *seen.get_mut(*side) = None);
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
    let new = cluster("a", Role::None);
    let b = promoted("b", "a", 10, 50, 1);
    let rejoining = ClusterRecord { open_run: Some(OpenRun::Copy), ..standby("a", "b") };
    let a = promoted("a", "b", 60, 90, 2);
    let b_demoted = ClusterRecord { role: demoted(), ..b.clone() };
    let rejoin = Purpose::Rejoin { switched_back: false };
    // The last column is the direction in which `rejoin` runs.
    for (primary, other, direction, stage, rejoin_direction) in [
        (Some(&new), Some(&cluster("b", Role::None)), Configured, Stage::Replicating, Reversed),
        (None, Some(&standby("b", "a")), Configured, Stage::SourceUnreachable, Configured),
        (None, Some(&b), Configured, Stage::Promoted, Reversed),
        (Some(&new), Some(&b), Configured, Stage::TwoPrimaries, Reversed),
        (Some(&cluster("a", Role::Standby)), Some(&b), Configured, Stage::Promoted, Reversed),
        (Some(&rejoining), Some(&b), Reversed, Stage::Rejoining, Reversed),
        (Some(&standby("a", "b")), Some(&b), Reversed, Stage::Replicating, Reversed),
        (Some(&standby("a", "b")), None, Reversed, Stage::SourceUnreachable, Reversed),
        (Some(&standby("a", "c")), Some(&b), Reversed, Stage::OtherSource, Reversed),
        (Some(&standby("a", "b")), Some(&b_demoted), Reversed, Stage::Replicating, Configured),
        (Some(&a), Some(&b_demoted), Reversed, Stage::Promoted, Configured),
        (Some(&a), Some(&b), Reversed, Stage::TwoPrimaries, Configured),
        (Some(&a), Some(&cluster("d", Role::None)), Reversed, Stage::TwoPrimaries, Configured),
        (Some(&a), Some(&standby("b", "a")), Configured, Stage::Replicating, Configured),
    ] {
        let roles = roles(primary, other);
        let found = (roles.direction, roles.stage, roles.for_command(rejoin));
        assert_eq!(found, (direction, stage, rejoin_direction), "{primary:?} {other:?}");
    }
}

#[test]
fn rejoin_has_no_direction_while_a_cluster_is_unreadable() {
    for clusters in every_pair().filter(|clusters| clusters.primary.is_none() || clusters.standby.is_none()) {
        for purpose in [Purpose::Rejoin { switched_back: false }, Purpose::NextStandby] {
            assert_eq!(without_follow_roles(&clusters, purpose), None, "{clusters:?}");
        }
    }
}

#[test]
fn rejoin_never_targets_the_cluster_that_was_promoted_last() {
    let purpose = Purpose::Rejoin { switched_back: false };
    for clusters in every_pair() {
        let (Some(primary), Some(standby)) = (&clusters.primary, &clusters.standby) else { continue };
        let is_promoted = |cluster: &ClusterRecord| cluster.role == Role::Primary && cluster.promotion.is_some();
        if primary.id == standby.id || !is_promoted(primary) || !is_promoted(standby) {
            continue;
        }
        for direction in [without_follow_roles(&clusters, purpose).unwrap(), decide(&clusters).for_command(purpose)] {
            let [source, target] = [direction.source(), direction.target()].map(|side| clusters.get(side).as_ref());
            assert_eq!(is_promoted_later(target.unwrap(), source.unwrap()), Ok(false), "{clusters:?}");
        }
    }
}

#[test]
fn incomplete_standby_is_not_taken_for_one_that_serves_users() {
    let mut copying = standby("a", "b");
    copying.checkpoint.as_mut().unwrap().is_complete = false;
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

    let saving = ClusterRecord { open_run: Some(OpenRun::Copy), ..cluster("a", Role::None) };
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
