//! The sessions of one database. When one loses its server, all are replaced.
//!
//! API requests and internal work each have half of the sessions, so that slow requests cannot stop the feeds.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;

use super::connector::Connector;
use super::disk_full::DiskFullSignal;
use super::session::{Origin, Session};
use super::sessions::{IDLE_MAX, Lease, Sessions, WAIT_TIMEOUT};
use super::{Consumer, lock, watchdog};
use crate::config::Server;
use crate::database::Value;
use crate::error::{Error, Failure, needs_new_connection, unavailable};

/// The idle time after which spare sessions are closed if the server is short of connections. Other processes wait more than
/// twice as long for one.
const SPARE_IDLE_MAX: Duration = Duration::from_secs(3);

/// The sessions of one database.
pub(crate) struct Pool {
    connector: Arc<Connector>,
    internal: Sessions,
    /// The sessions of API requests. If only one connection is allowed, they share that of internal work.
    requests: Option<Sessions>,
    disk_full_signal: DiskFullSignal,
    /// The server that answered last, and the time.
    last_response: Mutex<Option<(Arc<str>, Instant)>>,
}

/// A session that is in use. Dropping it closes the session, unless it was released.
pub(in crate::database) struct PooledSession {
    lease: Option<Lease>,
    pool: Arc<Pool>,
    consumer: Consumer,
    is_released: bool,
}

impl Pool {
    /// Makes a first connection, and fits the pool's size to the server. `writes` says whether this process may write.
    pub(in crate::database) async fn open(server: Server, writes: bool) -> Result<Arc<Pool>, Error> {
        let configured_size = server.connections_max as usize;
        let connector = Arc::new(Connector::new(server, writes));
        let size = read_connection_limit(&connector).await?.map_or(configured_size, |limit| limit.min(configured_size));
        let pool = Arc::new(Pool {
            internal: Sessions::new(&connector, Consumer::Internal, size.div_ceil(2)),
            requests: (size > 1).then(|| Sessions::new(&connector, Consumer::Request, size / 2)),
            connector,
            disk_full_signal: DiskFullSignal::default(),
            last_response: Mutex::default(),
        });
        tokio::spawn(close_spare_sessions(Arc::downgrade(&pool), size < configured_size));
        Ok(pool)
    }

    /// Acquires a session and runs `sql`. Retries once if a reused session turns out to be disconnected.
    pub(in crate::database) async fn begin(
        self: &Arc<Self>,
        consumer: Consumer,
        sql: &str,
    ) -> Result<PooledSession, Error> {
        let began = Instant::now();
        let mut session = self.acquire(consumer).await?;
        let was_reused = session.lease.as_ref().is_some_and(|lease| Lease::metrics(lease).recycle_count > 0);
        match session.script(sql).await {
            Err(_) if was_reused && self.sessions_of(consumer).was_cleared_since(began) => drop(session),
            result => return Ok(result.map(|()| session)?),
        }
        let mut session = self.acquire(consumer).await?;
        session.script(sql).await?;
        Ok(session)
    }

    /// Closes the free sessions now, and the others when they are released.
    pub(in crate::database) async fn close(&self) {
        for sessions in self.all_sessions() {
            sessions.close().await;
        }
    }

    async fn acquire(self: &Arc<Self>, consumer: Consumer) -> Result<PooledSession, Error> {
        let lease = Box::pin(self.sessions_of(consumer).take()).await?;
        Ok(PooledSession { lease: Some(lease), pool: Arc::clone(self), consumer, is_released: false })
    }

    fn sessions_of(&self, consumer: Consumer) -> &Sessions {
        match (consumer, &self.requests) {
            (Consumer::Request, Some(requests)) => requests,
            _ => &self.internal,
        }
    }

    fn all_sessions(&self) -> impl Iterator<Item = &Sessions> {
        std::iter::once(&self.internal).chain(&self.requests)
    }

    fn clear(&self) {
        self.all_sessions().for_each(Sessions::clear);
    }

    /// Awaits `work`, and fails early if the watchdog finds that the server or session is gone.
    async fn supervise<T>(
        &self,
        origin: &Origin,
        work: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, Failure> {
        let unreachable_error =
            |reason| unavailable(format!("the database is unreachable at {}: {reason}", origin.host));
        if let Some(reason) = origin.disconnect_reason.get() {
            return Err(unreachable_error(*reason).into());
        }
        let has_answered_since = |time: Instant| {
            lock(&self.last_response).as_ref().is_some_and(|(instance, at)| *instance == origin.instance && *at > time)
        };
        let result = tokio::select! {
            biased;
            result = work => result,
            reason = watchdog::await_loss(&self.connector, origin, has_answered_since) => {
                self.clear();
                return Err(unreachable_error(*origin.disconnect_reason.get_or_init(|| reason)).into());
            }
        };
        match &result {
            Err(error) if needs_new_connection(error) => self.clear(),
            Err(error) if error.code() == Some(&SqlState::DISK_FULL) => {
                self.disk_full_signal.report_full(&self.connector)
            }
            _ => *lock(&self.last_response) = Some((Arc::clone(&origin.instance), Instant::now())),
        }
        Ok(result?)
    }
}

impl PooledSession {
    /// Runs statements that have no parameters.
    pub async fn script(&mut self, sql: &str) -> Result<(), Failure> {
        let (pool, origin, session) = self.parts()?;
        pool.supervise(&origin, session.client.batch_execute(sql)).await
    }

    pub async fn run(&mut self, sql: &str, values: &[Value<'_>]) -> Result<Vec<Row>, Failure> {
        let (pool, origin, session) = self.parts()?;
        pool.supervise(&origin, session.run(sql, values)).await
    }

    /// Adds rows to a table with `COPY`.
    pub async fn copy(&mut self, target: &str, rows: &[Vec<Value<'_>>]) -> Result<(), Failure> {
        let (pool, origin, session) = self.parts()?;
        pool.supervise(&origin, session.copy(target, rows)).await
    }

    /// Lets the pool reuse the session after the drop.
    pub fn release(&mut self) {
        self.is_released = true;
    }

    fn parts(&mut self) -> Result<(&Pool, Arc<Origin>, &mut Session), Error> {
        let session =
            self.lease.as_deref_mut().ok_or_else(|| unavailable("the connection to the database is closed"))?;
        Ok((&self.pool, Arc::clone(&session.origin), session))
    }
}

impl Drop for PooledSession {
    fn drop(&mut self) {
        if let Some(lease) = self.lease.take() {
            self.pool.sessions_of(self.consumer).put_back(lease, self.is_released);
        }
    }
}

/// Reads the number of connections that the server allows. An administrator can revoke the access to it.
///
/// This needs a pool of its own, because deadpool's `resize` keeps the unused capacity of a pool that shrinks.
async fn read_connection_limit(connector: &Arc<Connector>) -> Result<Option<usize>, Error> {
    let session = Lease::take(Sessions::new(connector, Consumer::Internal, 1).take().await?);
    let limit = match timeout(WAIT_TIMEOUT, session.connection_limit()).await {
        Ok(Ok(limit)) => Some(limit),
        Ok(Err(_)) | Err(_) => None,
    };
    let _ = session.close().await;
    Ok(limit)
}

/// Frees unused connections for other processes, until the pool is dropped.
async fn close_spare_sessions(pool: Weak<Pool>, is_limited_by_server: bool) {
    loop {
        sleep(SPARE_IDLE_MAX).await;
        let Some(pool) = pool.upgrade() else { return };
        let was_refused = pool.all_sessions().any(|sessions| sessions.was_refused_within(IDLE_MAX));
        let is_scarce = is_limited_by_server || was_refused;
        let idle_max = if is_scarce { SPARE_IDLE_MAX } else { IDLE_MAX };
        // An idle session must not keep the other half of the pool from getting its first one.
        let requests_wait = pool.requests.as_ref().is_some_and(|requests| requests.was_refused_within(SPARE_IDLE_MAX));
        pool.internal.close_spare(idle_max, !requests_wait);
        if let Some(requests) = &pool.requests {
            requests.close_spare(idle_max, !is_scarce);
        }
    }
}
