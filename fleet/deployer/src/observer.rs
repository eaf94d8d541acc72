//! Reads deployed objects, and reports their health and drift in `status.observation`. It changes nothing in the child.

use std::time::Duration;

use common_text::names::is_dns_subdomain;
use etcd_sync_fleet_api::apps::{Deployer, Description, Feed, Health, HelmRelease, ObjectStatus, Observation};
use etcd_sync_fleet_api::apps::{DescriptionPhase, HelmReleaseStatus};
use etcd_sync_fleet_api::apps::{JobOutcome, JobRecord};
use etcd_sync_fleet_core::distribution::deploy::chart::validate_release;
use etcd_sync_fleet_core::distribution::deploy::desired::desired;
use etcd_sync_fleet_core::distribution::deploy::jobs;
use etcd_sync_fleet_core::distribution::deploy::objects::{MAX_TRACKED, is_condition_true};
use etcd_sync_fleet_core::distribution::deploy::redact::printable;
use etcd_sync_fleet_core::distribution::names::requested_refresh;
use etcd_sync_fleet_core::distribution::observe::{
    HealthContext, class_of_unused_claim, expired_job_status, object_status, release_drift, succeeded_job_status,
    summarize,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::autoscalers;
use crate::child::Child;
use crate::error::{Error, Result};
use crate::parent::{Kind, Parent};
use crate::requests::all;
use crate::resources::Resources;
use crate::storage::Storage;

/// Limits the duration of an observation, which delays the other observations of the same child.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The kind under which an observation lists the release itself.
const RELEASE_KIND: &str = "Release";

/// A Description or a HelmRelease.
pub(crate) trait Observed: Kind {
    /// Whether this resource directly deploys objects that should exist in the child.
    fn has_objects(&self) -> bool;

    /// Whether the last attempt to deploy has succeeded.
    fn is_deployed(&self) -> bool;

    /// The generation that the deployer has attempted, and the last observation.
    fn reported(&self) -> Option<(i64, Option<&Observation>)>;

    fn read(&self, child: &Child) -> impl Future<Output = Result<Observation>> + Send;
}

/// Reads the deployed objects, and updates `status.observation` if it changed. Returns [`Error::Postponed`] unless all
/// are ready, so that they are checked again sooner.
pub(crate) async fn observe<K: Observed>(parent: &Parent, child: Result<Child>, object: &K) -> Result<()> {
    let too_slow = || Error::Failed(format!("reading the objects took more than {} s", TIMEOUT.as_secs()));
    let result = timeout(TIMEOUT, async { object.read(&child?).await }).await.unwrap_or_else(|_| Err(too_slow()));
    let mut new = result.unwrap_or_else(|error| {
        // The result of an expired Job may be known from nowhere else.
        let jobs = LastObservation::of(object).objects.iter().filter(|it| it.object.kind == "Job");
        Observation { error: printable(&error.to_string()), objects: jobs.cloned().collect(), ..Default::default() }
    });
    new.observed_generation = object.meta().generation.unwrap_or_default();
    new.observed_refresh = Some(requested_refresh(object.annotations()));
    if object.reported().and_then(|(_, old)| old) != Some(&new) {
        parent.write_status(object, json!({"observation": new})).await?;
    }
    let is_ready = object.is_deployed() && new.error.is_empty() && new.objects.iter().all(ObjectStatus::is_ready);
    is_ready.then_some(()).ok_or(Error::Postponed)
}

/// Adds to a status patch that a success makes the last observation obsolete. This is needed if the success `is_retry`,
/// because an observation of the same generation then shows what the failed attempt has left.
pub(crate) fn invalidate_observation(status: &mut Value, is_retry: bool) {
    if is_retry {
        status["observation"] = json!({"observedGeneration": 0});
    }
}

impl Observed for Description {
    fn is_deployed(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.phase == Some(DescriptionPhase::Success))
    }

    fn has_objects(&self) -> bool {
        self.spec.deployer == Some(Deployer::Generic) && !self.spec.uninstall && !self.is_malformed
    }

    fn reported(&self) -> Option<(i64, Option<&Observation>)> {
        self.status.as_ref().map(|status| (status.observed_generation, status.observation.as_ref()))
    }

    async fn read(&self, child: &Child) -> Result<Observation> {
        let objects: Option<Vec<Value>> = self.spec.raw.iter().map(|raw| raw.parse()).collect();
        let objects = objects.ok_or_else(|| Error::Failed("spec.raw is not valid JSON".into()))?;
        let (managed, left): (Vec<_>, Vec<_>) = objects.into_iter().partition(|object| child.manages(object));
        let jobs = self.status.as_ref().map_or(&[][..], |status| &status.jobs);
        let mut statuses = read_objects(child, managed, Source::Description(jobs), LastObservation::of(self)).await?;
        statuses.extend(left.iter().map(|object| ObjectStatus::left(Feed::of(object))));
        Ok(summarize(statuses))
    }
}

impl Observed for HelmRelease {
    fn is_deployed(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.phase == HelmReleaseStatus::DEPLOYED)
    }

    fn has_objects(&self) -> bool {
        !self.spec.uninstall && !self.is_malformed
    }

    fn reported(&self) -> Option<(i64, Option<&Observation>)> {
        self.status.as_ref().map(|status| (status.observed_generation, status.observation.as_ref()))
    }

    async fn read(&self, child: &Child) -> Result<Observation> {
        validate_release(&self.spec)?;
        let namespace = &self.spec.options.target_namespace;
        let kind = RELEASE_KIND.to_owned();
        let name = self.spec.release_name.clone();
        let release = Feed { kind, namespace: namespace.clone(), name, ..Feed::default() };
        if !child.manages_release(&self.spec) {
            return Ok(summarize(vec![ObjectStatus::left(release)]));
        }
        let storage = Storage::new(child, &self.spec);
        let history = storage.history().await?;
        let Some(latest) = history.0.last().filter(|_| !history.is_uninstalled()) else {
            return Ok(summarize(vec![ObjectStatus::new(release, Health::NotFound, "")]));
        };
        let revision = history.last_good().unwrap_or(latest.number);
        let contents = storage.required_contents(revision).await?;
        let objects = Vec::from_iter(contents.objects().take(MAX_TRACKED + 1));
        let source = Source::Release(namespace, revision);
        let mut statuses = read_objects(child, objects, source, LastObservation::of(self)).await?;
        let (health, reason) = match latest.status.as_str() {
            "deployed" => (Health::Current, ""),
            "failed" => (Health::Failed, "RevisionFailed"),
            _ => (Health::InProgress, "RevisionPending"),
        };
        let drift = release_drift(&self.spec, &contents.chart, &contents.version, &contents.values);
        statuses.push(ObjectStatus { drift, ..ObjectStatus::new(release, health, reason) });
        Ok(Observation { chart_version: printable(&contents.version), ..summarize(statuses) })
    }
}

#[derive(Clone, Copy)]
enum Source<'a> {
    /// A Description, with the Jobs that it has run.
    Description(&'a [JobRecord]),
    /// A release, with its namespace and revision.
    Release(&'a str, u32),
}

impl Source<'_> {
    /// Returns [`ObjectStatus::run`]. Each revision of a release creates its expired Jobs again.
    fn run_of(self, listed: &Value) -> String {
        match self {
            _ if listed["kind"] != "Job" => String::new(),
            Source::Description(_) => jobs::template_hash(listed),
            Source::Release(_, revision) => revision.to_string(),
        }
    }
}

async fn read_objects(
    child: &Child,
    objects: Vec<Value>,
    source: Source<'_>,
    earlier: LastObservation<'_>,
) -> Result<Vec<ObjectStatus>> {
    if objects.len() > MAX_TRACKED {
        return Err(Error::Failed(format!("the objects exceed the limit of {MAX_TRACKED}")));
    }
    let resources = Resources::discover(child, &Vec::from_iter(objects.iter().map(Feed::of))).await?;
    all(Vec::from_iter(objects.iter().map(|object| read_object(child, &resources, object, source, earlier)))).await
}

async fn read_object(
    child: &Child,
    resources: &Resources,
    listed: &Value,
    source: Source<'_>,
    earlier: LastObservation<'_>,
) -> Result<ObjectStatus> {
    let mut id = Feed::of(listed);
    let path = match source {
        Source::Description(_) => resources.path(&id).ok(),
        Source::Release(namespace, _) => {
            let in_namespace = Feed { namespace: namespace.to_owned(), ..id.clone() };
            if id.namespace.is_empty() && resources.path(&in_namespace).is_ok() {
                id = in_namespace;
            }
            resources.path_in_release(&id, namespace)
        }
    };
    let Some(path) = path else { return Ok(ObjectStatus::new(id, Health::NotFound, "KindNotServed")) };
    let mut live = match child.get(&format!("read {id}"), &path).await {
        Ok(live) => live.unwrap_or_default(),
        Err(Error::Refused(403, _)) => return Ok(ObjectStatus::new(id, Health::Unknown, "Forbidden")),
        Err(Error::Refused(..)) => return Ok(ObjectStatus::new(id, Health::Unknown, "Unreadable")),
        Err(error) => return Err(error),
    };
    // The TTL controller deletes a finished Job in the foreground.
    let is_expiring = id.kind == "Job" && live["spec"]["ttlSecondsAfterFinished"].is_number();
    if is_expiring && ["Complete", "Failed"].iter().any(|name| is_condition_true(&live, name)) {
        live["metadata"]["deletionTimestamp"].take();
    }
    let run = source.run_of(listed);
    if !live.is_null() {
        let wanted = desired(listed, &live, autoscalers::find(child, listed, &live).await);
        let status = object_status(id, &wanted, &live, &read_health_context(child, &live).await?);
        // A Job that differs may still be that of an earlier template.
        return Ok(if status.drift.is_empty() { ObjectStatus { run, ..status } } else { status });
    }
    let outcome = match source {
        Source::Description(records) => jobs::outcome_of_missing_job(records, listed, Timestamp::now()),
        Source::Release(..) => {
            (id.kind == "Job" && listed["spec"]["ttlSecondsAfterFinished"].is_number()).then_some(JobOutcome::Unknown)
        }
    };
    Ok(match outcome {
        None => ObjectStatus::new(id, Health::NotFound, ""),
        Some(JobOutcome::Complete) => ObjectStatus::new(id, Health::Current, ""),
        Some(JobOutcome::Failed) => ObjectStatus::new(id, Health::Failed, "JobFailed"),
        Some(JobOutcome::Unknown) => {
            let status = read_expired_job(child, id, &run, earlier).await?;
            ObjectStatus { run, ..status }
        }
    })
}

async fn read_health_context(child: &Child, live: &Value) -> Result<HealthContext> {
    let mut context = HealthContext { now: Timestamp::now(), ..HealthContext::default() };
    if let Some(name) = class_of_unused_claim(live).filter(|name| is_dns_subdomain(name)) {
        let path = format!("/apis/storage.k8s.io/v1/storageclasses/{name}");
        context.storage_class = read_if_allowed(child, "read a StorageClass", &path).await?;
    }
    Ok(context)
}

async fn read_expired_job(child: &Child, job: Feed, run: &str, earlier: LastObservation<'_>) -> Result<ObjectStatus> {
    // A Job that this cluster has left to the synchronizer, alone or with its release, was the primary's to run.
    let is_last = |it: &&ObjectStatus| it.object == job || (it.is_left() && it.object.kind == RELEASE_KIND);
    let last = earlier.objects.iter().find(is_last);
    if earlier.is_current && last.is_none_or(|last| last.health == Health::Current) {
        return Ok(succeeded_job_status(job));
    }
    if !is_dns_subdomain(&job.name) {
        return Ok(ObjectStatus::new(job, Health::NotFound, ""));
    }
    let selector = format!("source=job-controller,involvedObject.kind=Job,involvedObject.name={}", job.name);
    let path = format!("/api/v1/namespaces/{}/events?fieldSelector={selector}", job.namespace);
    Ok(expired_job_status(job, run, &read_if_allowed(child, "list the events of a Job", &path).await?, last))
}

/// Returns null for an object that is missing, or that narrow `deployerRules` hide.
async fn read_if_allowed(child: &Child, what: &str, path: &str) -> Result<Value> {
    match child.get(what, path).await {
        Err(Error::Refused(403, _)) => Ok(Value::Null),
        result => result.map(Option::unwrap_or_default),
    }
}

#[derive(Clone, Copy, Default)]
struct LastObservation<'a> {
    objects: &'a [ObjectStatus],
    /// Whether it has covered all objects of the current spec.
    is_current: bool,
}

impl<'a> LastObservation<'a> {
    fn of(object: &'a impl Observed) -> LastObservation<'a> {
        let Some((generation, Some(last))) = object.reported() else { return LastObservation::default() };
        let is_current = last.observed_generation == generation && last.error.is_empty() && !last.is_truncated;
        LastObservation { objects: &last.objects, is_current }
    }
}
