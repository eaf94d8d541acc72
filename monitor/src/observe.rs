//! Observes the pair every two seconds.

use std::sync::Arc;
use std::time::{Duration, Instant};

use common_etcd::Replaced;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::workloads::WorkloadReport;
use etcd_sync_pair::cluster::headroom::find_compact_revision;
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::observe::{ANSWER_TIMEOUT, RECORD_TIMEOUT, observe_within};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::situation::Observer;
use etcd_sync_pair::starting::StartWatch;
use etcd_sync_pair::undo_log::reach;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::board::StatusBoard;
use crate::flags::MonitorConfig;
use crate::memory::Memory;
use crate::view;

const INTERVAL: Duration = Duration::from_secs(2);

/// Time limit for the reads that only the advice needs.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(6);

/// How often the compact revision of the primary is searched.
const HEADROOM_INTERVAL: Duration = Duration::from_secs(10);

/// Polls both clusters until one's cluster ID changes, which requires a new process.
pub async fn run(pair: Pair, config: Arc<MonitorConfig>, board: Arc<StatusBoard>) -> Replaced {
    let began = Instant::now();
    let scope = &config.shared.scope;
    let mut memory = Memory::default();
    let mut observer = Observer::for_server(&config.shared, pair.clone());
    let checkpoint = watch::Sender::new(None);
    let compacted = search_compact_revision(&pair, &config, checkpoint.subscribe());
    let encryption = config.shared.encryption_or_none();
    let mut start = StartWatch::new(&pair, scope, &encryption);
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let started = Instant::now();
        let observation = Box::pin(observe_within(&pair, ANSWER_TIMEOUT, RECORD_TIMEOUT)).await;
        if let Some(replaced) = pair.primary.replaced().or_else(|| pair.standby.replaced()) {
            return replaced;
        }
        memory.update(&observation, began.elapsed());
        checkpoint.send_replace(memory.applied());
        let observed = memory.view(&observation, *compacted.borrow(), began.elapsed());

        let record = observation.record(Side::Standby);
        let guards = record.map(|_| Guards::new(&pair.standby, &pair.keys, &encryption, scope));
        let start = record.filter(|record| record.role() == Role::Primary).map(|_| &mut start);
        // Read concurrently, because the dashboard treats a long silence as a lost connection.
        let (advice, guards, rewind, workloads) = tokio::join!(
            timeout(ADVICE_TIMEOUT, observer.report_of(&observation)),
            Box::pin(async { read_within(ANSWER_TIMEOUT, guards?.read()).await.ok() }),
            Box::pin(async { read_within(ANSWER_TIMEOUT, reach(&pair.standby, &pair.keys, record?)).await.ok() }),
            Box::pin(async { read_within(ANSWER_TIMEOUT, start?.report()).await.ok()? })
        );
        if let Some(record) = record {
            board.on_record(record);
        }
        let guards = guards.map(|guards| guards.json()).unwrap_or_default();
        let advice = advice.ok();
        let state = advice.as_ref().map(|advice| advice.situation.name());
        let protected = advice.as_ref().map(|advice| advice.protected);
        // A comparison that cannot be stored does not help a failover.
        let is_unrecorded = protected == Some(false) && board.result_writer.has_failed();
        let situation = advice.clone().filter(|advice| advice.is_beyond_comparison() || is_unrecorded);
        let workloads = workloads.map(WorkloadReport::without_messages);
        let observed = view::Observed { advice, situation, state, protected, guards, rewind, workloads, ..observed };
        board.record_observation(observed, started);
    }
}

/// Searches back from the checkpoint in its own task, because the first search takes many sequential reads.
fn search_compact_revision(
    pair: &Pair,
    config: &MonitorConfig,
    mut checkpoint: watch::Receiver<Option<PrimaryRevision>>,
) -> watch::Receiver<Option<PrimaryRevision>> {
    let primary = pair.primary.clone();
    let key = config.shared.scope.covering_range().start;
    let (sender, receiver) = watch::channel(None);
    tokio::spawn(async move {
        let mut compacted = None;
        while let Some(from) = checkpoint.wait_for(Option::is_some).await.ok().and_then(|from| *from) {
            compacted = find_compact_revision(&primary, key.clone(), compacted.unwrap_or(0), from.get()).await;
            sender.send_replace(compacted.map(PrimaryRevision));
            sleep(HEADROOM_INTERVAL).await;
        }
    });
    receiver
}
