//! Checks that the standby's etcd has enough space for the activation of the waiting objects.

use etcd_sync_model::findings::{Check, Finding, WarningId};
use etcd_sync_pair::cluster::space::{ASSUMED_QUOTA_HINT, SpaceBudget, SpaceEstimate};
use etcd_sync_pair::preflight::FactError;
use etcd_sync_pair::preflight::reads::read_fact;
use etcd_sync_pair::record::waiting::activation_growth;

use super::context::SwitchContext;
use super::facts::Facts;

const FIX: &str = "raise --quota-backend-bytes of the standby's etcd, or free space there (etcdctl compact, then \
                   etcdctl defrag)";

/// Returns `None` if the growth is negligible, and the reason if the waiting objects cannot be read.
pub async fn gather(context: &SwitchContext<'_>) -> Result<Option<SpaceEstimate>, FactError> {
    let standby = &context.pair.standby;
    let read = Box::pin(activation_growth(standby, &context.pair.keys));
    let growth = read_fact(context.options.check_timeout(), read).await?;
    Ok(SpaceBudget::for_promotion(standby).estimate_unless_negligible(growth).await)
}

/// Returns nothing about a standby that does not answer, because other checks report that.
pub fn decide(facts: &Facts, estimate: Result<Option<SpaceEstimate>, FactError>) -> Vec<Finding> {
    let estimate = match estimate {
        _ if facts.standby.is_err() => return Vec::new(),
        Ok(None) => return Vec::new(),
        Ok(Some(estimate)) => estimate,
        Err(why) => {
            let evidence = format!("the space that the promotion needs is not known: {why}");
            let warning = WarningId::NoSpaceForPromotion.about(&[]);
            return vec![Finding::warn(Check::Quota, warning, evidence, "run the check again")];
        }
    };
    let usage = format!("the promotion {}", estimate.summary());
    if estimate.check().is_ok() {
        return vec![Finding::pass(Check::Quota, usage)];
    }
    let evidence = format!("{usage}. At the quota, etcd refuses all writes");
    let is_assumed = estimate.database.is_some_and(|database| database.is_quota_assumed);
    let hint = if is_assumed { ASSUMED_QUOTA_HINT } else { "" };
    vec![Finding::fail(Check::Quota, evidence, format!("{FIX}{hint}"))]
}
