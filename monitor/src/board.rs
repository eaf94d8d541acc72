//! The monitor's shared state, which the HTTP handlers read.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use common_runtime::clock::now_ms;
use common_runtime::lock;
use common_text::UnixMs;
use etcd_sync_core::etcd::members::Agreement;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::site_names::SiteNames;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::snapshot::ClusterSnapshot;
use serde::Serialize;
use serde_json::json;
use tokio::sync::{broadcast, watch};

use crate::flags::MonitorConfig;
use crate::history::{FinishedComparison, History};
use crate::persist::ResultWriter;
use crate::view::{CheckResult, Observed, Running, Sample, State};

/// Chart points to keep: 15 minutes, at one every two seconds.
const SAMPLES_MAX: usize = 450;

/// A dashboard that lags by more events than this receives the full state again.
const EVENTS_MAX: usize = 64;

pub struct StatusBoard {
    link: String,
    names: SiteNames,
    /// The command that opens the console pod, to put before suggested commands.
    console: Option<String>,
    check_interval_ms: u64,
    started_ms: UnixMs,
    pub result_writer: ResultWriter,
    inner: Mutex<BoardState>,
    events: broadcast::Sender<Event>,
    /// The time at which the last observation began.
    observed_from: watch::Sender<Option<Instant>>,
}

#[derive(Default)]
struct BoardState {
    observed: Option<Observed>,
    samples: VecDeque<Sample>,
    /// The comparison of keys, and the deep one.
    running: [Option<Running>; 2],
    history: History,
    /// The last member consistency result of the primary and of the standby.
    members: Sides<Option<Agreement>>,
}

/// A server-sent event for open dashboards.
#[derive(Clone, Debug)]
pub struct Event {
    pub name: &'static str,
    /// One JSON document.
    pub data: Arc<str>,
}

impl StatusBoard {
    pub fn new(config: &MonitorConfig) -> Self {
        StatusBoard {
            link: config.shared.link.clone(),
            names: config.shared.names(),
            observed_from: watch::Sender::default(),
            console: config.console.clone(),
            check_interval_ms: config.args.check_interval.as_millis() as u64,
            started_ms: now_ms(),
            result_writer: ResultWriter::default(),
            inner: Mutex::default(),
            events: broadcast::Sender::new(EVENTS_MAX),
        }
    }

    pub fn subscribe(&self) -> broadcast::Receiver<Event> {
        self.events.subscribe()
    }

    /// Stores and publishes an observation of both clusters, which began at `started`.
    pub fn record_observation(&self, observed: Observed, started: Instant) {
        let sample = Sample {
            at_ms: observed.at_ms,
            lag_seconds: observed.lag.seconds,
            lag_revisions: observed.lag.revisions,
            headroom_seconds: observed.headroom.seconds,
        };
        self.publish("observed", &json!({"observed": observed, "sample": sample}));
        let mut state = lock(&self.inner);
        if state.samples.len() == SAMPLES_MAX {
            state.samples.pop_front();
        }
        state.samples.push_back(sample);
        state.observed = Some(observed);
        self.observed_from.send_replace(Some(started));
    }

    /// Waits for an observation that begins after this call. Every observation has a time limit.
    pub async fn next_observed(&self) -> Observed {
        let now = Some(Instant::now());
        // The sender belongs to `self`, so the channel stays open.
        let _ = self.observed_from.subscribe().wait_for(|started| *started >= now).await;
        self.last_observed().unwrap_or_default()
    }

    /// Applies the standby's record: a switch or a copy invalidates earlier results, and the result that a previous
    /// monitor stored is adopted.
    pub fn on_record(&self, record: &ClusterSnapshot) {
        let Ok(checkpoint) = record.checkpoint.get() else { return };
        let is_copying =
            checkpoint.as_ref().is_some_and(|at| at.phase != Phase::Streaming) && !record.candidates.is_empty();
        let valid_from = if is_copying {
            record.revision
        } else {
            StandbyRevision(record.role_entry.as_ref().map_or(0, |role| role.mod_revision))
        };
        let stored_result = record.current_verdict();
        let mut state = lock(&self.inner);
        state.history.invalidate_before(valid_from);
        if let Some(verdict) = stored_result {
            state.history.adopt_stored(&verdict);
        }
    }

    pub fn last_observed(&self) -> Option<Observed> {
        lock(&self.inner).observed.clone()
    }

    /// Stores the result of a member consistency check.
    pub fn record_members(&self, side: Side, agreement: Agreement) {
        *lock(&self.inner).members.get_mut(side) = Some(agreement);
    }

    /// Whether a cluster's members had the same data at the last check; `None` if unknown.
    pub fn members_agree(&self, side: Side) -> Option<bool> {
        match lock(&self.inner).members.get(side) {
            Some(Agreement::SingleMember | Agreement::Agree { .. }) => Some(true),
            Some(Agreement::Disagree { .. }) => Some(false),
            Some(Agreement::NotCompared(_)) | None => None,
        }
    }

    /// Stores and publishes a comparison's progress; `None` when it has ended.
    pub fn set_progress(&self, deep: bool, running: Option<Running>) {
        let running = {
            let mut state = lock(&self.inner);
            state.running[usize::from(deep)] = running;
            state.now_running()
        };
        self.publish("running", &json!({"running": running}));
    }

    /// Stores and publishes a finished comparison.
    pub fn record_result(&self, ended: FinishedComparison) -> CheckResult {
        let (result, latest) = {
            let mut state = lock(&self.inner);
            let result = state.history.add(ended).clone();
            (result, state.history.latest().cloned())
        };
        let resources = latest.as_ref().map_or(&[][..], |(_, report)| &report.resources);
        self.publish("result", &json!({"result": result, "resources": resources}));
        result
    }

    /// The whole state, as one JSON document.
    pub fn state(&self) -> String {
        let state = lock(&self.inner);
        let running = state.now_running();
        json(&State {
            version: env!("CARGO_PKG_VERSION"),
            link: &self.link,
            primary_name: self.names.primary.as_deref(),
            standby_name: self.names.standby.as_deref(),
            console: self.console.as_deref(),
            now_ms: now_ms(),
            started_ms: self.started_ms,
            check_interval_ms: self.check_interval_ms,
            observed: state.observed.as_ref(),
            samples: state.samples.iter().collect(),
            running: running.as_ref(),
            results: state.history.results().collect(),
            resources: state.history.latest().map_or(&[], |(_, report)| &report.resources),
        })
    }

    pub fn history<T>(&self, read: impl FnOnce(&History) -> T) -> T {
        read(&lock(&self.inner).history)
    }

    fn publish(&self, name: &'static str, data: &impl Serialize) {
        // Sending fails if no dashboard is open.
        let _ = self.events.send(Event { name, data: json(data).into() });
    }
}

impl BoardState {
    /// The running comparison to show on the dashboard. A deep one is preferred, because it takes longer.
    fn now_running(&self) -> Option<Running> {
        self.running[1].or(self.running[0])
    }
}

/// Serializes to one line, because a line break ends the data of a server-sent event.
pub fn json(data: &impl Serialize) -> String {
    serde_json::to_string(data).expect("views are plain data")
}
