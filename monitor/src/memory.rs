//! Turns the observations of the pair into the monitor's view.

use std::time::Duration;

use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::PrimaryContact;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::compare::check::SourceRole;
use etcd_sync_model::journal::Loss;
use etcd_sync_model::observation::{Observation, ObservedCluster};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_model::status::Head;
use etcd_sync_pair::lag::Lag;

use crate::view::{self, UnreadCause};

/// The old primary counts as active if it was written within this time. A running API server renews leases more often.
const WRITES_WITHIN: Duration = Duration::from_secs(60);

/// The facts that one observation cannot show: trends, and the last state of a cluster that no longer answers.
#[derive(Default)]
pub struct Memory {
    head: Option<Head>,
    standby: Option<ObservedCluster>,
    lag: Lag,
    /// The time at which the primary's revision last increased.
    written_at: Option<Duration>,
    source_role: Option<SourceRole>,
}

impl Memory {
    /// Adds an observation. `now` is the time of a monotonic clock.
    pub fn update(&mut self, observation: &Observation, now: Duration) {
        if let Ok(head) = observation.head {
            self.lag.record_head(now, head.revision);
            if self.head.replace(head).is_some_and(|before| before.revision < head.revision) {
                self.written_at = Some(now);
            }
        }
        if let Some(standby) = observation.cluster(Side::Standby) {
            self.standby = Some(standby.clone());
            self.lag.record_applied(self.applied().unwrap_or(PrimaryRevision::ZERO));
        }
        let do_both_answer = observation.head.is_ok() && observation.clusters.standby.is_ok();
        let source_role = observation.source_role().filter(|_| do_both_answer);
        // Keep a demotion while the role is unreadable, so that the cluster's shutdown does not suggest a failover.
        let is_unknown = self.is_standby() && matches!(source_role, None | Some(SourceRole::Unknown(_)));
        if !is_unknown || self.source_role != Some(SourceRole::Demoted) {
            self.source_role = source_role;
        }
    }

    /// The checkpoint's revision while the standby is streaming.
    pub fn applied(&self) -> Option<PrimaryRevision> {
        Some(self.record()?.streaming()?.revision)
    }

    /// The view of the last observation, without the fields that need more reads.
    pub fn view(&self, observation: &Observation, compacted: Option<PrimaryRevision>, now: Duration) -> view::Observed {
        let primary = self.primary(observation, compacted);
        let mut standby = self.standby.as_ref().map(standby).unwrap_or_default();
        if let Err(error) = &observation.clusters.standby {
            standby = view::Standby { reachable: false, error: Some(error.to_string()), ..standby };
        }
        let other = observation.cluster(Side::Primary);
        let followed = match observation.cluster(Side::Standby).zip(other) {
            Some((this, other)) => Some(this.is_followed_by(other)),
            None => (self.is_standby() || observation.head.is_err()).then_some(false),
        };
        // A primary has no role key before the first switch.
        if followed == Some(true) {
            standby.role = Some(Role::Primary);
        }
        let is_written = self.written_at.is_some_and(|at| now.saturating_sub(at) < WRITES_WITHIN);
        let old_primary_writes = match standby.role {
            Some(Role::Primary) => {
                other.filter(|_| primary.reachable).map(|old| is_written && old.role() != Role::Standby)
            }
            _ => Some(false),
        };
        let applied = self.applied().filter(|_| standby.reachable);
        let compared = applied.filter(|_| primary.reachable);
        let (revisions, left) = compacted.zip(compared).map(|(compacted, at)| self.lag.headroom(compacted, at)).unzip();
        view::Observed {
            at_ms: observation.now_ms,
            lag: view::Lag {
                revisions: compared.and(self.lag.revisions()),
                seconds: applied.and(self.lag.time(now)).map(|time| time.as_secs_f64()),
            },
            headroom: view::Headroom { revisions, seconds: left.flatten().map(|left| left.as_secs_f64()) },
            old_primary_writes,
            followed,
            source_role: self.source_role.clone(),
            loss: self.possible_loss(observation).filter(|_| !primary.reachable),
            primary,
            standby,
            ..view::Observed::default()
        }
    }

    fn record(&self) -> Option<&ClusterSnapshot> {
        self.standby.as_ref().map(|standby| &standby.record)
    }

    fn is_standby(&self) -> bool {
        self.record().is_some_and(|record| record.role() == Role::Standby)
    }

    fn primary(&self, observation: &Observation, compacted: Option<PrimaryRevision>) -> view::Primary {
        let recorded = self.record().and_then(ClusterSnapshot::known_checkpoint).map(|checkpoint| checkpoint.primary);
        let (unread_because, error) = match (&observation.head, recorded) {
            (Err(error), _) => (Some(UnreadCause::Unreachable), Some(error.to_string())),
            (Ok(Head { cluster: found, .. }), Some(recorded)) if *found != recorded => {
                let error = format!(
                    "it answers, but it is cluster {found}, and the standby was synchronized from cluster {recorded}: \
                     check --primary-endpoints"
                );
                (Some(UnreadCause::OtherCluster), Some(error))
            }
            (Ok(_), _) => (None, None),
        };
        view::Primary {
            reachable: error.is_none(),
            unread_because,
            error,
            cluster: self.head.map(|head| head.cluster),
            revision: self.head.map(|head| head.revision.get()),
            compacted_revision: compacted,
        }
    }

    fn possible_loss(&self, observation: &Observation) -> Option<view::PossibleLoss> {
        let record = self.record()?;
        let checkpoint = record.streaming()?;
        let mut loss = Loss::new(checkpoint, record.primary_contact.clone(), observation.now_ms);
        if let Some(Head { revision, .. }) = self.head.filter(|head| head.cluster == checkpoint.primary) {
            loss.observe_primary(PrimaryContact { revision, at_ms: observation.now_ms, stalled: false });
        }
        // While replication is paused, 0 means unknown, because the leader may not have recorded the last writes.
        let known_revisions = loss.revisions_behind().filter(|known| *known > 0 || record.condition.is_none());
        Some(view::PossibleLoss {
            after_revision: checkpoint.applied(),
            after_ms: loss.seen.filter(|_| known_revisions == Some(0)).map(|contact| contact.at_ms),
            known_revisions,
        })
    }
}

fn standby(ObservedCluster { id, record, open_run }: &ObservedCluster) -> view::Standby {
    let checkpoint = record.known_checkpoint();
    let leader = record.candidates.first();
    let copied = record.copy_progress().filter(|_| record.streaming().is_none());
    view::Standby {
        reachable: true,
        error: record.checkpoint.problem().map(|problem| problem.to_string()),
        cluster: Some(*id),
        revision: Some(record.revision.get()),
        role: Some(record.role()),
        phase: checkpoint.map(|checkpoint| checkpoint.phase.name()),
        leader: leader.map(|leader| leader.holder.clone()),
        epoch: leader.map(|leader| leader.epoch),
        candidates: record.candidates.iter().skip(1).map(|other| other.holder.clone()).collect(),
        paused: record.condition.clone().map(|pause| view::Paused {
            why: pause.paused,
            since_ms: pause.since_ms,
            holder: pause.holder,
        }),
        checkpoint: checkpoint.map(|last| view::CheckpointView { revision: last.revision, written_ms: last.at_ms }),
        copied: copied
            .and_then(|copied| Some(view::Copied { done: copied["done"].as_u64()?, total: copied["total"].as_u64()? })),
        primary_contact_ms: record.primary_contact.as_ref().map(|contact| contact.at_ms),
        open_run: open_run.is_some(),
    }
}

#[cfg(test)]
mod tests {
    use common_text::UnixMs;
    use etcd_sync_core::etcd::cluster_id::ClusterId;
    use etcd_sync_core::etcd::kv::{KeyValue, Revision};
    use etcd_sync_core::link::fact::Fact;
    use etcd_sync_core::link::fixture::checkpoint;
    use etcd_sync_core::link::side::Sides;
    use etcd_sync_core::link::state::Checkpoint;
    use etcd_sync_core::revision::StandbyRevision;
    use etcd_sync_model::observation::Demotion;
    use etcd_sync_model::read_error::ReadError;
    use serde_json::json;

    use super::*;

    type Reading = Result<ObservedCluster, ReadError>;

    const DOWN: Reading = Err(ReadError::TimedOut(Duration::from_secs(3)));

    fn entry(value: &'static str) -> Option<KeyValue> {
        let entry = KeyValue { key: "key".into(), value: value.into(), create_revision: 1, mod_revision: 1, lease: 0 };
        (!value.is_empty()).then_some(entry)
    }

    fn cluster(id: u64, role: &'static str, revision: Revision) -> Reading {
        let revision = StandbyRevision(revision);
        let record = ClusterSnapshot { revision, role_entry: entry(role), ..ClusterSnapshot::default() };
        Ok(ObservedCluster { id: ClusterId(id), record, open_run: None })
    }

    /// A cluster that has copied revision 98 of the cluster 7.
    fn copy(role: &'static str) -> Reading {
        let revision = PrimaryRevision(98);
        let mut copy = cluster(1, role, 40)?;
        let last = Checkpoint { primary: ClusterId(7), revision, ..checkpoint() };
        copy.record.checkpoint = Fact::decode(entry("checkpoint"), |_| Ok(last));
        copy.record.primary_contact = Some(PrimaryContact { revision, at_ms: UnixMs(5_000), stalled: false });
        Ok(copy)
    }

    fn tick(memory: &mut Memory, seconds: u64, primary: Reading, standby: Reading) -> view::Observed {
        let is_demoted = primary.as_ref().is_ok_and(|primary| matches!(primary.role(), Role::Demoted { .. }));
        let observation = Observation {
            head: primary.clone().map(|primary| primary.head()),
            clusters: Sides { primary, standby },
            demotion: is_demoted.then_some(Demotion::ForOther),
            now_ms: UnixMs(9_000),
        };
        memory.update(&observation, Duration::from_secs(seconds));
        memory.view(&observation, None, Duration::from_secs(seconds))
    }

    #[test]
    fn unreachable_cluster_keeps_its_last_state_and_has_no_revision_lag() {
        let memory = &mut Memory::default();
        tick(memory, 0, cluster(7, "", 98), copy("standby"));
        assert_eq!(tick(memory, 1, cluster(7, "", 100), copy("standby")).lag.revisions, Some(2));
        let view = tick(memory, 9, DOWN, copy("standby"));
        assert_eq!((view.primary.reachable, view.primary.revision), (false, Some(100)));
        assert_eq!((view.lag.revisions, view.lag.seconds), (None, Some(8.0)));
        let view = tick(memory, 9, DOWN, DOWN);
        assert_eq!((view.standby.reachable, view.standby.role, view.lag.seconds), (false, Some(Role::Standby), None));
    }

    #[test]
    fn cause_of_an_unread_primary_tells_another_cluster_from_an_outage() {
        let memory = &mut Memory::default();
        let views = [cluster(7, "", 1), cluster(8, "", 1), DOWN, cluster(7, "", 1)]
            .map(|primary| json!(tick(memory, 0, primary, copy("standby")).primary));
        assert!(views[1]["error"].as_str().is_some_and(|error| error.contains("it is cluster 8")));
        assert_eq!(
            json!(views.map(|view| view["unreadBecause"].clone())),
            json!([null, "other-cluster", "unreachable", null])
        );
    }

    #[test]
    fn writes_to_the_old_primary_are_reported_until_it_is_a_standby() {
        let memory = &mut Memory::default();
        let mut writes = |seconds, old| tick(memory, seconds, old, copy("primary")).old_primary_writes;
        assert_eq!(writes(0, cluster(7, "", 100)), Some(false), "it only answers");
        assert_eq!([2, 90].map(|now| writes(now, cluster(7, "", 101))), [Some(true), Some(false)]);
        assert_eq!(writes(92, cluster(7, "standby", 102)), Some(false));
        assert_eq!(writes(94, DOWN), None, "nobody can tell");
    }

    #[test]
    fn source_is_still_reported_as_demoted_while_its_role_is_unreadable() {
        let memory = &mut Memory::default();
        let demoted = cluster(7, "demoted:run", 98);
        for (primary, standby) in [(demoted.clone(), copy("standby")), (DOWN, copy("standby")), (demoted, DOWN)] {
            assert_eq!(tick(memory, 0, primary, standby).source_role, Some(SourceRole::Demoted));
        }
        assert_eq!(tick(memory, 0, cluster(7, "", 98), copy("standby")).source_role, Some(SourceRole::NotDemoted));
        assert_eq!(tick(memory, 0, DOWN, copy("standby")).source_role, None);
    }

    #[test]
    fn data_loss_window_is_reported_only_if_the_standby_had_caught_up() {
        for (head, after_ms, known) in [(98, Some(UnixMs(5_000)), 0), (100, None, 2)] {
            let memory = &mut Memory::default();
            assert_eq!(tick(memory, 0, cluster(7, "", head), copy("standby")).loss, None);
            let expected =
                view::PossibleLoss { after_revision: PrimaryRevision(98), after_ms, known_revisions: Some(known) };
            assert_eq!(tick(memory, 0, DOWN, copy("standby")).loss, Some(expected));
        }
    }

    #[test]
    fn role_is_sent_as_the_value_of_its_key() {
        for role in ["", "standby", "primary", "demoted:run", "other"] {
            let view = tick(&mut Memory::default(), 0, DOWN, copy(role));
            assert_eq!(json!(view.standby)["role"].as_str(), (!role.is_empty()).then_some(role));
        }
    }
}
