//! Keeps one task for each selected resource and version of a reachable cluster.
//!
//! The tasks are futures of the caller's task, so none of them writes after the session is dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

use etcd_sync_catalog_core::decode::built_in;
use etcd_sync_catalog_core::kind::GroupResource;
use futures_util::future::{AbortHandle, BoxFuture, abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::definitions::{self, Definitions};
use super::discovery::{self, Discovery};
use super::plan::{Plan, Selection};
use super::resource::{self, Context};
use super::retired::Retired;
use super::state::{Phase, Progress, ResourceState};
use super::stop::Stop;
use super::target::{ServedResource, Target};
use crate::remote::Error;

/// Maximum number of resources that one feed reads.
const TARGETS_MAX: usize = 1_000;
/// Maximum number of versions of all resources together. Each needs a connection.
const VERSIONS_MAX: usize = 4_000;
/// Resource tasks start [`START_GAP`] apart, or closer if needed to start them all within this time.
const START_SPREAD: Duration = Duration::from_secs(10);
const START_GAP: Duration = Duration::from_millis(100);
/// The shortest time between two discoveries.
const DISCOVERY_PAUSE: Duration = Duration::from_millis(500);
/// Maximum time between two discoveries, normally and after a failure.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(60);
const DISCOVERY_RETRY: Duration = Duration::from_secs(10);
/// Maximum time for which discovery is assumed to be stale if it still lists a resource whose CRD was deleted.
const DISCOVERY_LAG_MAX: Duration = Duration::from_secs(30);

/// A session's background tasks. A task that returns [`Stop`] ends the session.
#[derive(Default)]
struct Tasks<'a>(FuturesUnordered<BoxFuture<'a, Option<Stop>>>);

/// A session's running, retired and custom resources.
#[derive(Default)]
struct Resources {
    running: BTreeMap<GroupResource, (Vec<Target>, Vec<AbortHandle>)>,
    retired: Retired,
    custom: CrdTracker,
}

/// The resources that have or recently had a CRD, each with the time at which its CRD was found to be gone.
#[derive(Default)]
struct CrdTracker(BTreeMap<GroupResource, Option<Instant>>);

/// The plan from one discovery pass, with the API groups and CRDs that could not be discovered.
struct DiscoveryPlan {
    plan: Plan,
    problems: Vec<String>,
    failed_groups: BTreeSet<String>,
    lacks_custom_resources: bool,
}

/// Follows the selected resources until the feed must stop.
pub async fn run(context: &Context<'_>, selection: &Selection) -> Result<!, Stop> {
    let definitions = watch::Sender::new(Definitions::default());
    let remote = context.remote;
    let rediscover = &context.rediscover;
    let mut tasks = Tasks::default();
    tasks.0.push(definitions::follow_crds(remote, &definitions, rediscover).map(|_| None).boxed());
    tasks.0.push(definitions::follow_api_services(remote, rediscover).map(|_| None).boxed());
    let mut definition_updates = definitions.subscribe();
    tasks.drive(async { drop(definition_updates.wait_for(|definitions| definitions.outcome.is_some()).await) }).await?;

    let mut resources = Resources::default();
    loop {
        match tasks.drive(discovery::discover(remote, selection)).await? {
            Ok(mut discovery) => {
                discovery.keep_failed_versions(tasks.drive(context.writer.kinds()).await?);
                if definitions.borrow().outcome != Some(Ok(())) {
                    discovery.keep_main_versions(tasks.drive(context.writer.main_versions()).await?);
                }
                let discovery_plan =
                    DiscoveryPlan::new(context, selection, discovery, &definitions.borrow(), &mut resources.custom);
                apply(context, selection, discovery_plan, &mut resources, &mut tasks).await?;
            }
            Err(error) => {
                let problem = format!("cannot discover the cluster's resources: {error}");
                if context.state.borrow().phase != Phase::Running {
                    return Err(Stop::Failed(problem));
                }
                context.state.send_modify(|state| state.discovery_problems = vec![problem]);
            }
        }
        let is_complete = context.state.borrow().discovery_problems.is_empty();
        let next_discovery = async {
            sleep(DISCOVERY_PAUSE).await;
            let _ =
                timeout(if is_complete { DISCOVERY_INTERVAL } else { DISCOVERY_RETRY }, rediscover.notified()).await;
        };
        tasks.drive(next_discovery).await?;
    }
}

/// Starts and stops resource watches, and deletes stored resources, to match the discovery plan.
async fn apply<'a>(
    context: &'a Context<'_>,
    selection: &Selection,
    discovery_plan: DiscoveryPlan,
    Resources { running, retired, .. }: &mut Resources,
    tasks: &mut Tasks<'a>,
) -> Result<(), Stop> {
    let targets = &discovery_plan.plan.targets;
    check_count(targets.keys())?;
    let count: usize = targets.values().map(Vec::len).sum();
    if count > VERSIONS_MAX {
        return Err(Stop::Limit(format!(
            "{count} versions of resources are selected, and the limit is {VERSIONS_MAX}. Name fewer"
        )));
    }
    running.retain(|resource, (old, handles)| {
        let keeps = targets.get(resource).map_or_else(|| discovery_plan.keeps(resource), |planned| planned == old);
        if !keeps {
            handles.iter().for_each(AbortHandle::abort);
        }
        keeps
    });
    let (kept, unplanned): (Vec<_>, Vec<_>) =
        tasks.drive(context.writer.kinds()).await?.into_iter().partition(|kind| discovery_plan.keeps(&kind.resource));
    let mut removed_resources = Vec::new();
    for kind in unplanned {
        if selection.selects(&kind) && !context.shared.decoder.excludes(&kind.resource) {
            removed_resources.push(kind.resource)
        } else {
            tasks.drive(context.writer.forget(&kind.resource)).await??
        }
    }
    tasks.drive(retired.update(context, removed_resources)).await??;
    // Count the kept resources too: those of a group whose discovery fails are never removed, so they could accumulate
    // without limit.
    check_count(targets.keys().chain(kept.iter().map(|kind| &kind.resource)))?;

    let new =
        Vec::from_iter(targets.iter().filter(|(resource, _)| !running.contains_key(resource)).map(|(_, all)| all));
    context.state.send_modify(|state| {
        state.resources.retain(|resource, _| running.contains_key(resource));
        for targets in &new {
            let kind = &targets[0].kind;
            let versions = targets.iter().map(|it| (it.version.clone(), Progress::Listing));
            let resource =
                ResourceState { kind: kind.kind.clone(), namespaced: kind.namespaced, versions: versions.collect() };
            state.resources.insert(kind.resource.clone(), resource);
        }
        state.phase = Phase::Running;
        state.discovery_problems.clone_from(&discovery_plan.problems);
        state.not_served.clone_from(&discovery_plan.plan.not_served);
        state.single_version.clone_from(&discovery_plan.plan.single_version);
    });
    if new.is_empty() {
        return Ok(());
    }
    tasks.drive(context.writer.store_discovery_data(&new)).await??;
    let gap = START_GAP.min(START_SPREAD / new.len() as u32);
    for (index, targets) in (0..).zip(new) {
        let mut handles = Vec::new();
        for target in targets {
            let (task, handle) = abortable(resource::follow(context, target.clone(), gap * index));
            tasks.0.push(task.map(Result::ok).boxed());
            handles.push(handle);
        }
        running.insert(targets[0].kind.resource.clone(), (targets.clone(), handles));
    }
    Ok(())
}

/// Stops a feed with too many different resources.
fn check_count<'a>(resources: impl Iterator<Item = &'a GroupResource>) -> Result<(), Stop> {
    match BTreeSet::from_iter(resources).len() {
        count if count > TARGETS_MAX => {
            Err(Stop::Limit(format!("{count} resources are selected, and the limit is {TARGETS_MAX}. Select fewer")))
        }
        _ => Ok(()),
    }
}

impl Tasks<'_> {
    async fn drive<T>(&mut self, future: impl Future<Output = T>) -> Result<T, Stop> {
        let mut future = pin!(future);
        loop {
            tokio::select! {
                output = &mut future => return Ok(output),
                Some(ended) = self.0.next() => ended.map_or(Ok(()), Err)?,
            }
        }
    }
}

impl CrdTracker {
    /// Removes the resources that discovery still lists although their CRDs are gone.
    fn drop_stale(&mut self, discovered: &mut BTreeMap<GroupResource, ServedResource>, definitions: &Definitions) {
        let is_known = definitions.outcome == Some(Ok(()));
        self.0.retain(|resource, gone| {
            is_known
                && !definitions.served.contains_key(resource)
                && gone.get_or_insert_with(Instant::now).elapsed() < DISCOVERY_LAG_MAX
                && discovered.remove(resource).is_some()
        });
        self.0.extend(definitions.served.keys().map(|resource| (resource.clone(), None)));
    }
}

impl DiscoveryPlan {
    fn new(
        context: &Context<'_>,
        selection: &Selection,
        discovery: Discovery,
        definitions: &Definitions,
        custom: &mut CrdTracker,
    ) -> DiscoveryPlan {
        let Discovery { mut served, failed, .. } = discovery;
        custom.drop_stale(&mut served, definitions);
        // Prefer the data from the CRDs: it includes the storage version, and it is available slightly before discovery
        // lists a new resource.
        served.extend(definitions.served.clone());
        let decoder_fingerprints = context.shared.decoder.fingerprints();
        let mut plan = selection.plan(&served, |resource| decoder_fingerprints.contains_key(&resource.to_string()));
        plan.targets.retain(|resource, _| !context.shared.decoder.excludes(resource));
        let is_forbidden = definitions.outcome == Some(Err(Error::Status(403)));
        for target in plan.targets.values_mut().flatten() {
            target.lacks_columns = is_forbidden && built_in(&target.kind.resource).is_none();
        }
        let mut problems: Vec<_> =
            failed.iter().map(|(group, error)| format!("cannot discover the group {group:?}: {error}")).collect();
        let crd_error = definitions.outcome.clone().and_then(Result::err).filter(|_| selection.all_custom_resources);
        problems.extend(crd_error.iter().map(|error| format!("cannot read the CRDs: {error}")));
        DiscoveryPlan {
            plan,
            problems,
            failed_groups: failed.into_keys().collect(),
            lacks_custom_resources: crd_error.is_some(),
        }
    }

    /// Whether a resource's rows must be retained. A failed discovery never deletes rows.
    fn keeps(&self, resource: &GroupResource) -> bool {
        self.plan.targets.contains_key(resource)
            || self.failed_groups.contains(&resource.group)
            || self.lacks_custom_resources && resource.group.contains('.')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_limit_counts_distinct_planned_and_retained_resources() {
        let all = Vec::from_iter((0..=TARGETS_MAX).map(|number| GroupResource::new("a.example", &number.to_string())));
        let planned = &all[1..];
        let kept = &all[..2];
        assert!(check_count(planned.iter().chain(planned)).is_ok());
        let refusal = check_count(planned.iter().chain(kept));
        assert!(matches!(refusal, Err(Stop::Limit(message)) if message.starts_with("1001 resources")));
    }
}
