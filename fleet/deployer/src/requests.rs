//! Sends several requests to a child at once.

use futures_util::{StreamExt, stream};

use crate::error::{Error, Result};

/// The number of requests that one child gets at once.
pub(crate) const CONCURRENCY: usize = 4;

/// Awaits all requests, and returns their results in order, or the first error.
pub(crate) async fn all<T>(requests: Vec<impl Future<Output = Result<T>>>) -> Result<Vec<T>> {
    let mut results = Vec::new();
    let mut responses = stream::iter(requests).buffered(CONCURRENCY);
    while let Some(result) = responses.next().await {
        match result {
            // Stop early, because each remaining request would also time out.
            Err(error @ Error::Unavailable(_)) => return Err(error),
            result => results.push(result),
        }
    }
    results.into_iter().collect()
}
