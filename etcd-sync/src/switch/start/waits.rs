//! The two waits of a start. Both wake the controllers that lack pods.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use common_etcd::Error;
use common_kube::Cluster;
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::holds::name as namespaced_name;
use etcd_sync_model::workloads::on_primary::UnreadyOnPrimary;
use etcd_sync_model::workloads::{Cause, Group, Problem, WorkloadReport, Workloads};
use etcd_sync_pair::cluster::read::has_any;
use etcd_sync_pair::guards::pods::Waker;
use etcd_sync_pair::workloads::WorkloadReader;
use tokio::time::{Instant, sleep};

use super::backends::Backend;
use super::readmission::{Readmission, Restarts};
use super::report::WebhookDown;
use super::{Activated, Progress, PromotedPair};

/// The shortest pause between two looks. It is at least as long as the last look, so that etcd has time for the start.
const PAUSE_MIN: Duration = Duration::from_millis(300);
/// The time for the API servers to load a configuration, and for their nodes to route to a new endpoint.
const PROPAGATION: Duration = Duration::from_secs(2);
/// The time without any change after which lasting causes end the wait for the workloads.
const SETTLED: Duration = Duration::from_secs(30);
/// The same for the backends. Everything depends on them, so an autoscaler gets the time to add a node.
const BACKENDS_SETTLED: Duration = Duration::from_secs(180);
/// The time after which a pod that is not ready may lack a sidecar.
const STUCK: Duration = Duration::from_secs(30);

pub struct Waits<'a> {
    pub pair: &'a PromotedPair<'a>,
    pub reader: WorkloadReader<'a>,
    pub api_server: Option<&'a Cluster>,
    pub has_autoscaler: bool,
    pub on_primary: UnreadyOnPrimary,
    pub deadline: Instant,
    pub progress: &'a Progress,
}

/// The time since the pods last changed.
struct Stillness {
    counts: BTreeMap<Option<Cause>, usize>,
    since: Instant,
}

impl Waits<'_> {
    /// Waits until each backend has a ready endpoint, and then activates its configuration. Returns the others. Unless it
    /// `is_patient`, it looks only once.
    pub async fn for_backends(
        &mut self,
        backends: &[Backend],
        is_patient: bool,
        restarts: &mut Restarts,
    ) -> Result<Vec<WebhookDown>> {
        let pair = self.pair;
        let fence = [is_primary(&pair.keys)];
        let mut waker = Waker::new(pair.etcd, pair.encryption, &fence);
        let mut stillness = Stillness::new();
        let first_namespaces = pair.needed_namespaces(backends).await?;
        let mut unserved_before = None;
        let mut stuck_at = None;
        loop {
            let began = Instant::now();
            let workloads = self.read().await?;
            let unserved = pair.unserved(backends).await?;
            if unserved_before.replace(unserved.len()) != Some(unserved.len()) {
                Box::pin(pair.activate_except(&unserved, &mut Activated::default())).await?;
                let injectors = |all: &[Backend]| all.iter().filter(|backend| backend.webhook.changes_pods()).count();
                stuck_at = (injectors(backends) > injectors(&unserved)).then(|| Instant::now() + STUCK);
            }
            if stuck_at.take_if(|at| *at <= Instant::now()).is_some() {
                let unready = workloads.unready_pods().map(|pod| namespaced_name(&pod.key));
                let mut readmission = Readmission::of_unready_pods(self.api_server, unready.collect());
                readmission.restart_pods(self.limit()).await;
                restarts.restarted.extend(readmission.into_report().restarted);
            }
            let mut lacking = workloads.lacking_pods();
            lacking.retain(|_, workload| first_namespaces.contains(&workload.namespace));
            let is_behind = |problem: &Problem| unserved.iter().any(|one| one.workloads.contains(&problem.uid));
            let problems = Vec::from_iter(workloads.problems().into_iter().filter(is_behind));
            let is_stuck = workloads.is_stuck(problems.iter().map(|problem| problem.cause), self.has_autoscaler);
            let is_hopeless = stillness.of(&workloads) >= BACKENDS_SETTLED && is_stuck
                || (lacking.is_empty() || waker.is_exhausted()) && !self.has_nodes().await?;
            let down = WebhookDown::all(&unserved, &self.reader.explain(problems).await?);
            if down.is_empty() || !is_patient || is_hopeless || Instant::now() >= self.deadline {
                sleep(PROPAGATION).await;
                return Ok(down);
            }
            let lines = Vec::from_iter(down.iter().map(WebhookDown::line));
            self.progress.set(format!("waiting for {}", lines.join("; ")), false);
            waker.wake(&lacking).await;
            sleep(began.elapsed().max(PAUSE_MIN)).await;
        }
    }

    /// Waits until the pods exist, restarts those that admission would change, and then watches the workloads if
    /// `awaits_readiness`. Also returns the moment at which all were ready.
    pub async fn for_workloads(
        &mut self,
        readmission: &mut Readmission<'_>,
        awaits_readiness: bool,
    ) -> Result<(WorkloadReport, Option<UnixMs>)> {
        let fence = [is_primary(&self.pair.keys)];
        let mut waker = Waker::new(self.pair.etcd, self.pair.encryption, &fence);
        let mut stillness = Stillness::new();
        // The controllers must be woken, even if the backends have used up the time.
        self.deadline = self.deadline.max(Instant::now() + 2 * PROPAGATION);
        let mut check_interval = STUCK;
        let mut next_check_at = Instant::now() + check_interval;
        loop {
            let began = Instant::now();
            let workloads = self.read().await?;
            let lacking = workloads.lacking_pods();
            waker.wake(&lacking).await;
            let has_pods = lacking.is_empty() || waker.is_exhausted();
            // A restart may take a program away that a webhook needs, so the new pods come first.
            if has_pods && readmission.restart_pods(self.limit()).await {
                stillness = Stillness::new();
                continue;
            }
            let wanted = workloads.wanted().count();
            let problems = workloads.problems();
            let report = WorkloadReport::new(wanted, problems.clone(), &self.on_primary);
            let is_watching = has_pods && !readmission.is_pending();
            let is_stuck = workloads.is_stuck(report.not_ready.iter().map(|group| group.cause), self.has_autoscaler);
            let is_settled = stillness.of(&workloads) >= SETTLED && is_stuck;
            let is_over = is_watching && (report.is_ready() || !awaits_readiness || !self.has_nodes().await?);
            if (is_over || is_settled) && readmission.repeat_finally(self.pair).await? {
                continue;
            }
            if is_over || is_settled || self.is_at_limit() {
                let ready_ms = report.is_ready().then(now_ms);
                let problems = self.reader.explain(problems).await?;
                return Ok((WorkloadReport::new(wanted, problems, &self.on_primary), ready_ms));
            }
            // A workload may never be ready because its pods lack a sidecar.
            if has_pods && Instant::now() >= next_check_at {
                readmission.repeat(self.pair).await?;
                check_interval *= 2;
                next_check_at = Instant::now() + check_interval;
            }
            self.progress.set(progress_line(&report), is_watching);
            sleep(began.elapsed().max(PAUSE_MIN)).await;
        }
    }

    fn is_at_limit(&self) -> bool {
        self.progress.is_interrupted() || Instant::now() >= self.deadline
    }

    /// Completes at the deadline, or at Ctrl-C.
    async fn limit(&self) {
        while !self.is_at_limit() {
            sleep(PAUSE_MIN).await;
        }
    }

    /// Reads again after a transient error, because a cold start puts etcd under load.
    async fn read(&mut self) -> Result<Workloads, Error> {
        loop {
            match self.reader.read().await {
                Err(error) if error.is_transient() && Instant::now() < self.deadline => sleep(PAUSE_MIN).await,
                result => return result,
            }
        }
    }

    async fn has_nodes(&self) -> Result<bool, Error> {
        has_any(self.pair.etcd, self.pair.scope.ranges_below("minions/")).await
    }
}

impl Stillness {
    fn new() -> Stillness {
        Stillness { counts: BTreeMap::new(), since: Instant::now() }
    }

    fn of(&mut self, workloads: &Workloads) -> Duration {
        let counts = workloads.pod_counts();
        if counts != self.counts {
            *self = Stillness { counts, since: Instant::now() };
        }
        self.since.elapsed()
    }
}

fn progress_line(report: &WorkloadReport) -> String {
    let groups = |cause: Cause| report.not_ready.iter().filter(move |group| group.cause == cause);
    let causes = BTreeSet::from_iter(report.not_ready.iter().map(|group: &Group| group.cause));
    let count = |cause: Cause| format!(", {} {}", groups(cause).map(|group| group.count).sum::<u64>(), cause.name());
    report.summary() + &String::from_iter(causes.into_iter().map(count))
}
