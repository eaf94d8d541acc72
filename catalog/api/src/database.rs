//! Wraps the store with limits on concurrent queries.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use common_apiserver::status::{Result, Status};
use etcd_sync_catalog_core::kind::Kind;
use etcd_sync_catalog_store::{self as store, Store};
use http::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::buffers::Buffers;
use crate::failure::store_failure;

const RUNNING_MAX: usize = 16;
const QUEUED_MAX: usize = 256;

/// The age up to which discovery data is used without reading it again.
const KINDS_FRESH: Duration = Duration::from_secs(1);

/// The discovery data of all clusters, each entry with its cluster.
pub type Kinds = Arc<Vec<(String, Kind)>>;

/// The database, shared by all requests.
#[derive(Debug)]
pub struct Database {
    store: Store,
    request_store: Store,
    timeout: Duration,
    admitted: Arc<Semaphore>,
    running: Semaphore,
    buffers: Buffers,
    kinds: Mutex<Option<(Instant, Kinds)>>,
}

/// One request's use of the database. It counts as running during a statement, and otherwise as queued, so that a slow
/// client does not keep others from running.
#[derive(Debug)]
pub struct Reader {
    database: Arc<Database>,
    /// The request's start time and queue permit; `None` for a running watch.
    admission: Option<(Instant, OwnedSemaphorePermit)>,
}

impl Database {
    /// Wraps the store with query limits. `timeout` applies per statement and includes queueing time.
    pub fn new(store: Store, timeout: Duration) -> Arc<Database> {
        let admitted = Arc::new(Semaphore::new(RUNNING_MAX + QUEUED_MAX));
        let running = Semaphore::new(RUNNING_MAX);
        let buffers = Buffers::default();
        let request_store = store.for_requests();
        Arc::new(Database { store, request_store, timeout, admitted, running, buffers, kinds: Mutex::default() })
    }

    /// The store without limits, for probes and metrics.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Admits a request, unless the queue is full.
    pub fn reader(self: &Arc<Self>) -> Result<Reader> {
        let admission = Arc::clone(&self.admitted).try_acquire_owned().map_err(|_| {
            Status::too_many_requests(format!(
                "the limit of {RUNNING_MAX} running and {QUEUED_MAX} queued queries is reached; try again later"
            ))
        })?;
        Ok(Reader { database: Arc::clone(self), admission: Some((Instant::now(), admission)) })
    }

    /// The reader of a running watch. Watches limit their concurrent reads themselves.
    pub fn watch_reader(self: &Arc<Self>) -> Reader {
        Reader { database: Arc::clone(self), admission: None }
    }

    /// The shared memory limit for buffered responses.
    pub fn buffers(&self) -> &Buffers {
        &self.buffers
    }
}

impl Reader {
    /// Waits for a free query slot and runs `call`, within the query timeout.
    pub async fn run<'a, T, F>(&'a self, call: impl FnOnce(&'a Store) -> F) -> Result<T>
    where
        F: Future<Output = std::result::Result<T, store::Error>>,
    {
        with_query_timeout(self.database.timeout, async {
            let _running = self.database.running.acquire().await;
            call(&self.database.request_store).await.map_err(store_failure)
        })
        .await
    }

    /// The shared memory limit for buffered responses.
    pub fn buffers(&self) -> &Buffers {
        &self.database.buffers
    }

    /// Reads the discovery data.
    pub async fn kinds(&self) -> Result<Kinds> {
        let time = Instant::now();
        let kinds = Arc::new(self.run(Store::kinds).await?);
        *self.database.kinds.lock().unwrap_or_else(PoisonError::into_inner) = Some((time, Arc::clone(&kinds)));
        Ok(kinds)
    }

    /// Returns the cached discovery data, if it is newer than [`KINDS_FRESH`].
    pub fn recent_kinds(&self) -> Option<Kinds> {
        let cached = self.database.kinds.lock().unwrap_or_else(PoisonError::into_inner);
        cached.as_ref().filter(|(time, _)| time.elapsed() < KINDS_FRESH).map(|(_, kinds)| Arc::clone(kinds))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if let Some((started, _)) = &self.admission {
            crate::metrics::record_query(started.elapsed());
        }
    }
}

/// Cancels work that takes longer than `--query-timeout`.
pub async fn with_query_timeout<T>(timeout: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(timeout, work).await.unwrap_or_else(|_| {
        let limit = common_text::span(timeout);
        let message = format!("the query gave no result within {limit}; narrow it, or raise --query-timeout");
        Err(Status::new(StatusCode::GATEWAY_TIMEOUT, message))
    })
}
