//! The sessions of one kind of work, in a pool of the library deadpool.
//!
//! Other processes can share the server's limit of connections, so a login that is refused for this limit waits in a queue.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use deadpool::Runtime;
use deadpool::managed::{self, Metrics, PoolError, QueueMode, RecycleError, RecycleResult};
use futures_util::future::join_all;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::connector::{ConnectError, Connector};
use super::session::Session;
use super::{Consumer, lock, warn_once};
use crate::error::{Error, unavailable};

/// Maximum wait of internal work for a session.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const IDLE_MAX: Duration = Duration::from_secs(60);
/// The lifetime of a session whose server was chosen only because no better one answered.
const FALLBACK_LIFETIME: Duration = Duration::from_secs(10);
/// The pause after a login that was refused for a limit of connections.
const LOGIN_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A session that was taken from the pool.
pub(super) type Lease = managed::Object<SessionManager>;

/// A pool that waits while the server has too many connections.
pub(super) struct Sessions {
    pool: managed::Pool<SessionManager>,
    consumer: Consumer,
    /// The callers that wait because the server refuses logins. The first one holds the lock.
    queue: tokio::sync::Mutex<()>,
    returned: Notify,
    last_refused_at: Mutex<Option<Instant>>,
}

/// Opens sessions for deadpool, and decides whether they are used again.
pub(super) struct SessionManager {
    connector: Arc<Connector>,
    /// The time of the last loss of a server. Older sessions are not used again.
    last_cleared_at: Mutex<Option<Instant>>,
}

impl Sessions {
    pub fn new(connector: &Arc<Connector>, consumer: Consumer, size: usize) -> Sessions {
        let manager = SessionManager { connector: Arc::clone(connector), last_cleared_at: Mutex::default() };
        let pool = managed::Pool::builder(manager)
            .max_size(size)
            // Reusing the most recent session lets the others become idle.
            .queue_mode(QueueMode::Lifo)
            .wait_timeout((consumer == Consumer::Internal).then_some(WAIT_TIMEOUT))
            .runtime(Runtime::Tokio1)
            .build()
            .expect("the pool has a runtime for its timeout");
        Sessions {
            pool,
            consumer,
            queue: Default::default(),
            returned: Notify::new(),
            last_refused_at: Mutex::default(),
        }
    }

    /// Takes a free session or opens one. While the server is at its limit, callers are served in order.
    pub async fn take(&self) -> Result<Lease, Error> {
        let began = Instant::now();
        let has_waiters = self.queue.try_lock().is_err();
        if !has_waiters {
            match self.pool.get().await {
                Err(PoolError::Backend(error)) if error.is_at_limit => self.record_refusal(&error),
                result => return result.map_err(describe),
            }
        }
        let _first_in_queue = match self.consumer {
            Consumer::Request => self.queue.lock().await,
            Consumer::Internal => timeout(WAIT_TIMEOUT, self.queue.lock()).await.map_err(|_| busy())?,
        };
        loop {
            let returned = self.returned.notified();
            let awaits_return = self.consumer == Consumer::Request && self.pool.status().size > 0;
            let may_wait = awaits_return || began.elapsed() < WAIT_TIMEOUT;
            match self.pool.get().await {
                Err(PoolError::Backend(error)) if error.is_at_limit && may_wait => self.record_refusal(&error),
                result => return result.map_err(describe),
            }
            let _ = timeout(LOGIN_RETRY_INTERVAL, returned).await;
        }
    }

    /// Returns a session to the pool, or closes it.
    pub fn put_back(&self, lease: Lease, is_reusable: bool) {
        if is_reusable {
            drop(lease);
        } else {
            drop(Lease::take(lease));
        }
        self.returned.notify_waiters();
    }

    /// Closes the free sessions, and prevents the reuse of the others.
    pub fn clear(&self) {
        *lock(&self.pool.manager().last_cleared_at) = Some(Instant::now());
        self.pool.retain(|_, _| false);
    }

    pub fn was_cleared_since(&self, time: Instant) -> bool {
        self.pool.manager().was_cleared_since(time)
    }

    /// Whether a login was recently refused for a limit of connections.
    pub fn was_refused_within(&self, period: Duration) -> bool {
        lock(&self.last_refused_at).is_some_and(|time| time.elapsed() < period)
    }

    /// Closes the sessions that have not been taken for this long, except for the most recent one if `keeps_last`.
    pub fn close_spare(&self, idle_max: Duration, keeps_last: bool) {
        let mut remaining = self.pool.status().available;
        self.pool.retain(|_, metrics| {
            remaining = remaining.saturating_sub(1);
            (keeps_last && remaining == 0) || metrics.last_used() < idle_max
        });
    }

    /// Closes the free sessions now, and the others when they are returned.
    pub async fn close(&self) {
        let free = self.pool.retain(|_, _| false).removed;
        self.pool.close();
        join_all(free.into_iter().map(Session::close)).await;
    }

    fn record_refusal(&self, error: &ConnectError) {
        warn_once(&format!(
            "queries wait for a free connection ({}): raise the limit, or lower connPool.maxOpenConns",
            error.message
        ));
        *lock(&self.last_refused_at) = Some(Instant::now());
    }
}

impl SessionManager {
    fn was_cleared_since(&self, time: Instant) -> bool {
        lock(&self.last_cleared_at).is_some_and(|cleared| cleared >= time)
    }
}

impl managed::Manager for SessionManager {
    type Type = Session;
    type Error = ConnectError;

    async fn create(&self) -> Result<Session, ConnectError> {
        Box::pin(self.connector.connect()).await
    }

    async fn recycle(&self, session: &mut Session, metrics: &Metrics) -> RecycleResult<ConnectError> {
        let is_expired = metrics.age() >= self.connector.server.lifetime
            || metrics.last_used() >= IDLE_MAX
            || (self.connector.is_fallback(session) && metrics.age() >= FALLBACK_LIFETIME);
        if is_expired || session.client.is_closed() || self.was_cleared_since(metrics.created) {
            return Err(RecycleError::message("the session is closed or too old"));
        }
        Ok(())
    }
}

fn describe(error: PoolError<ConnectError>) -> Error {
    match error {
        PoolError::Backend(error) => unavailable(error.message),
        PoolError::Timeout(_) => busy(),
        _ => unavailable("the connection to the database is closed"),
    }
}

fn busy() -> Error {
    unavailable("the database is unreachable or busy: no connection became free")
}
