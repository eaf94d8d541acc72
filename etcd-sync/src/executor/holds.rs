//! Sets and releases the holds and the gate when a command changes a cluster's role.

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
use etcd_sync_pair::link::gate::{GateError, Gates};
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

/// Sets the gate of `pair.standby`, which was the primary. On a passive link, also holds its controllers, and waits until
/// they have stepped down.
pub async fn hold_former_primary(
    config: &Config,
    pair: &Pair,
    encryption: &Encryption,
    guard: Compare,
    is_passive: bool,
) -> Result<()> {
    let gates = Gates::new(&pair.standby, &pair.keys, encryption, &config.scope);
    match retry_gate(|| Box::pin(gates.set(std::slice::from_ref(&guard)))).await {
        // A link can run without the keys, and its rejoin must then work too.
        Err(error @ GateError::Unencryptable) => warn!(%error, "the new standby has no gate kube-public/etcd-sync"),
        Err(error) => return Err(error).context("the gate of the new standby cannot be set"),
        Ok(_) => {}
    }
    if !is_passive {
        return Ok(());
    }
    let hold = || async {
        let scope = Arc::clone(&config.scope);
        let mut keeper =
            Keeper::new(pair.standby.clone(), pair.keys.clone(), scope, encryption.clone(), vec![guard.clone()]);
        Box::pin(keeper.hold_former_primary(&pair.primary)).await
    };
    let result = hold.retry(retry::constant(RETRY_DELAY).with_max_times(RETRIES)).when(is_transient).await;
    result.map(drop).context("the controllers of the new standby cannot be held")
}

/// The guards that a promotion has lifted.
#[derive(Clone, Copy, Debug, Default)]
pub struct Released {
    pub holds: u64,
    pub had_gate: bool,
}

/// Removes the gate and releases the holds of a promoted cluster once `activation` has succeeded.
pub async fn release_after<T>(
    holds: Holds<'_>,
    scope: &Scope,
    activation: impl Future<Output = Result<T>>,
) -> Result<(T, Released)> {
    let guard = [is_primary(holds.keys)];
    let done = tokio::select! {
        done = Box::pin(activation) => done?,
        never = Box::pin(keep_renewing(holds, scope, &guard)) => match never {},
    };
    let gates = Gates::new(holds.etcd, holds.keys, holds.encryption, scope);
    let had_gate = match retry_gate(|| Box::pin(gates.remove(&guard))).await {
        Err(GateError::Fenced) => bail!("this cluster is not the primary; its gate is removed by the promotion"),
        result => result.context("cannot remove the gate, so the controllers do not run (run the command again)")?,
    };
    let release = || Box::pin(holds.release(&guard));
    match release.retry(retry::constant(RETRY_DELAY).with_max_times(RETRIES)).when(is_transient).await {
        Ok(released) => Ok((done, Released { holds: released, had_gate })),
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

/// Changes the gate, and tries again after a transient failure.
pub async fn retry_gate<F>(change: impl FnMut() -> F) -> Result<bool, GateError>
where
    F: Future<Output = Result<bool, GateError>>,
{
    let is_transient = |error: &GateError| matches!(error, GateError::Etcd(error) if error.is_transient());
    change.retry(retry::constant(RETRY_DELAY).with_max_times(RETRIES)).when(is_transient).await
}

fn is_transient(error: &HoldError) -> bool {
    matches!(error, HoldError::Etcd(error) if error.is_transient())
}
