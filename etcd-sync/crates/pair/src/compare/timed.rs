//! The exact comparison of both clusters, within a time limit.

use std::time::Duration;

use anyhow::{Context, Result};
use common_kms::Encryption;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::check::CheckReport;

use super::exact::CompareOptions;
use crate::pair::Pair;

/// Compares both clusters within `timeout`. `error_context` is added to a failure.
pub async fn compare(
    pair: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    deep: bool,
    timeout: Duration,
    error_context: &'static str,
) -> Result<CheckReport> {
    let options = CompareOptions {
        scope,
        encryption,
        deep,
        limit: timeout,
        // Give up waiting early, so that the error names the cause instead of the timeout.
        checkpoint_wait: timeout / 2,
        pace: None,
        progress: &|_, _| {},
    };
    let compared = tokio::time::timeout(timeout, pair.compare(&options)).await;
    compared
        .with_context(|| format!("the comparison did not finish within {timeout:?}. Use a longer --timeout"))?
        .context(error_context)
}
