//! Keeps one task for each selected resource of a reachable cluster.
//!
//! The tasks are futures of the caller's task, so none of them writes after the session is dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use etcd_sync_catalog_core::kind::GroupResource;
use futures_util::future::{AbortHandle, BoxFuture, abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::definitions::{self, Definitions};
use super::discovery::{self, Discovery};
use super::plan::{Plan, Selection, Target};
use super::resource::{self, Context};
use super::state::{Phase, Progress, ResourceState};
use super::stop::Stop;

/// The most resources that one feed reads. Each needs a connection.
const TARGETS_MAX: usize = 1_000;
/// The starts of many resources are spread over this time, and those of a few are [`START_GAP`] apart.
const START_SPREAD: Duration = Duration::from_secs(10);
const START_GAP: Duration = Duration::from_millis(100);
/// The shortest time between two discoveries.
const DISCOVERY_PAUSE: Duration = Duration::from_millis(500);
/// The longest time between two discoveries, normally and after a failure.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(60);
const DISCOVERY_RETRY: Duration = Duration::from_secs(10);

/// Futures that run while another one is awaited. One that returns a [`Stop`] ends the session.
#[derive(Default)]
struct Tasks<'a>(FuturesUnordered<BoxFuture<'a, Option<Stop>>>);

/// A plan, with the parts of the cluster that it could not cover.
struct Survey {
    plan: Plan,
    problems: Vec<String>,
    failed_groups: BTreeSet<String>,
    lacks_custom_resources: bool,
}

/// Follows the selected resources until the feed must stop.
pub async fn run(context: &Context<'_>, selection: &Selection) -> Result<Infallible, Stop> {
    let definitions = watch::Sender::new(Definitions::default());
    let (remote, rediscover) = (context.remote, &context.rediscover);
    let mut tasks = Tasks::default();
    tasks.0.push(definitions::follow_crds(remote, &definitions, rediscover).map(|_| None).boxed());
    tasks.0.push(definitions::follow_api_services(remote, rediscover).map(|_| None).boxed());
    let mut known = definitions.subscribe();
    tasks.drive(async { drop(known.wait_for(|definitions| definitions.outcome.is_some()).await) }).await?;

    let mut running: BTreeMap<GroupResource, (Target, AbortHandle)> = BTreeMap::new();
    loop {
        match tasks.drive(discovery::discover(remote, selection)).await? {
            Ok(discovery) => {
                let survey = Survey::new(context, selection, discovery, &definitions.borrow());
                apply(context, survey, &mut running, &mut tasks).await?;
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

/// Stops, starts and deletes resources until they match the survey.
async fn apply<'a>(
    context: &'a Context<'_>,
    survey: Survey,
    running: &mut BTreeMap<GroupResource, (Target, AbortHandle)>,
    tasks: &mut Tasks<'a>,
) -> Result<(), Stop> {
    let targets = &survey.plan.targets;
    check_count(targets.keys())?;
    running.retain(|resource, (target, handle)| {
        let keeps = targets.get(resource).map_or_else(|| survey.keeps(resource), |planned| planned == target);
        if !keeps {
            handle.abort();
        }
        keeps
    });
    let kept = tasks.drive(context.writer.retain(|resource| survey.keeps(resource))).await??;
    // The resources of a group that fails discovery stay, and would otherwise accumulate without limit.
    check_count(targets.keys().chain(&kept))?;

    let new: Vec<Target> =
        targets.values().filter(|target| !running.contains_key(&target.kind.resource)).cloned().collect();
    context.state.send_modify(|state| {
        state.resources.retain(|resource, _| running.contains_key(resource));
        for Target { kind, version, .. } in new.iter().cloned() {
            let resource =
                ResourceState { kind: kind.kind, namespaced: kind.namespaced, version, progress: Progress::Listing };
            state.resources.insert(kind.resource, resource);
        }
        state.phase = Phase::Running;
        state.discovery_problems.clone_from(&survey.problems);
        state.not_served.clone_from(&survey.plan.not_served);
    });
    if new.is_empty() {
        return Ok(());
    }
    tasks.drive(context.writer.declare(&new)).await??;
    let gap = START_GAP.min(START_SPREAD / new.len() as u32);
    for (index, target) in (0..).zip(new) {
        let (task, handle) = abortable(resource::follow(context, target.clone(), gap * index));
        tasks.0.push(task.map(Result::ok).boxed());
        running.insert(target.kind.resource.clone(), (target, handle));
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

impl Survey {
    fn new(context: &Context<'_>, selection: &Selection, discovery: Discovery, definitions: &Definitions) -> Survey {
        let Discovery { mut served, failed } = discovery;
        // A CRD names its storage version, and is established slightly before discovery lists it.
        served.extend(definitions.served.clone());
        let mut plan = selection.plan(&served);
        plan.targets.retain(|resource, _| !context.shared.decoder.excludes(resource));
        let mut problems: Vec<_> =
            failed.iter().map(|(group, error)| format!("cannot discover the group {group:?}: {error}")).collect();
        let crd_error = definitions.outcome.clone().and_then(Result::err).filter(|_| selection.all_custom_resources);
        problems.extend(crd_error.iter().map(|error| format!("cannot read the CRDs: {error}")));
        Survey {
            plan,
            problems,
            failed_groups: failed.into_keys().collect(),
            lacks_custom_resources: crd_error.is_some(),
        }
    }

    /// Whether a resource's rows stay. A failed discovery never deletes rows.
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
    fn planned_and_kept_resources_count_once_each() {
        let all = Vec::from_iter((0..=TARGETS_MAX).map(|number| GroupResource::new("a.example", &number.to_string())));
        let (planned, kept) = (&all[1..], &all[..2]);
        assert!(check_count(planned.iter().chain(planned)).is_ok());
        let refusal = check_count(planned.iter().chain(kept));
        assert!(matches!(refusal, Err(Stop::Limit(message)) if message.starts_with("1001 resources")));
    }
}
