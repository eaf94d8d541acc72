//! Sets and releases the holds when a command changes a cluster's role.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use common_kms::Encryption;
use common_runtime::retry::{self, Retryable};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::holds::name;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::link::holds::{HoldError, Holds, Keeper, RENEWAL_INTERVAL};
use etcd_sync_pair::link::pair::Pair;
use tokio::time::sleep;
use tracing::warn;

const RETRIES: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The names of the holds that are in place, as `NAMESPACE/LEASE`.
pub async fn names(holds: Holds<'_>) -> Result<Vec<String>> {
    let keys = holds.list().await.context("the holds cannot be read")?;
    Ok(keys.iter().map(|key| name(key)).collect())
}

/// Holds the controllers of `pair.standby`, which was the primary, and waits until they have stepped down.
pub async fn hold_former_primary(config: &Config, pair: &Pair, encryption: &Encryption, guard: Compare) -> Result<()> {
    let hold = || async {
        let scope = Arc::clone(&config.scope);
        let mut keeper =
            Keeper::new(pair.standby.clone(), pair.keys.clone(), scope, encryption.clone(), vec![guard.clone()]);
        Box::pin(keeper.hold_former_primary(&pair.primary)).await
    };
    let result = hold.retry(retry::constant(RETRY_DELAY).with_max_times(RETRIES)).when(is_transient).await;
    result.map(drop).context("the controllers of the new standby cannot be held")
}

/// Releases the holds of a promoted cluster once `activation` has succeeded. Returns its result and their number.
pub async fn release_after<T>(
    holds: Holds<'_>,
    scope: &Scope,
    activation: impl Future<Output = Result<T>>,
) -> Result<(T, u64)> {
    let guard = [is_primary(holds.keys)];
    let done = tokio::select! {
        done = Box::pin(activation) => done?,
        never = Box::pin(keep_renewing(holds, scope, &guard)) => match never {},
    };
    let release = || Box::pin(holds.release(&guard));
    match release.retry(retry::constant(RETRY_DELAY).with_max_times(RETRIES)).when(is_transient).await {
        Ok(released) => Ok((done, released)),
        Err(HoldError::Fenced) => bail!("this cluster is not the primary; its holds are released by the promotion"),
        Err(error) => {
            Err(error).context("cannot release the holds, so the controllers do not run (run the command again)")
        }
    }
}

/// No synchronizer renews the holds after the promotion, and older clients would take them during a long activation.
async fn keep_renewing(holds: Holds<'_>, scope: &Scope, guard: &[Compare]) -> Infallible {
    loop {
        sleep(RENEWAL_INTERVAL).await;
        if let Err(error) = holds.renew(scope, guard).await {
            warn!(%error, "cannot renew the holds during the activation");
        }
    }
}

fn is_transient(error: &HoldError) -> bool {
    matches!(error, HoldError::Etcd(error) if error.is_transient())
}
