//! Reads the state of both etcds every two seconds.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use common_etcd::Replaced;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, Phase, PrimaryContact};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::compare::check::SourceRole;
use etcd_sync_model::journal::Loss;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_model::status::{GuardStatus, GuardStatusJson, Head, StandbyStatus};
use etcd_sync_model::workloads::WorkloadReport;
use etcd_sync_pair::cluster::headroom;
use etcd_sync_pair::lag::Lag;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::record::reversed::is_replicating_in_reverse;
use etcd_sync_pair::record::role::role;
use etcd_sync_pair::situation::Observer;
use etcd_sync_pair::starting::StartWatch;
use etcd_sync_pair::status::{ANSWER_TIMEOUT, read_primary_status, read_standby_status};
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::board::StatusBoard;
use crate::flags::MonitorConfig;
use crate::view;

const INTERVAL: Duration = Duration::from_secs(2);

/// Time limit for computing the advice. It must exceed the observer's own timeout for an unresponsive cluster.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(6);

/// How often the compact revision of the primary is searched.
const HEADROOM_INTERVAL: Duration = Duration::from_secs(10);

/// The old primary counts as active if it was written within this time. A running API server renews leases more often.
const WRITES_WITHIN: Duration = Duration::from_secs(60);

/// Polls both clusters until one's cluster ID changes, which requires a new process.
pub async fn run(pair: Pair, config: Arc<MonitorConfig>, board: Arc<StatusBoard>) -> Replaced {
    let began = Instant::now();
    let mut seen = ObserverState::default();
    let mut observer = Observer::for_server(&config.shared, pair.clone());
    let search = Arc::new(CompactionSearch::default());
    tokio::spawn(search_compact_revision(pair.clone(), Arc::clone(&config), Arc::clone(&search)));
    let encryption = config.shared.encryption_or_none();
    let mut start = StartWatch::new(&pair, &config.shared.scope, &encryption);
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let started = Instant::now();
        // Read concurrently, because the dashboard treats a long silence as a lost connection.
        let read_start = async { if seen.is_promoted() { start.report().await } else { Ok(None) } };
        let (primary, standby, advice, workloads) = tokio::join!(
            read_primary_status(&pair, ANSWER_TIMEOUT),
            Box::pin(read_standby_status(&pair, &config.shared.scope, &encryption, ANSWER_TIMEOUT)),
            timeout(ADVICE_TIMEOUT, observer.report()),
            Box::pin(read_within(ANSWER_TIMEOUT, read_start))
        );
        if let Some(replaced) = pair.primary.replaced().or_else(|| pair.standby.replaced()) {
            return replaced;
        }
        let read = standby.as_ref().ok();
        if let Some(standby) = read {
            board.on_record(&standby.record);
        }
        let guards = read.and_then(|standby| standby.guards.as_ref().ok()).map(GuardStatus::json).unwrap_or_default();
        let rewind = read.and_then(|standby| standby.rewind.clone().ok());
        let former_role = primary.as_ref().ok().map(|primary| primary.former_role.clone());
        seen.update_primary(began.elapsed(), primary.map(|primary| primary.head));
        seen.standby(standby);
        // After a promotion: the old primary may have become the standby of this cluster.
        if seen.is_promoted() && seen.primary.reachable {
            seen.old_role = read_within(ANSWER_TIMEOUT, role(&pair.primary)).await.ok();
        }
        // Check every cluster that is not a standby, because a primary has no role key before the first switch.
        let is_standby = seen.standby.role.as_deref() == Some("standby");
        seen.is_reversed = if seen.primary.reachable && !is_standby {
            read_within(ANSWER_TIMEOUT, is_replicating_in_reverse(&pair)).await.ok()
        } else {
            Some(false)
        };
        if seen.is_reversed == Some(true) {
            seen.standby.role = Some("primary".to_owned());
        }
        seen.update_source_role(former_role.filter(|_| is_standby).map(|read| match read {
            Ok(None) => SourceRole::NotDemoted,
            Ok(Some(_)) => SourceRole::Demoted,
            Err(error) => SourceRole::Unknown(error.to_string()),
        }));
        seen.compacted = search.exchange(seen.streaming_revision);
        let advice = advice.ok();
        let state = advice.as_ref().map(|advice| advice.situation.name());
        let protected = advice.as_ref().map(|advice| advice.protected);
        // A comparison that cannot be stored does not help a failover.
        let is_unrecorded = protected == Some(false) && board.result_writer.has_failed();
        let situation = advice.filter(|advice| advice.is_beyond_comparison() || is_unrecorded);
        let workloads = workloads.ok().flatten().map(WorkloadReport::without_messages);
        let observed =
            view::Observed { situation, state, protected, guards, rewind, workloads, ..seen.view(began.elapsed()) };
        board.record_observation(observed, started);
    }
}

/// Input and result of the search for the compact revision of the primary.
#[derive(Default)]
struct CompactionSearch {
    /// The checkpoint to search back from.
    checkpoint: Mutex<Option<PrimaryRevision>>,
    compacted: Mutex<Option<PrimaryRevision>>,
}

impl CompactionSearch {
    fn exchange(&self, checkpoint: Option<PrimaryRevision>) -> Option<PrimaryRevision> {
        *lock(&self.checkpoint) = checkpoint;
        *lock(&self.compacted)
    }
}

/// Searches for the compact revision in its own task, because the first search takes many sequential reads.
async fn search_compact_revision(pair: Pair, config: Arc<MonitorConfig>, search: Arc<CompactionSearch>) {
    let key = config.shared.scope.covering_range().start;
    let mut ticks = interval(HEADROOM_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut known = 0;
    loop {
        // Wait for a checkpoint before taking a tick, so that the first search does not wait for a whole interval.
        let checkpoint = *lock(&search.checkpoint);
        let Some(checkpoint) = checkpoint else {
            tokio::time::sleep(INTERVAL).await;
            continue;
        };
        ticks.tick().await;
        let compacted = headroom::find_compact_revision(&pair.primary, key.clone(), known, checkpoint.get()).await;
        known = compacted.unwrap_or(0);
        *lock(&search.compacted) = compacted.map(PrimaryRevision);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The state accumulated from all observations.
#[derive(Default)]
struct ObserverState {
    primary: view::Primary,
    standby: view::Standby,
    lag: Lag,
    /// The checkpoint's revision while the standby is streaming.
    streaming_revision: Option<PrimaryRevision>,
    /// The primary that the standby was synchronized from.
    recorded_primary_id: Option<ClusterId>,
    compacted: Option<PrimaryRevision>,
    /// When the primary's revision last increased.
    primary_written_at: Option<Duration>,
    /// The role of the old primary; `None`: not known, or not asked.
    old_role: Option<Role>,
    /// Whether the other cluster is this one's standby.
    is_reversed: Option<bool>,
    source_role: Option<SourceRole>,
    /// The possible loss according to the standby's record, while it is streaming.
    loss: Option<Loss>,
}

impl ObserverState {
    fn is_promoted(&self) -> bool {
        self.standby.role.as_deref() == Some("primary")
    }

    /// Updates the source's role. A known demotion is kept while the role is unreadable, so that shutting down a
    /// demoted cluster does not suggest a failover.
    fn update_source_role(&mut self, read: Option<SourceRole>) {
        let is_standby = self.standby.role.as_deref() == Some("standby");
        let is_role_unknown = matches!(read, None | Some(SourceRole::Unknown(_)));
        if !(is_standby && is_role_unknown && self.source_role == Some(SourceRole::Demoted)) {
            self.source_role = read;
        }
    }

    fn possible_loss(&self) -> Option<view::PossibleLoss> {
        let mut loss = self.loss.clone().filter(|_| !self.primary.reachable)?;
        if let Some(revision) = self.primary.revision.filter(|_| self.primary.cluster == self.recorded_primary_id) {
            loss.observe_primary(PrimaryContact {
                revision: PrimaryRevision(revision),
                at_ms: loss.now_ms,
                stalled: false,
            });
        }
        // While replication is paused, 0 means unknown, because the leader may not have recorded the last writes.
        let known_revisions = loss.revisions_behind().filter(|known| *known > 0 || self.standby.paused.is_none());
        Some(view::PossibleLoss {
            after_revision: loss.applied_revision - i64::from(loss.offset > 0),
            after_ms: loss.seen.filter(|_| known_revisions == Some(0)).map(|contact| contact.at_ms),
            known_revisions,
        })
    }

    fn update_primary(&mut self, now: Duration, response: Result<Head, ReadError>) {
        self.primary.reachable = response.is_ok();
        self.primary.unread_because = response.is_err().then_some(view::UnreadCause::Unreachable);
        match response {
            Ok(head) => {
                let cluster = Some(head.cluster);
                if self.primary.cluster != cluster {
                    self.lag = Lag::default();
                    self.compacted = None;
                }
                self.lag.record_head(now, head.revision);
                if self.primary.revision.is_some_and(|before| before < head.revision.get()) {
                    self.primary_written_at = Some(now);
                }
                self.primary.error = None;
                self.primary.cluster = cluster;
                self.primary.revision = Some(head.revision.get());
            }
            Err(error) => self.primary.error = Some(error.to_string()),
        }
    }

    fn standby(&mut self, response: Result<StandbyStatus, ReadError>) {
        let StandbyStatus { cluster, record, .. } = match response {
            Ok(response) => response,
            Err(error) => {
                self.standby.reachable = false;
                self.standby.error = Some(error.to_string());
                return;
            }
        };
        let checkpoint = record.checkpoint.get();
        self.standby = view::Standby {
            reachable: true,
            error: checkpoint.as_ref().err().map(ToString::to_string),
            cluster: Some(cluster),
            revision: Some(record.revision.get()),
            ..standby(&record, checkpoint.as_ref().ok().and_then(Option::as_ref))
        };
        let recorded = checkpoint.as_ref().ok().and_then(Option::as_ref).map(|checkpoint| checkpoint.primary);
        self.recorded_primary_id = recorded;
        let streaming = checkpoint.ok().flatten().filter(|checkpoint| checkpoint.phase == Phase::Streaming);
        self.streaming_revision = streaming.as_ref().map(|checkpoint| checkpoint.revision);
        self.loss = streaming.map(|checkpoint| Loss::new(&checkpoint, record.primary_contact.clone(), now_ms()));
        self.lag.record_applied(self.streaming_revision.unwrap_or(PrimaryRevision::ZERO));
    }

    fn view(&mut self, now: Duration) -> view::Observed {
        self.primary.compacted_revision = self.compacted;
        if let (Some(found), Some(recorded)) = (&self.primary.cluster, &self.recorded_primary_id)
            && found != recorded
            && self.primary.reachable
        {
            self.primary.reachable = false;
            self.primary.unread_because = Some(view::UnreadCause::OtherCluster);
            self.primary.error = Some(format!(
                "it answers, but it is cluster {found}, and the standby was synchronized from cluster {recorded}: check \
                 --primary-endpoints"
            ));
        }
        let known = self.streaming_revision.is_some() && self.standby.reachable;
        let time = self.lag.time(now).filter(|_| known);
        let headroom = self.streaming_revision.zip(self.compacted).filter(|_| known && self.primary.reachable);
        let (revisions, left) = headroom.map(|(at, compacted)| self.lag.headroom(compacted, at)).unzip();
        let writes = self.primary_written_at.is_some_and(|at| now.saturating_sub(at) < WRITES_WITHIN);
        let old_role = self.old_role.as_ref().filter(|_| self.primary.reachable);
        let old_primary_writes =
            if self.is_promoted() { old_role.map(|role| writes && *role != Role::Standby) } else { Some(false) };
        view::Observed {
            old_primary_writes,
            followed: self.is_reversed,
            source_role: self.source_role.clone(),
            loss: self.possible_loss(),
            situation: None,
            state: None,
            protected: None,
            guards: GuardStatusJson::default(),
            rewind: None,
            workloads: None,
            at_ms: now_ms(),
            primary: self.primary.clone(),
            standby: self.standby.clone(),
            lag: view::Lag {
                revisions: self.lag.revisions().filter(|_| known && self.primary.reachable),
                seconds: time.map(|time| time.as_secs_f64()),
            },
            headroom: view::Headroom { revisions, seconds: left.flatten().map(|left| left.as_secs_f64()) },
        }
    }
}

fn standby(record: &ClusterSnapshot, checkpoint: Option<&Checkpoint>) -> view::Standby {
    let leader = record.candidates.first();
    let copied = record.copy_progress().filter(|_| checkpoint.is_none_or(|at| at.phase != Phase::Streaming));
    let paused = record.condition.as_ref().map(|condition| view::Paused {
        why: condition.paused.clone(),
        since_ms: condition.since_ms,
        holder: condition.holder.clone(),
    });
    view::Standby {
        role: record.role_entry.as_ref().map(|kv| printable(&kv.value)),
        phase: checkpoint.map(|checkpoint| checkpoint.phase.name()),
        leader: leader.map(|leader| leader.holder.clone()),
        epoch: leader.map(|leader| leader.epoch),
        candidates: record.candidates.iter().skip(1).map(|other| other.holder.clone()).collect(),
        paused,
        checkpoint: checkpoint
            .map(|checkpoint| view::CheckpointView { revision: checkpoint.revision, written_ms: checkpoint.at_ms }),
        copied: copied
            .and_then(|copied| Some(view::Copied { done: copied["done"].as_u64()?, total: copied["total"].as_u64()? })),
        primary_contact_ms: record.primary_contact.as_ref().map(|contact| contact.at_ms),
        open_run: record.open_run.is_some(),
        ..view::Standby::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_text::UnixMs;
    use etcd_sync_core::etcd::kv::Revision;

    fn identity(cluster_id: u64, revision: Revision) -> Result<Head, ReadError> {
        Ok(Head { cluster: ClusterId(cluster_id), revision: PrimaryRevision(revision) })
    }

    #[test]
    fn unreachable_cluster_keeps_its_last_state_and_has_no_revision_lag() {
        let mut seen = ObserverState::default();
        let at = Duration::from_secs;
        seen.update_primary(at(0), identity(7, 98));
        seen.streaming_revision = Some(PrimaryRevision(98));
        seen.standby.reachable = true;
        seen.lag.record_applied(PrimaryRevision(98));
        seen.update_primary(at(1), identity(7, 100));
        assert_eq!(seen.view(at(1)).lag.revisions, Some(2));
        seen.update_primary(at(3), Err(ReadError::Failed("gone".into())));
        let view = seen.view(at(9));
        assert_eq!((view.primary.reachable, view.primary.revision), (false, Some(100)));
        assert_eq!((view.lag.revisions, view.lag.seconds), (None, Some(8.0)));
        seen.standby(Err(ReadError::Failed("gone".into())));
        assert_eq!(seen.view(at(9)).lag.seconds, None);
    }

    #[test]
    fn cause_of_an_unread_primary_tells_another_cluster_from_an_outage() {
        let mut seen = ObserverState { recorded_primary_id: Some(ClusterId(7)), ..ObserverState::default() };
        let outage = Err(ReadError::Failed("it answers with an error".into()));
        let causes = [identity(7, 1), identity(8, 1), outage, identity(7, 1)].map(|answer| {
            seen.update_primary(Duration::ZERO, answer);
            serde_json::json!(seen.view(Duration::ZERO).primary)["unreadBecause"].as_str().map(str::to_owned)
        });
        assert_eq!(causes, [None, Some("other-cluster".into()), Some("unreachable".into()), None]);
    }

    #[test]
    fn writes_to_the_old_primary_are_reported_until_it_is_a_standby() {
        let at = Duration::from_secs;
        let mut seen = ObserverState { old_role: Some(Role::None), ..ObserverState::default() };
        seen.standby.role = Some("primary".into());
        seen.standby.reachable = true;
        seen.update_primary(at(0), identity(7, 100));
        assert_eq!(seen.view(at(0)).old_primary_writes, Some(false), "it only answers");
        seen.update_primary(at(2), identity(7, 101));
        assert_eq!([2, 90].map(|now| seen.view(at(now)).old_primary_writes), [Some(true), Some(false)]);
        seen.old_role = Some(Role::Standby);
        assert_eq!(seen.view(at(2)).old_primary_writes, Some(false));
        seen.update_primary(at(4), Err(ReadError::Failed("gone".into())));
        assert_eq!(seen.view(at(4)).old_primary_writes, None, "nobody can tell");
    }

    #[test]
    fn source_is_still_reported_as_demoted_while_its_role_is_unreadable() {
        let mut seen = ObserverState::default();
        seen.standby.role = Some("standby".into());
        for read in [Some(SourceRole::Demoted), Some(SourceRole::Unknown("gone".into())), None] {
            seen.update_source_role(read);
            assert_eq!(seen.source_role, Some(SourceRole::Demoted));
        }
        seen.update_source_role(Some(SourceRole::NotDemoted));
        assert_eq!(seen.source_role, Some(SourceRole::NotDemoted));
        seen.update_source_role(None);
        assert_eq!(seen.source_role, None);
    }

    #[test]
    fn data_loss_window_is_reported_only_if_the_standby_had_caught_up() {
        let loss = Loss {
            applied_revision: PrimaryRevision(98),
            offset: 0,
            phase: Phase::Streaming,
            applied_ms: UnixMs(4_000),
            seen: Some(PrimaryContact { revision: PrimaryRevision(98), at_ms: UnixMs(5_000), stalled: false }),
            compared: None,
            is_rewound: false,
            now_ms: UnixMs(9_000),
        };
        for (head, after_ms, known) in [(98, Some(5_000), 0), (100, None, 2)] {
            let mut seen = ObserverState {
                recorded_primary_id: Some(ClusterId(0x7)),
                loss: Some(loss.clone()),
                ..ObserverState::default()
            };
            seen.update_primary(Duration::ZERO, identity(7, head));
            assert_eq!(seen.possible_loss(), None);
            seen.update_primary(Duration::ZERO, Err(ReadError::Failed("gone".into())));
            let expected = view::PossibleLoss {
                after_revision: PrimaryRevision(98),
                after_ms: after_ms.map(UnixMs),
                known_revisions: Some(known),
            };
            assert_eq!(seen.possible_loss(), Some(expected));
        }
    }

    #[test]
    fn changed_primary_cluster_id_resets_the_measurements() {
        let mut seen = ObserverState { recorded_primary_id: Some(ClusterId(0x7)), ..ObserverState::default() };
        seen.update_primary(Duration::ZERO, identity(7, 100));
        assert!(seen.view(Duration::ZERO).primary.reachable);
        seen.compacted = Some(PrimaryRevision(50));
        seen.update_primary(Duration::ZERO, identity(8, 200));
        assert_eq!((seen.compacted, seen.lag.revisions()), (None, Some(200)));
        let primary = seen.view(Duration::ZERO).primary;
        assert!(!primary.reachable && primary.error.is_some_and(|error| error.contains("it is cluster 8")));
    }
}
