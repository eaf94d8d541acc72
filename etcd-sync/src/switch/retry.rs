//! Repeats a change of the guards.

use std::time::Duration;

use common_runtime::retry::{self, Retryable};
use etcd_sync_pair::guards::GuardError;

const RETRIES: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Changes a guard, and tries again after a transient failure.
pub async fn with_retries<T, F>(change: impl FnMut() -> F) -> Result<T, GuardError>
where
    F: Future<Output = Result<T, GuardError>>,
{
    let is_transient = |error: &GuardError| matches!(error, GuardError::Etcd(error) if error.is_transient());
    change.retry(retry::constant(RETRY_DELAY).with_max_times(RETRIES)).when(is_transient).await
}
