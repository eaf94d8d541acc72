//! Connections to PostgreSQL. tokio-postgres makes them, rustls secures them, and deadpool keeps them.

mod connector;
mod disk_full;
mod encode;
mod login;
mod login_error;
mod pool;
mod session;
mod sessions;
mod tls;
mod watchdog;

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) use disk_full::IS_REPORTED_FULL;
pub(crate) use pool::Pool;
pub(super) use pool::PooledSession;

/// Maximum number of warnings that are remembered.
const WARNINGS_MAX: usize = 100;

/// The kind of work that a session is needed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consumer {
    /// A query of an API client. The caller limits the time for which it waits.
    Request,
    /// Feeds, maintenance, probes and commands.
    Internal,
}

/// Logs a warning that would otherwise repeat with every connection.
fn warn_once(text: &str) {
    static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut logged = lock(&LOGGED);
    if logged.len() >= WARNINGS_MAX {
        logged.clear();
    }
    if logged.insert(text.to_owned()) {
        tracing::warn!("{text}");
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
