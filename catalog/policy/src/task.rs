//! The task of one generation of a policy: it validates the policy, reconciles after each change, and writes the status.

use std::sync::Arc;
use std::time::Duration;

use common_runtime::retry::Backoff;
use futures_util::future::select_all;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::warn;

use crate::api::PolicySpec;
use crate::lifecycle::Policy;
use crate::object::Object;
use crate::reconciler::Reconciler;
use crate::resources::Resources;
use crate::status::{self, Condition, Problem, STALE};
use crate::templates::{Templates, invalid};
use crate::watches::{Watch, Watches};

/// The changes during this pause share the next pass.
const PASS_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
const DISCOVERY_PAUSE_MAX: Duration = Duration::from_secs(10);
const PROBLEMS_SHOWN_MAX: usize = 5;

/// Runs until it is cancelled, or until it has reported that the policy must be edited.
pub async fn run(watches: Arc<Watches>, policies: Arc<Watch>, object: Arc<Object>) {
    let mut task = Task { watches, policies, object, reported: Vec::new() };
    let mut backoff = Backoff::exponential(RETRY_PAUSE, DISCOVERY_PAUSE_MAX);
    loop {
        let Err(problem) = task.follow().await;
        let is_final = !problem.is_transient;
        let stopped = Problem::new("NotValidated", "existing PediaClusters are kept, but not updated");
        if problem.reason != STALE && task.report(Err(problem), Err(stopped)).await && is_final {
            return;
        }
        sleep(backoff.next_pause()).await;
    }
}

struct Task {
    watches: Arc<Watches>,
    policies: Arc<Watch>,
    object: Arc<Object>,
    reported: Vec<Condition>,
}

impl Task {
    /// Returns only if the policy is not valid.
    async fn follow(&mut self) -> Result<std::convert::Infallible, Problem> {
        let (policies, object) = (self.policies.clone(), self.object.clone());
        let spec = PolicySpec::deserialize(&policies.client.load(&object).await?["spec"]);
        let spec = spec.map_err(|error| invalid(format!("spec: {error}")))?;
        let templates = Templates::parse(&spec).await?;
        let mut resources = Resources::open(&self.watches, &spec).await?;
        let (spec, templates, mut reconciler) = (&spec, &templates, Reconciler::default());
        loop {
            let policy = Policy { object: &object, policies: &policies, spec, templates, resources: &resources };
            self.reconcile(&policy, &mut reconciler).await;
            // A watch fails if its version is no longer served.
            let new = Resources::open(&self.watches, spec).await?;
            if !new.all().zip(resources.all()).all(|(new, old)| Arc::ptr_eq(new, old)) {
                (resources, reconciler) = (new, Reconciler::default());
            }
        }
    }

    /// Reconciles after each change, until a failed watch calls for new discovery data.
    async fn reconcile(&mut self, policy: &Policy<'_>, reconciler: &mut Reconciler) {
        let mut states = Vec::from_iter(policy.resources.all().map(|watch| watch.state.clone()));
        let mut backoff = Backoff::exponential(RETRY_PAUSE, RETRY_PAUSE_MAX);
        let (mut retry_at, started) = (None, Instant::now());
        loop {
            states.iter_mut().for_each(|state| state.mark_unchanged());
            let mut problems = Vec::from_iter(policy.resources.failure());
            if policy.resources.are_listed() {
                problems.extend(reconciler.run(policy).await);
            } else if problems.is_empty() {
                problems.push(Problem::new("WaitResourceSynced", "reading the sources and references"));
            }
            let is_reported = self.report(Ok("Success"), summary(&problems)).await;
            if policy.resources.failure().is_some() && started.elapsed() > DISCOVERY_PAUSE_MAX {
                return;
            }
            if !is_reported || reconciler.needs_retry() || problems.iter().any(|problem| problem.is_transient) {
                retry_at.get_or_insert_with(|| Instant::now() + backoff.next_pause());
            } else {
                retry_at = None;
                backoff.reset();
            }
            sleep(PASS_PAUSE).await;
            let changes = Vec::from_iter(states.iter_mut().map(|state| Box::pin(state.changed())));
            tokio::select! {
                () = sleep_until(retry_at.unwrap_or(started)), if retry_at.is_some() => {
                    retry_at = None;
                    reconciler.retry();
                }
                _ = select_all(changes) => {}
            }
        }
    }

    /// Returns whether the status is written.
    async fn report(
        &mut self,
        validated: Result<&'static str, Problem>,
        reconciling: Result<&'static str, Problem>,
    ) -> bool {
        let conditions = vec![("Validated", validated), ("Reconciling", reconciling)];
        if conditions == self.reported {
            return true;
        }
        let result = self.write(&conditions).await;
        match (&result, &conditions[0].1) {
            (Err(problem), _) | (_, Err(problem)) if problem.reason != STALE => {
                warn!(policy = %self.object.key(), "the ClusterImportPolicy has a problem: {}", problem.message);
            }
            _ => {}
        }
        self.reported = if result.is_ok() { conditions } else { Vec::new() };
        result.is_ok()
    }

    async fn write(&self, conditions: &[Condition]) -> Result<(), Problem> {
        let current = self.policies.get(&self.object.key()).filter(|current| current.has_same_spec(&self.object));
        let current = current.ok_or_else(|| Problem::transient(STALE, ""))?;
        let conditions = status::conditions(&self.policies.client.load(&current).await?, conditions);
        self.policies.client.write_status(&current, json!({"conditions": conditions})).await
    }
}

fn summary(problems: &[Problem]) -> Result<&'static str, Problem> {
    let problems = Vec::from_iter(problems.iter().filter(|problem| problem.reason != STALE));
    let Some(first) = problems.first() else { return Ok("ReconcileSourceResourceAndLifecycle") };
    let mut parts = Vec::from_iter(problems.iter().take(PROBLEMS_SHOWN_MAX).map(|problem| problem.message.clone()));
    if problems.len() > parts.len() {
        parts.push(format!("and {} more", problems.len() - parts.len()));
    }
    Err(Problem::new(first.reason, parts.join("; ")))
}
