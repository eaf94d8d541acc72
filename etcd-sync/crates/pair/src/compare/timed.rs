//! The exact comparison of both clusters, within a time limit.

use std::collections::BTreeSet;
use std::time::Duration;

use common_kms::Encryption;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::check::CheckReport;

use super::check_error::CheckError;
use super::exact::{CompareOptions, KnownEqual};
use crate::pair::Pair;

#[derive(Debug, thiserror::Error)]
pub enum TimedError {
    #[error("the comparison did not finish within {0:?}. Use a longer --timeout")]
    Timeout(Duration),
    #[error("{0}")]
    Failed(&'static str, #[source] CheckError),
}

/// Compares both clusters within `timeout`. `error_context` is added to a failure.
pub async fn compare(
    pair: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    deep: bool,
    known_equal: Option<KnownEqual<'_>>,
    timeout: Duration,
    error_context: &'static str,
) -> Result<CheckReport, TimedError> {
    let options = CompareOptions {
        scope,
        encryption,
        deep,
        known_equal,
        limit: timeout,
        // Give up waiting early, so that the error names the cause instead of the timeout.
        checkpoint_wait: timeout / 2,
        pace: None,
        progress: &|_, _| {},
    };
    let mismatched = BTreeSet::new();
    // Boxed, because an unoptimized build copies this large future on the stack of every caller.
    match tokio::time::timeout(timeout, Box::pin(pair.compare(&options, &mismatched, &|_| {}))).await {
        Ok(Ok((report, _))) => Ok(report),
        Ok(Err(error)) => Err(TimedError::Failed(error_context, error)),
        Err(_) => Err(TimedError::Timeout(timeout)),
    }
}
