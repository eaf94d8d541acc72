//! The pool of sessions. When one loses its server, all are replaced.
//!
//! API requests use at most half of the pool, and leave one open session to the feeds. Other processes can share the server's
//! limit of connections, so a login that is refused for this limit waits in a queue.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;

use super::connector::{ConnectError, Connector};
use super::disk_full::DiskFullSignal;
use super::inventory::{Consumer, Inventory};
use super::session::{Origin, Role, Session};
use super::{Purpose, lock, warn_once, watchdog};
use crate::config::Server;
use crate::database::Value;
use crate::error::{Error, Failure, needs_new_connection, unavailable};

/// Maximum wait of internal work in each queue.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_MAX: Duration = Duration::from_secs(60);
/// The lifetime of a session whose server was chosen only because no better one answered.
const FALLBACK_LIFETIME: Duration = Duration::from_secs(10);
/// The interval at which a slow login checks whether a session has become free.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a login that was refused for a limit of connections.
const LOGIN_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The idle time after which spare sessions are closed if the server is short of connections. Other processes wait more than
/// twice as long for one.
const SPARE_IDLE_MAX: Duration = Duration::from_secs(3);

/// The sessions of one database.
pub(crate) struct Pool {
    connector: Arc<Connector>,
    disk_full_signal: DiskFullSignal,
    permits: Arc<Semaphore>,
    /// The share of `permits` that requests may hold.
    request_permits: Arc<Semaphore>,
    /// The requests that wait because the server refuses logins. The first one holds the lock.
    request_queue: tokio::sync::Mutex<()>,
    /// The same queue for internal work.
    internal_queue: tokio::sync::Mutex<()>,
    released: Notify,
    state: Mutex<State>,
}

struct State {
    sessions: Inventory<Session>,
    /// The last login that was refused for a limit of connections: its error and its time.
    last_refusal: Option<(String, Instant)>,
    /// The time of the last loss of a server. Older sessions are not used again.
    last_cleared_at: Option<Instant>,
    /// The server that answered last, and the time.
    last_response: Option<(Arc<str>, Instant)>,
}

/// A session that is in use. Dropping it closes the session, unless it was released.
pub(in crate::database) struct PooledSession {
    session: Option<Session>,
    pool: Arc<Pool>,
    consumer: Consumer,
    is_released: bool,
    _permit: OwnedSemaphorePermit,
    _request_permit: Option<OwnedSemaphorePermit>,
}

impl Pool {
    /// Makes the first connection, and fits the pool's size to the server. `writes` says whether this process may write.
    pub(in crate::database) async fn open(server: Server, writes: bool) -> Result<Arc<Pool>, Error> {
        let configured_size = server.connections_max as usize;
        let connector = Arc::new(Connector::new(server, writes));
        let session = first_session(&connector).await?;
        let size = match timeout(ACQUIRE_TIMEOUT, session.connection_limit()).await {
            Ok(Ok(limit)) => configured_size.min(limit),
            // An administrator can revoke the access to `pg_roles`. The queues work without knowing the limit.
            Ok(Err(_)) | Err(_) => configured_size,
        };
        let mut sessions = Inventory::new(size);
        sessions.idle.push((session, Instant::now()));
        let pool = Arc::new(Pool {
            connector,
            disk_full_signal: DiskFullSignal::default(),
            permits: Arc::new(Semaphore::new(size)),
            request_permits: Arc::new(Semaphore::new((size / 2).max(1))),
            request_queue: tokio::sync::Mutex::default(),
            internal_queue: tokio::sync::Mutex::default(),
            released: Notify::new(),
            state: Mutex::new(State { sessions, last_refusal: None, last_cleared_at: None, last_response: None }),
        });
        tokio::spawn(close_spare_sessions(Arc::downgrade(&pool), size < configured_size));
        Ok(pool)
    }

    /// Acquires a session and runs `sql`. Retries once if a reused session turns out to be disconnected.
    pub(in crate::database) async fn begin(
        self: &Arc<Self>,
        consumer: Consumer,
        purpose: Purpose,
        sql: &str,
    ) -> Result<PooledSession, Error> {
        let began = Instant::now();
        let mut session = self.acquire(consumer, purpose).await?;
        let was_reused = session.session.as_ref().is_some_and(|session| session.opened < began);
        match session.script(sql).await {
            Err(_) if was_reused && lock(&self.state).last_cleared_at.is_some_and(|cleared| cleared >= began) => {
                drop(session)
            }
            result => return Ok(result.map(|()| session)?),
        }
        let mut session = self.acquire(consumer, purpose).await?;
        session.script(sql).await?;
        Ok(session)
    }

    /// Closes the free sessions now, and the others when they are released.
    pub(in crate::database) async fn close(&self) {
        self.permits.close();
        self.request_permits.close();
        let idle = std::mem::take(&mut lock(&self.state).sessions.idle);
        join_all(idle.into_iter().map(|(session, _)| session.close())).await;
    }

    async fn acquire(self: &Arc<Self>, consumer: Consumer, purpose: Purpose) -> Result<PooledSession, Error> {
        let closed = |_| unavailable("the connection to the database is closed");
        let request_permit = match consumer {
            Consumer::Request => Some(Arc::clone(&self.request_permits).acquire_owned().await.map_err(closed)?),
            Consumer::Internal => None,
        };
        let permit = wait_in_queue(consumer, Arc::clone(&self.permits).acquire_owned()).await?.map_err(closed)?;
        let session = Box::pin(self.await_session(consumer, purpose)).await?;
        Ok(PooledSession {
            session: Some(session),
            pool: Arc::clone(self),
            consumer,
            is_released: false,
            _permit: permit,
            _request_permit: request_permit,
        })
    }

    /// Takes a free session or opens one. While the server is at its limit, callers are served in order.
    async fn await_session(&self, consumer: Consumer, purpose: Purpose) -> Result<Session, Error> {
        let began = Instant::now();
        let queue = if consumer == Consumer::Request { &self.request_queue } else { &self.internal_queue };
        let has_waiters = queue.try_lock().is_err();
        if !has_waiters {
            match self.try_session(consumer, purpose).await {
                Err(error) if error.is_at_limit => {}
                result => return result.map_err(|error| unavailable(error.message)),
            }
        }
        let _first_in_queue = wait_in_queue(consumer, queue.lock()).await?;
        loop {
            let released = self.released.notified();
            let error = match self.try_session(consumer, purpose).await {
                Ok(session) => return Ok(session),
                Err(error) => error,
            };
            let awaits_release = consumer == Consumer::Request && !lock(&self.state).sessions.is_empty();
            if !error.is_at_limit || (began.elapsed() > ACQUIRE_TIMEOUT && !awaits_release) {
                return Err(unavailable(error.message));
            }
            let _ = timeout(LOGIN_RETRY_INTERVAL, released).await;
        }
    }

    /// Takes a free session, or logs in unless the server has just refused that.
    async fn try_session(&self, consumer: Consumer, purpose: Purpose) -> Result<Session, ConnectError> {
        if let Some(session) = self.take_idle(consumer, purpose) {
            return Ok(session);
        }
        if let Some(message) = self.refusal_within(LOGIN_RETRY_INTERVAL) {
            return Err(ConnectError { message, is_at_limit: true });
        }
        // Keep looking for an idle session during the login, because a connection pooler without free connections
        // blocks the login until one of the catalog's sessions ends.
        let wait_for_idle_session = async {
            loop {
                if let Some(session) = self.take_idle(consumer, purpose) {
                    return session;
                }
                sleep(IDLE_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            opened = Box::pin(self.open_session(consumer, purpose)) => opened,
            session = wait_for_idle_session => Ok(session),
        }
    }

    /// Logs in, and does so again if the session is needed as the reserved one.
    async fn open_session(&self, consumer: Consumer, purpose: Purpose) -> Result<Session, ConnectError> {
        loop {
            let session = self.connector.connect(purpose).await.inspect_err(|error| self.record_refusal(error))?;
            if let Some(session) = lock(&self.state).sessions.add_opened(consumer, session, Instant::now()) {
                return Ok(session);
            }
            self.released.notify_waiters();
        }
    }

    fn record_refusal(&self, error: &ConnectError) {
        if let ConnectError { message, is_at_limit: true } = error {
            warn_once(format!(
                "queries wait for a free connection ({message}): raise the limit, or lower connPool.maxOpenConns"
            ));
            lock(&self.state).last_refusal = Some((message.clone(), Instant::now()));
        }
    }

    /// The error of a recent login that was refused for a limit of connections.
    fn refusal_within(&self, period: Duration) -> Option<String> {
        let state = lock(&self.state);
        state.last_refusal.as_ref().filter(|(_, time)| time.elapsed() < period).map(|(message, _)| message.clone())
    }

    fn take_idle(&self, consumer: Consumer, purpose: Purpose) -> Option<Session> {
        let sessions = &mut lock(&self.state).sessions;
        sessions.idle.retain(|(session, used)| {
            let lifetime = self.connector.server.lifetime;
            let lifetime = if self.connector.is_fallback(session) { lifetime.min(FALLBACK_LIFETIME) } else { lifetime };
            // Drop read-only sessions before a write, so that the write and later reads go to the primary.
            let is_suitable = purpose == Purpose::Read || session.origin.role == Role::Writable;
            is_suitable
                && !session.client.is_closed()
                && used.elapsed() < IDLE_MAX
                && session.opened.elapsed() < lifetime
        });
        sessions.take(consumer, Instant::now())
    }

    fn put_back(&self, consumer: Consumer, session: Option<Session>) {
        let mut state = lock(&self.state);
        let session = session.filter(|session| {
            !self.permits.is_closed() && state.last_cleared_at.is_none_or(|cleared| session.opened > cleared)
        });
        state.sessions.put_back(consumer, session, Instant::now());
        self.released.notify_waiters();
    }

    fn clear(&self) {
        let mut state = lock(&self.state);
        state.sessions.idle.clear();
        state.last_cleared_at = Some(Instant::now());
    }

    /// Awaits `work`, and fails early if the watchdog finds that the server or session is gone.
    async fn supervise<T>(
        &self,
        origin: &Origin,
        work: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, Failure> {
        let unreachable_error =
            |reason| unavailable(format!("the database is unreachable at {}: {reason}", origin.endpoint.host));
        if let Some(reason) = origin.disconnect_reason.get() {
            return Err(unreachable_error(*reason).into());
        }
        let has_answered_since = |time: Instant| {
            lock(&self.state)
                .last_response
                .as_ref()
                .is_some_and(|(instance, at)| *instance == origin.instance && *at > time)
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
            _ => lock(&self.state).last_response = Some((Arc::clone(&origin.instance), Instant::now())),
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
        let session = self.session.as_mut().ok_or_else(|| unavailable("the connection to the database is closed"))?;
        Ok((&self.pool, Arc::clone(&session.origin), session))
    }
}

impl Drop for PooledSession {
    fn drop(&mut self) {
        self.pool.put_back(self.consumer, self.session.take().filter(|_| self.is_released));
    }
}

/// Connects, and tries again while the server is at its limit of connections.
async fn first_session(connector: &Connector) -> Result<Session, Error> {
    let began = Instant::now();
    loop {
        match Box::pin(connector.connect(Purpose::Read)).await {
            Err(error) if error.is_at_limit && began.elapsed() < ACQUIRE_TIMEOUT => sleep(LOGIN_RETRY_INTERVAL).await,
            result => return result.map_err(|error| unavailable(error.message)),
        }
    }
}

async fn wait_in_queue<T>(consumer: Consumer, turn: impl Future<Output = T>) -> Result<T, Error> {
    match consumer {
        Consumer::Request => Ok(turn.await),
        Consumer::Internal => timeout(ACQUIRE_TIMEOUT, turn)
            .await
            .map_err(|_| unavailable("the database is unreachable or busy: no connection became free")),
    }
}

/// Frees unused connections for other processes, until the pool is dropped.
async fn close_spare_sessions(pool: Weak<Pool>, is_limited_by_server: bool) {
    loop {
        sleep(SPARE_IDLE_MAX).await;
        let Some(pool) = pool.upgrade() else { return };
        let is_scarce = is_limited_by_server || pool.refusal_within(IDLE_MAX).is_some();
        let idle_max = if is_scarce { SPARE_IDLE_MAX } else { IDLE_MAX };
        lock(&pool.state).sessions.close_spare(idle_max, Instant::now());
    }
}
