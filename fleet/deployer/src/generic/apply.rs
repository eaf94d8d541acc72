//! Applies the objects of a Description by stage. An object that fails does not stop the others.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use common_runtime::retry::{self, Retryable};
use etcd_sync_fleet_api::apps::{Description, DescriptionPhase, Feed};
use etcd_sync_fleet_core::distribution::deploy::deletion::LiveObject;
use etcd_sync_fleet_core::distribution::deploy::failures::{MAX_FAILED_OBJECTS, summarize};
use etcd_sync_fleet_core::distribution::deploy::jobs;
use etcd_sync_fleet_core::distribution::deploy::objects::{defines, stage};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::item::{Context, Item};
use super::owners::Owners;
use crate::child::Child;
use crate::error::{Error, Result};
use crate::heir::Heir;
use crate::parent::Parent;
use crate::requests::{CONCURRENCY, all};
use crate::resources::{self, Resources};

/// The longest name that a Description's status can track.
const MAX_NAME_BYTES: usize = 253;

/// The objects of one attempt, some of which may have failed already.
pub(super) struct CheckedObjects {
    items: Vec<Item>,
    /// The objects that exist in the child, or that this attempt may create.
    pub feeds: Vec<Feed>,
    unanswered: UnansweredRequests,
}

/// Resolves the API paths of `objects`, which are sorted by stage. A new object that cannot be read is marked as
/// failed, because tracking it would block its removal.
pub(super) async fn check(
    child: &Child,
    heir: &Heir<'_>,
    tracked: &[Feed],
    objects: Vec<Value>,
) -> Result<CheckedObjects> {
    let feeds = Vec::from_iter(objects.iter().map(Feed::of));
    let unanswered = UnansweredRequests::default();
    let mut versions = BTreeMap::new();
    let mut items: Vec<Item> = Vec::new();
    for (feed, listed) in feeds.iter().cloned().zip(objects) {
        if !versions.contains_key(&feed.api_version) {
            let same_version_feeds =
                Vec::from_iter(feeds.iter().filter(|it| it.api_version == feed.api_version).cloned());
            versions.insert(
                feed.api_version.clone(),
                unanswered.fail_if_child_unavailable(Resources::discover(child, &same_version_feeds).await)?,
            );
        }
        let is_left = !child.manages(&listed);
        let path = validate(&feed).and_then(|()| {
            if is_left {
                return Ok(None);
            }
            match versions[&feed.api_version].as_ref().map_err(Error::clone)?.path(&feed) {
                Ok(path) => Ok(Some(path)),
                Err(_) if items.iter().any(|earlier| defines(&earlier.listed, &feed)) => Ok(None),
                // Retry soon, because a Helm chart may still install the CRD.
                Err(error) => Err(Error::Waiting(error.to_string())),
            }
        });
        items.push(Item {
            feed,
            listed,
            path: path.clone().ok().flatten(),
            failure: path.err(),
            job: None,
            is_left,
            is_inherited: false,
        });
    }
    let is_tracked = |item: &Item| tracked.iter().any(|old| old.is_same_object(&item.feed));
    let untracked = items.iter_mut().filter(|item| !is_tracked(item));
    all(Vec::from_iter(untracked.map(|item| read(child, heir, item, &unanswered)))).await?;
    let tracked_items = items.iter().filter(|item| item.failure.is_none() || is_tracked(item));
    Ok(CheckedObjects { feeds: tracked_items.map(|item| item.feed.clone()).collect(), items, unanswered })
}

impl CheckedObjects {
    pub fn has_inherited_objects(&self) -> bool {
        self.items.iter().any(|item| item.is_inherited)
    }

    /// Applies as many objects as possible, and writes the Description's `status.jobs` and `status.failedObjects`.
    pub async fn apply(
        self,
        parent: &Parent,
        child: &Child,
        heir: &Heir<'_>,
        description: &mut Description,
    ) -> Result<()> {
        let CheckedObjects { mut items, unanswered, .. } = self;
        let status = description.status.clone().unwrap_or_default();
        let is_deployed = status.phase == Some(DescriptionPhase::Success)
            && description.metadata.generation == Some(status.observed_generation);
        for item in &mut items {
            item.job = if item.is_left {
                jobs::record_as_run(&status.jobs, &item.listed)
            } else {
                jobs::find_or_assume_record(&status.jobs, &item.listed, is_deployed)
            };
        }
        let autoscalers = items.iter().filter(|item| item.feed.kind == "HorizontalPodAutoscaler");
        let autoscalers = autoscalers.map(|item| item.listed.clone()).collect();
        let owners = Owners::new(parent, heir, description.name_any());
        let mut context = Context { child, owners, autoscalers, failed: Vec::new() };

        let sizes = Vec::from_iter(items.chunk_by(|a, b| stage(&a.feed) == stage(&b.feed)).map(<[Item]>::len));
        let mut done = 0;
        for size in sizes {
            context.failed = failed(&items);
            let current = &mut items[done..done + size];
            await_kinds(child, current, &unanswered).await?;
            let pending = current.iter_mut().filter(|item| item.failure.is_none());
            let result = all(Vec::from_iter(pending.map(|item| apply(&context, item, &unanswered)))).await;
            // Save the Job records even if this attempt failed, because a Job's TTL may remove it before the next
            // attempt.
            save(parent, description, &items, &status.failed_objects).await?;
            result?;
            done += size;
        }
        let failed = failed(&items);
        save(parent, description, &items, &failed[..failed.len().min(MAX_FAILED_OBJECTS)]).await?;
        combine_failures(&items)
    }
}

/// Counts the requests that got no response. A few are tolerated, because one object can cause a timeout, as with a
/// hanging webhook.
#[derive(Default)]
struct UnansweredRequests(AtomicUsize);

impl UnansweredRequests {
    /// Fails once the child seems to be unavailable, because each further request would wait for its timeout.
    fn fail_if_child_unavailable<T>(&self, result: Result<T>) -> Result<Result<T>> {
        match result {
            Err(error @ Error::Unavailable(_)) if self.0.fetch_add(1, Ordering::Relaxed) + 1 >= CONCURRENCY => {
                Err(error)
            }
            result => Ok(result),
        }
    }
}

async fn read(child: &Child, heir: &Heir<'_>, item: &mut Item, unanswered: &UnansweredRequests) -> Result<()> {
    let Some(path) = &item.path else { return Ok(()) };
    match unanswered.fail_if_child_unavailable(child.get_metadata(&format!("read {}", item.feed), path).await)? {
        Ok(Some(live)) => item.is_inherited = heir.adopt(&mut LiveObject::of(item.feed.clone(), &live)).await?,
        Ok(None) => {}
        Err(error) => item.failure = Some(error),
    }
    Ok(())
}

async fn apply(context: &Context<'_>, item: &mut Item, unanswered: &UnansweredRequests) -> Result<()> {
    if let Some(path) = item.path.clone() {
        item.failure = unanswered.fail_if_child_unavailable(Box::pin(item.apply(context, &path)).await)?.err();
    }
    Ok(())
}

/// Finds the paths of custom resources whose CRD was just applied. Retries briefly, because the API server does not
/// serve a new kind immediately.
async fn await_kinds(child: &Child, items: &mut [Item], unanswered: &UnansweredRequests) -> Result<()> {
    let mut kinds = BTreeMap::new();
    for item in items.iter_mut().filter(|item| item.path.is_none() && item.failure.is_none() && !item.is_left) {
        let feed = &item.feed;
        let kind = (item.feed.api_version.clone(), item.feed.kind.clone());
        if !kinds.contains_key(&kind) {
            let discover = || Resources::discover(child, std::slice::from_ref(feed));
            let is_served = || async { discover().await?.path(feed) };
            let policy = retry::exponential(Duration::from_millis(100), Duration::from_secs(1)).with_max_times(4);
            _ = unanswered.fail_if_child_unavailable(
                is_served.retry(policy).when(|error| matches!(error, Error::Failed(_))).await,
            )?;
            kinds.insert(kind.clone(), unanswered.fail_if_child_unavailable(discover().await)?);
        }
        match kinds[&kind].as_ref().map_err(Error::clone).and_then(|resources| resources.path(feed)) {
            Ok(path) => item.path = Some(path),
            Err(Error::Failed(message)) => item.failure = Some(Error::Temporary(message)),
            Err(error) => item.failure = Some(error),
        }
    }
    Ok(())
}

fn validate(object: &Feed) -> Result<()> {
    if object.name.len() > MAX_NAME_BYTES {
        return Err(Error::Failed(format!("the name exceeds the limit of {MAX_NAME_BYTES} bytes: {object}")));
    }
    resources::validate(object)
}

fn failed(items: &[Item]) -> Vec<Feed> {
    let has_valid_name = |item: &&Item| validate(&item.feed).is_ok();
    items.iter().filter(|item| item.failure.is_some()).filter(has_valid_name).map(|item| item.feed.clone()).collect()
}

/// Writes the records of Jobs and the failed objects, if they have changed.
async fn save(parent: &Parent, description: &mut Description, items: &[Item], failed: &[Feed]) -> Result<()> {
    let jobs = Vec::from_iter(items.iter().filter_map(|item| item.job.clone()));
    let old = description.status.as_ref().map(|old| (&old.jobs[..], &old.failed_objects[..])).unwrap_or_default();
    if old == (&jobs[..], failed) {
        return Ok(());
    }
    let jobs = Some(jobs).filter(|jobs| !jobs.is_empty());
    let status = json!({"jobs": jobs, "failedObjects": Some(failed).filter(|failed| !failed.is_empty())});
    match parent.write_status(description, status).await {
        Ok(written) => *description = written,
        Err(error) => {
            // The Description may have changed concurrently. Still record its Jobs, so that they do not run again.
            if let Some(current) = parent.get::<Description>(&description.name_any()).await? {
                parent.write_status(&current, json!({"jobs": jobs})).await?;
            }
            return Err(error);
        }
    }
    Ok(())
}

/// One error for all failures. Its variant decides how soon they are retried.
fn combine_failures(items: &[Item]) -> Result<()> {
    let mut errors = Vec::from_iter(items.iter().filter_map(|item| Some((&item.feed, item.failure.as_ref()?))));
    // Report 403 errors first, because a missing permission often causes the other failures.
    errors.sort_by_key(|(_, error)| !matches!(error, Error::Refused(403, _)));
    let message = summarize(&Vec::from_iter(errors.iter().map(|&(feed, error)| (feed, error.to_string()))));
    if errors.is_empty() {
        Ok(())
    } else if errors.iter().all(|(_, error)| matches!(error, Error::Unavailable(_))) {
        Err(Error::Unavailable(message))
    } else if errors
        .iter()
        .any(|(_, it)| matches!(it, Error::Waiting(_) | Error::Refused(404, _) | Error::Unavailable(_)))
    {
        Err(Error::Waiting(message))
    } else if errors.iter().any(|(_, error)| error.is_temporary()) {
        Err(Error::Temporary(message))
    } else {
        Err(Error::Failed(message))
    }
}
