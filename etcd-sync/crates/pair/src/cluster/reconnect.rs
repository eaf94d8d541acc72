//! Retries of a request whose connection broke.
//!
//! A server that rejects the client certificate closes the connection right after the handshake. Its TLS alert
//! is often lost, and a retry may receive it.

use std::time::Duration;

use common_etcd::Error;
use common_runtime::retry::{self, Retryable};

/// Maximum number of attempts, including the first.
pub const BROKEN_TRIES: usize = 4;

pub const BROKEN_PAUSE: Duration = Duration::from_millis(200);

/// Sends a request again while its connection breaks.
pub async fn retry_broken<T>(request: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    let policy = retry::constant(BROKEN_PAUSE).with_max_times(BROKEN_TRIES - 1);
    (|| request()).retry(policy).when(|error| matches!(error, Error::Broken { .. })).await
}
