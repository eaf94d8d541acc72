//! The two operations that change whether a cluster acts: [`BecomePrimary`] and [`BecomeStandby`]. Each changes the role
//! with the one fenced commit, and sets or lifts the pod block, the holds and the gate.

mod activation;
mod demoted;
mod primary;
mod standby;

use std::time::Duration;

use common_runtime::retry::{self, Retryable};
use etcd_sync_pair::guards::GuardError;

pub(super) use self::activation::Activation;
pub use self::activation::{Activated, ActivatedJson};
pub use self::demoted::DemotedPrimary;
pub use self::primary::{BecomePrimary, PromotionRequest, ensure_links_are_readable, existing_promotion_outcome};
pub use self::standby::{BecomeStandby, ending_pods};

const RETRIES: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Changes a guard, and tries again after a transient failure.
pub(super) async fn with_retries<T, F>(change: impl FnMut() -> F) -> Result<T, GuardError>
where
    F: Future<Output = Result<T, GuardError>>,
{
    let is_transient = |error: &GuardError| matches!(error, GuardError::Etcd(error) if error.is_transient());
    change.retry(retry::constant(RETRY_DELAY).with_max_times(RETRIES)).when(is_transient).await
}
