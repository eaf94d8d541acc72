//! Retries of a request whose connection broke.
//!
//! A server that refuses our certificate ends the connection right after the handshake, and its reason arrives only sometimes. Another
//! attempt may show it.

use std::time::Duration;

use common_etcd::Error;
use common_runtime::retry::{self, Retryable};

/// Attempts in all.
pub const BROKEN_TRIES: usize = 4;

/// The pause between them.
pub const BROKEN_PAUSE: Duration = Duration::from_millis(200);

/// Sends a request again while its connection breaks.
pub async fn retry_broken<T>(request: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    let policy = retry::constant(BROKEN_PAUSE).with_max_times(BROKEN_TRIES - 1);
    (|| request()).retry(policy).when(|error| matches!(error, Error::Broken { .. })).await
}
