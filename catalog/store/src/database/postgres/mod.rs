//! Connections to PostgreSQL. They are made as libpq makes them, and replaced after a failover.

mod connector;
mod disk_full;
mod encode;
mod inventory;
mod login;
mod login_error;
mod pool;
mod session;
mod socket;
mod tls;
mod watchdog;

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) use disk_full::IS_REPORTED_FULL;
pub(crate) use inventory::Consumer;
pub(crate) use pool::Pool;
pub(super) use pool::PooledSession;
pub use tls::fuzz_certificates;

/// Maximum number of warnings that are remembered.
const WARNINGS_MAX: usize = 100;

/// Whether a connection is needed for reading or writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Read,
    Write,
}

/// Logs a warning that would otherwise repeat with every connection.
fn warn_once(text: String) {
    static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut logged = lock(&LOGGED);
    if logged.len() >= WARNINGS_MAX {
        logged.clear();
    }
    if logged.insert(text.clone()) {
        tracing::warn!("{text}");
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
