//! Lists and watches one version of a resource.

use std::time::Duration;

use common_runtime::retry::Backoff;
use etcd_sync_catalog_core::row::Change;
use etcd_sync_catalog_core::version::copy_key;
use serde::Deserialize;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::columns;
use super::shared::Shared;
use super::state::{Progress, State};
use super::stop::Stop;
use super::target::Target;
use super::writer::{Digest, Writer};
use crate::remote::{self, Event, List, Remote};

/// The size limit of a row's key, which the databases index. Valid keys are shorter.
const KEY_BYTES_MAX: usize = 1_024;
/// The back-off starts again after a list and watch that lasted this long.
const STABLE_AFTER: Duration = Duration::from_secs(60);

/// The inputs that the resources of one cluster share.
pub struct Context<'a> {
    pub shared: &'a Shared,
    pub name: &'a str,
    pub remote: &'a Remote,
    pub writer: &'a Writer<'a>,
    pub state: &'a watch::Sender<State>,
    /// Limits the number of concurrent lists.
    pub lists: Semaphore,
    /// Requests a new discovery.
    pub rediscover: Notify,
}

enum Failure {
    /// Affects this resource only.
    Remote(remote::Error),
    Feed(Stop),
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct EventHeader {
    involved_object: Reference,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Reference {
    api_version: String,
    kind: String,
}

/// Follows a resource after a delay. Returns only if the whole feed must stop.
pub async fn follow(context: &Context<'_>, target: Target, delay: Duration) -> Stop {
    let mut backoff = Backoff::exponential(Duration::from_secs(1), Duration::from_secs(60));
    sleep(delay).await;
    loop {
        let started = Instant::now();
        let Err(failure) = list_and_watch(context, &target).await;
        let progress = match failure {
            Failure::Feed(stop) => return stop,
            Failure::Remote(remote::Error::Status(410)) => Progress::Listing,
            Failure::Remote(error) => {
                if error == remote::Error::Status(404) {
                    context.rediscover.notify_one();
                }
                Progress::Failed(error.to_string())
            }
        };
        if let (true, Progress::Failed(problem)) = (report(context, &target, progress.clone()), progress) {
            warn!(cluster = context.name, resource = %target.kind.resource, version = target.version, "cannot read a resource: {problem}");
        }
        if started.elapsed() > STABLE_AFTER {
            backoff.reset();
        }
        sleep(backoff.next_pause()).await;
    }
}

async fn list_and_watch(context: &Context<'_>, target: &Target) -> Result<!, Failure> {
    let path = target.path();
    let permit = context.lists.acquire().await;
    let (mut list, is_exact) = fill(context, target, &path).await?;
    // The store ignores listed objects that are older than their stored rows, which happens only if the cluster was
    // restored or replaced. Start a new timeline and list again, so that the objects replace the rows.
    if !is_exact {
        context.writer.start_timeline(&target.kind.resource).await?;
        let is_exact;
        (list, is_exact) = fill(context, target, &path).await?;
        if !is_exact {
            return Err(remote::Error::Response("the list has repeated objects or inconsistent versions".into()).into());
        }
    }
    columns::read(context.remote, context.writer, target).await;
    context.writer.confirm_row_format(target).await?;
    drop(permit);
    report(context, target, Progress::Watching);
    let mut watch = list.watch();
    let follow = async {
        loop {
            store(context, target, watch.next().await?, None).await?;
        }
    };
    tokio::select! {
        result = follow => result,
        never = columns::keep_reading(context.remote, context.writer, target) => match never {},
    }
}

/// Lists a resource and stores its objects. Returns the finished list and whether the stored rows match it.
async fn fill<'a>(context: &Context<'a>, target: &Target, path: &'a str) -> Result<(List<'a>, bool), Failure> {
    context.writer.begin_list(target).await?;
    let mut list = List::new(context.remote, path, context.shared.limits.page_size as u32);
    let mut listed = Digest::default();
    while let Some(object) = list.next().await? {
        store(context, target, Event::Put(object), Some(&mut listed)).await?;
    }
    let stored = context.writer.end_list(target, list.revision()).await?;
    Ok((list, stored == listed))
}

async fn store(
    context: &Context<'_>,
    target: &Target,
    event: Event,
    listed: Option<&mut Digest>,
) -> Result<(), Failure> {
    let (Event::Put(json) | Event::Delete(json)) = &event;
    if !is_wanted(target, json) {
        return Ok(());
    }
    let mut is_key_valid = true;
    let decode = || {
        let mut new = context.shared.decoder.api_object(context.name, &target.kind, &target.version, json)?.row;
        if target.is_copy {
            new.row.key = copy_key(&target.version, &new.row.key);
        }
        is_key_valid = new.row.key.len() <= KEY_BYTES_MAX && !new.row.key.contains('\0');
        is_key_valid.then(|| match &event {
            Event::Put(_) => Change::Put(Box::new(new)),
            Event::Delete(_) => Change::Delete { key: new.row.key, revision: new.row.revision },
        })
    };
    context.writer.push(listed, decode).await?;
    if is_key_valid {
        Ok(())
    } else {
        let problem = format!("an object's name has a NUL character, or its key exceeds {KEY_BYTES_MAX} bytes");
        Err(remote::Error::Response(problem).into())
    }
}

/// Whether an object passes the `eventsInvolvedResources` filter.
fn is_wanted(target: &Target, json: &[u8]) -> bool {
    let Some(involved) = &target.involved_object_kinds else { return true };
    let Reference { api_version, kind } =
        serde_json::from_slice::<EventHeader>(json).unwrap_or_default().involved_object;
    involved.contains(&(api_version.split_once('/').map_or("", |(group, _)| group).to_owned(), kind))
}

/// Records a resource's progress, and returns whether it changed.
fn report(context: &Context<'_>, target: &Target, progress: Progress) -> bool {
    context.state.send_if_modified(|state| {
        let resource = state.resources.get_mut(&target.kind.resource);
        let version_state = resource.and_then(|resource| resource.versions.get_mut(&target.version));
        version_state.filter(|known| **known != progress).map(|known| *known = progress).is_some()
    })
}

impl From<remote::Error> for Failure {
    fn from(error: remote::Error) -> Failure {
        Failure::Remote(error)
    }
}

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Failure {
        Failure::Feed(stop)
    }
}
