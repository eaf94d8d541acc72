use std::time::Duration;

use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::fixture::checkpoint;
use etcd_sync_core::link::reclaim::Reclaim;
use etcd_sync_core::link::role::{Promotion, PromotionKind};
use etcd_sync_core::link::state::{Checkpoint, Phase, PrimaryContact};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use super::*;
use crate::compare::check::Basis;
use crate::promotion::{Consent, Risks};
use crate::situation::{Action, Situation, advise};
use crate::snapshot::Candidate;
use crate::verdict::{CheckRecord, Keys};

fn entry(value: &str, mod_revision: Revision) -> Option<KeyValue> {
    Some(KeyValue { key: "key".into(), value: value.to_owned().into(), create_revision: 1, mod_revision, lease: 0 })
}

fn fact<T: Clone>(value: T, mod_revision: Revision) -> Fact<T> {
    Fact::decode(entry("", mod_revision), |_| Ok(value))
}

/// A cluster at revision 100, with this value of the role key. An empty one means that there is none.
pub fn cluster(id: &str, role: &str) -> ObservedCluster {
    let role_entry = entry(role, 1).filter(|_| !role.is_empty());
    let record = ClusterSnapshot { revision: StandbyRevision(100), role_entry, ..ClusterSnapshot::default() };
    ObservedCluster { id: id.parse().unwrap(), record, open_run: None }
}

impl ObservedCluster {
    pub(crate) fn copied(mut self, source: &str, revision: Revision) -> Self {
        let last = Checkpoint { primary: source.parse().unwrap(), revision: PrimaryRevision(revision), ..checkpoint() };
        self.record.checkpoint = fact(last, 1);
        self
    }

    pub(crate) fn promoted(mut self, own_revision: Revision, at_ms: u64) -> Self {
        let last = self.record.checkpoint.known().unwrap_or_else(checkpoint);
        let promotion = Promotion {
            format: Promotion::FORMAT,
            run: "run".into(),
            how: PromotionKind::Failover,
            primary: last.primary,
            revision: last.revision,
            offset: 0,
            at_ms: UnixMs(at_ms),
            promoted_revision: None,
        };
        self.record.promotion = fact(promotion, own_revision);
        self
    }
}

/// The standby `b` of `a`, with a leader that has just had contact.
fn standby() -> ObservedCluster {
    let mut standby = cluster("b", "standby").copied("a", 90);
    standby.record.candidates = vec![Candidate { key: "key".into(), holder: "pod".into(), epoch: StandbyRevision(1) }];
    standby.record.primary_contact =
        Some(PrimaryContact { revision: PrimaryRevision(90), at_ms: UnixMs(1_000), stalled: false });
    standby
}

fn observation(primary: ObservedCluster, standby: ObservedCluster) -> Observation {
    let head = Ok(primary.head());
    Observation {
        clusters: Sides { primary: Ok(primary), standby: Ok(standby) },
        head,
        demotion: None,
        now_ms: UnixMs(1_000),
    }
}

fn situation(observation: &Observation) -> Situation {
    advise(&observation.state()).situation
}

#[test]
fn unread_cluster_never_looks_like_a_healthy_one() {
    let errors = [ReadError::TimedOut(Duration::from_secs(3)), ReadError::Failed("refused".into())];
    for (side, expected) in
        [(Side::Primary, Situation::PrimaryDown(Side::Primary)), (Side::Standby, Situation::StandbyDown)]
    {
        for error in &errors {
            let mut observed = observation(cluster("a", ""), standby());
            *observed.clusters.get_mut(side) = Err(error.clone());
            assert_eq!(situation(&observed), expected);
            assert_eq!(observed.source_role(), Some(SourceRole::Unknown(error.to_string())));
        }
    }
}

#[test]
fn primary_that_denies_its_record_is_up_and_has_an_unknown_role() {
    let mut observed = observation(cluster("a", ""), standby());
    observed.clusters.primary = Err(ReadError::Denied("denied".into()));
    assert!(situation(&observed).is_replicating());
    assert_eq!(observed.source_role(), Some(SourceRole::Unknown("denied".into())));
    observed.head = observed.head.map(|head| Head { cluster: "c".parse().unwrap(), ..head });
    assert_eq!(situation(&observed), Situation::WrongClusters);
}

#[test]
fn advice_and_source_role_agree_on_a_demotion() {
    for (demotion, source, expected) in [
        (Demotion::ForStandby, SourceRole::NotDemoted, Situation::Unmonitored),
        (Demotion::Abandoned, SourceRole::NotDemoted, Situation::SourceDemoted(Side::Primary)),
        (Demotion::ForOther, SourceRole::Demoted, Situation::SourceDemoted(Side::Primary)),
    ] {
        let observed = Observation { demotion: Some(demotion), ..observation(cluster("a", "demoted:run"), standby()) };
        assert_eq!((observed.source_role(), situation(&observed)), (Some(source), expected));
        let is_abandon_advised = advise(&observed.state()).steps().any(|step| step.action == Action::Abandon);
        assert_eq!(is_abandon_advised, demotion == Demotion::Abandoned);
    }
}

#[test]
fn old_primary_that_returns_as_a_standby_is_no_longer_a_second_primary() {
    let promoted = cluster("b", "primary").copied("a", 90).promoted(50, 1);
    let split = observation(cluster("a", ""), promoted.clone());
    assert_eq!((situation(&split), split.source_role()), (Situation::TwoPrimaries(Side::Standby), None));
    assert_eq!(Side::BOTH.map(|side| split.divergence(side)), [Some(90), Some(1)]);

    let rejoined = ObservedCluster { id: "a".parse().unwrap(), ..standby().copied("b", 100) };
    assert!(promoted.is_followed_by(&rejoined) && !rejoined.is_followed_by(&promoted));
    assert_eq!(situation(&observation(rejoined, promoted)), Situation::Reversed);
}

#[test]
fn running_synchronizer_that_is_cut_off_from_a_live_primary_is_stalled() {
    let observed = observation(cluster("a", ""), standby());
    assert_eq!(situation(&observed), Situation::Unmonitored);
    assert_eq!(situation(&Observation { now_ms: UnixMs(62_000), ..observed }), Situation::Stalled);
}

#[test]
fn reclaim_overrides_the_promotion_that_it_names() {
    let mut reclaimed = cluster("a", "primary");
    reclaimed.record.reclaim = fact(Reclaim::new("run", "ada", UnixMs(2)), 95);
    let state = observation(reclaimed, cluster("b", "primary").copied("a", 90).promoted(50, 1)).state();
    assert_eq!(state.clusters.map(|cluster| cluster.unwrap().is_overridden), Sides { primary: false, standby: true });
}

#[test]
fn pair_is_protected_only_if_a_failover_needs_no_flag() {
    let keys = |count| Keys { count, first: Vec::new() };
    let mut protected = 0;
    for phase in [Phase::FirstSync, Phase::Resync, Phase::Streaming] {
        for case in 0..32 {
            let [has_result, is_old, unproved, missed, mismatched] = [0, 1, 2, 3, 4].map(|bit| case >> bit & 1);
            let now_ms = UnixMs(1_000 + is_old * 3_600_000);
            let mut cluster = standby();
            let last = Checkpoint { phase, ..cluster.record.checkpoint.known().unwrap() };
            let result = CheckRecord {
                format: CheckRecord::FORMAT,
                primary: last.primary,
                ended_ms: UnixMs(1_000),
                took_ms: 1,
                basis: Basis::Checkpoint,
                synchronizer: true,
                primary_revision: last.revision,
                primary_head: last.revision,
                standby_revision: StandbyRevision(50),
                keys: 5,
                unproved,
                undecryptable: 0,
                missed: keys(missed),
                surplus: keys(0),
                mismatched: keys(mismatched),
            };
            let comparison = (has_result == 1).then(|| result.comparison());
            cluster.record.checkpoint = fact(last, 1);
            cluster.record.verdict = if has_result == 1 { fact(result, 60) } else { Fact::No };
            cluster.record.primary_contact.as_mut().unwrap().at_ms = now_ms;

            let observed = Observation { now_ms, ..observation(self::cluster("a", ""), cluster) };
            let failover = Risks::of_standby(phase, comparison.as_ref(), Some(now_ms), true).decide(Consent::default());
            let is_protected = advise(&observed.state()).is_protected;
            assert_eq!(is_protected, failover.is_ok(), "{phase:?} {case:05b}: {failover:?}");
            protected += u32::from(is_protected);
        }
    }
    assert_eq!(protected, 1);
}
