//! One reflector for each resource, which runs while any policy needs it.

use std::collections::HashMap;
use std::ops::Deref;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use common_runtime::retry::{self, Backoff};
use futures_util::{Stream, TryStreamExt, stream};
use k8s_openapi::api::core::v1::Namespace;
use kube::Api;
use kube::api::ApiResource;
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher::{self, Error, Event, ExponentialBackoff};
use tokio::sync::{OnceCell, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::api::Key;
use crate::client::Client;
use crate::object::Object;
use crate::status::{Problem, STALE};

const PAGE_SIZE: u32 = 50;
/// Changes within this interval trigger one reconciliation. kube's debouncing would never fire under constant changes.
const TRIGGER_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// A failure that returns after this time is logged again.
const LOG_REPEAT_AFTER: Duration = Duration::from_secs(60);

/// The running watches, and the identity of their cluster.
pub struct Watches {
    pub local: kube::Client,
    cluster_uid: OnceCell<String>,
    running: Mutex<HashMap<ApiResource, Weak<Watch>>>,
    changed: watch::Sender<()>,
}

/// The objects of one resource in all namespaces. They remain while the watch fails.
pub struct Cache {
    pub client: Client,
    pub store: Store<Object>,
}

/// A cache with its reflector, which ends when the watch is dropped.
pub struct Watch {
    pub state: watch::Receiver<State>,
    cache: Cache,
    _task: JoinSet<()>,
}

/// The state of a watch.
#[derive(Default)]
pub struct State {
    /// Whether the first list is complete.
    pub is_listed: bool,
    pub failure: Option<String>,
}

/// Logs a lasting failure of a watch once.
pub struct FailureLog {
    name: String,
    last: Option<(String, Instant)>,
}

/// The retry backoff for a failing watch. It is shorter than kube's default, which grows to a minute.
pub fn backoff() -> ExponentialBackoff {
    retry::exponential(RETRY_PAUSE, RETRY_PAUSE_MAX).into()
}

impl Watches {
    pub fn new(local: kube::Client) -> Watches {
        Watches { local, cluster_uid: OnceCell::new(), running: Mutex::default(), changed: watch::Sender::new(()) }
    }

    /// The UID of the namespace `kube-system`. It is read once for all policies.
    pub async fn cluster_uid(&self) -> Result<String, Problem> {
        let read = || async {
            let api = Api::<Namespace>::all(self.local.clone());
            let found = common_kube::request("local cluster", "read the namespace kube-system", api.get("kube-system"));
            let found = found.await.map_err(|error| Problem::transient("RequestFailed", error.to_string()));
            found.map(|namespace| namespace.metadata.uid.unwrap_or_default())
        };
        self.cluster_uid.get_or_try_init(read).await.cloned()
    }

    /// Yields after the objects or the state of any watch have changed.
    pub fn changes(&self) -> impl Stream<Item = ()> + use<> {
        stream::unfold(self.changed.subscribe(), |mut changed| async move {
            sleep(TRIGGER_PAUSE).await;
            changed.changed().await.ok().map(|()| ((), changed))
        })
    }

    /// Joins or starts the watch of a resource.
    pub fn watch(&self, resource: ApiResource) -> Arc<Watch> {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        running.retain(|_, watch| watch.strong_count() > 0);
        running.get(&resource).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (sender, state) = watch::channel(State::default());
            let writer = Writer::new(resource.clone());
            let client = Client { local: self.local.clone(), resource: resource.clone() };
            let cache = Cache { client, store: writer.as_reader() };
            let api = Api::all_with(self.local.clone(), &resource);
            let reflector = Reflector { api, writer, state: sender, changed: self.changed.clone() };
            let _task = JoinSet::from_iter([reflector.run(FailureLog::new(&resource))]);
            let watch = Arc::new(Watch { state, cache, _task });
            running.insert(resource, Arc::downgrade(&watch));
            watch
        })
    }
}

impl Cache {
    pub fn get(&self, key: &Key) -> Option<Arc<Object>> {
        let mut reference = ObjectRef::new_with(&key.name, self.client.resource.clone());
        reference.namespace = (!key.namespace.is_empty()).then(|| key.namespace.clone());
        self.store.get(&reference)
    }

    /// The newest version of an object, unless its spec has changed or it is being deleted.
    pub fn current(&self, object: &Object) -> Result<Arc<Object>, Problem> {
        let current = self.get(&object.key()).filter(|new| new.has_same_spec(object) && !new.is_terminating);
        current.ok_or_else(|| Problem::transient(STALE, ""))
    }
}

impl Deref for Watch {
    type Target = Cache;

    fn deref(&self) -> &Cache {
        &self.cache
    }
}

impl FailureLog {
    /// A log for the watch of this resource.
    pub fn new(resource: &ApiResource) -> FailureLog {
        let name = format!("{}.{}", resource.plural, resource.group).trim_end_matches('.').to_owned();
        FailureLog { name, last: None }
    }

    /// Logs a watch failure unless it is a repeat, and returns its message. Ignores status 410, which only requires a
    /// relist.
    pub fn record(&mut self, error: &Error) -> Option<String> {
        let failure = (status(error) != Some(410)).then(|| describe(&self.name, error))?;
        match self.last.replace((failure.clone(), Instant::now())) {
            Some((last, at)) if last == failure && at.elapsed() < LOG_REPEAT_AFTER => {}
            _ if status(error) == Some(404) => info!("{failure}"),
            _ => warn!("{failure}"),
        }
        Some(failure)
    }
}

struct Reflector {
    api: Api<Object>,
    writer: Writer<Object>,
    state: watch::Sender<State>,
    changed: watch::Sender<()>,
}

impl Reflector {
    /// Runs the watch. It relists after each failure, because a resumed watch has no event that would clear the
    /// failure.
    async fn run(mut self, mut log: FailureLog) {
        let mut backoff = Backoff::exponential(RETRY_PAUSE, RETRY_PAUSE_MAX);
        loop {
            let started = Instant::now();
            if let Some(failure) = self.follow().await.err().and_then(|error| log.record(&error)) {
                self.state.send_modify(|state| state.failure = Some(failure));
                self.changed.send_replace(());
            }
            if started.elapsed() > RETRY_PAUSE_MAX {
                backoff.reset();
            }
            sleep(backoff.next_pause()).await;
        }
    }

    async fn follow(&mut self) -> Result<(), Error> {
        let mut events = pin!(watcher::watcher(self.api.clone(), watcher::Config::default().page_size(PAGE_SIZE)));
        while let Some(event) = events.try_next().await? {
            self.writer.apply_watcher_event(&event);
            match event {
                Event::Init | Event::InitApply(_) => continue,
                Event::InitDone => drop(self.state.send_replace(State { is_listed: true, failure: None })),
                Event::Apply(_) | Event::Delete(_) => {}
            }
            self.changed.send_replace(());
        }
        Ok(())
    }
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
