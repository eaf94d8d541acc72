//! One watch for each resource, which runs while any policy needs it.

use std::collections::{BTreeMap, HashMap};
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use common_runtime::retry::Backoff;
use futures_util::TryStreamExt;
use kube::Api;
use kube::api::ApiResource;
use kube::runtime::watcher::{self, Error, Event};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::api::Key;
use crate::client::Client;
use crate::object::Object;

const PAGE_SIZE: u32 = 50;
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The running watches.
pub struct Watches {
    pub local: kube::Client,
    running: Mutex<HashMap<ApiResource, Weak<Watch>>>,
}

/// The objects of one resource in all namespaces. Dropping it ends the watch.
pub struct Watch {
    pub client: Client,
    pub state: watch::Receiver<State>,
    task: AbortHandle,
}

/// The state of a watch. The objects remain during a failure.
#[derive(Default)]
pub struct State {
    pub objects: BTreeMap<Key, Arc<Object>>,
    /// Whether the first list is complete.
    pub is_listed: bool,
    pub failure: Option<String>,
}

impl Watches {
    /// Starts without any watch.
    pub fn new(local: kube::Client) -> Watches {
        Watches { local, running: Mutex::default() }
    }

    /// Joins or starts the watch of a resource.
    pub fn watch(&self, resource: ApiResource) -> Arc<Watch> {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        running.retain(|_, watch| watch.strong_count() > 0);
        running.get(&resource).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (sender, state) = watch::channel(State::default());
            let task = tokio::spawn(run(self.local.clone(), resource.clone(), sender)).abort_handle();
            let client = Client { local: self.local.clone(), resource: resource.clone() };
            let watch = Arc::new(Watch { client, state, task });
            running.insert(resource, Arc::downgrade(&watch));
            watch
        })
    }
}

impl Watch {
    /// One cached object.
    pub fn get(&self, key: &Key) -> Option<Arc<Object>> {
        self.state.borrow().objects.get(key).cloned()
    }

    /// All cached objects.
    pub fn list(&self) -> Vec<Arc<Object>> {
        self.state.borrow().objects.values().cloned().collect()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Lists again after each failure, because a resumed watch would not tell that it works.
async fn run(local: kube::Client, resource: ApiResource, state: watch::Sender<State>) {
    let name = format!("{}.{}", resource.plural, resource.group).trim_end_matches('.').to_owned();
    let (mut backoff, mut logged) = (Backoff::exponential(Duration::from_millis(500), RETRY_PAUSE_MAX), None);
    loop {
        let started = Instant::now();
        let error = follow(Api::all_with(local.clone(), &resource), &state).await.err();
        if started.elapsed() > RETRY_PAUSE_MAX {
            backoff.reset();
            logged = None;
        }
        // Status 410 only asks for a new list.
        if let Some(error) = error.filter(|error| status(error) != Some(410)) {
            let failure = describe(&name, &error);
            match status(&error) {
                _ if logged.replace(failure.clone()).as_ref() == Some(&failure) => {}
                Some(404) => info!("{failure}"),
                _ => warn!("{failure}"),
            }
            state.send_modify(|state| state.failure = Some(failure));
        }
        sleep(backoff.next_pause()).await;
    }
}

async fn follow(api: Api<Object>, state: &watch::Sender<State>) -> Result<(), Error> {
    let mut events = pin!(watcher::watcher(api, watcher::Config::default().page_size(PAGE_SIZE)));
    let mut listed = BTreeMap::new();
    while let Some(event) = events.try_next().await? {
        match event {
            Event::Init => listed.clear(),
            Event::InitApply(object) => drop(listed.insert(object.key(), Arc::new(object))),
            Event::InitDone => {
                state.send_replace(State { objects: std::mem::take(&mut listed), is_listed: true, failure: None });
            }
            Event::Apply(object) => state.send_modify(|state| drop(state.objects.insert(object.key(), object.into()))),
            Event::Delete(object) => state.send_modify(|state| drop(state.objects.remove(&object.key()))),
        }
    }
    Ok(())
}

fn describe(name: &str, error: &Error) -> String {
    match status(error) {
        Some(403) => format!(
            "the catalog may not watch {name}. Grant get, list and watch in a ClusterRole with the label \
             catalog.etcd-sync.io/aggregate-to-import=true, or bind one to the catalog's user"
        ),
        Some(404) => format!("waiting for the CRD {name} to be installed"),
        _ => format!("cannot watch {name} in the local cluster: {error}"),
    }
}

fn status(error: &Error) -> Option<u16> {
    match error {
        Error::InitialListFailed(kube::Error::Api(status))
        | Error::WatchStartFailed(kube::Error::Api(status))
        | Error::WatchFailed(kube::Error::Api(status))
        | Error::WatchError(status) => Some(status.code),
        _ => None,
    }
}
