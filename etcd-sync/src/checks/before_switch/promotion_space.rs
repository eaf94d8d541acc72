//! Checks that the standby's etcd has enough space for the activation of the waiting objects.

use etcd_sync_model::findings::{Checked, Level, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::cluster::space::{ASSUMED_QUOTA_HINT, STANDBY_SPACE_REMEDY, SpaceBudget, SpaceEstimate};
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::record::waiting::activation_growth;

use super::SwitchObservation;
use super::context::SwitchContext;

/// Returns `None` if the growth is negligible.
pub async fn read(context: &SwitchContext<'_>) -> Result<Option<SpaceEstimate>, ReadError> {
    let SwitchContext { options, pair, .. } = context;
    context.await_comparison().await;
    let growth = read_within(options.check_timeout(), Box::pin(activation_growth(&pair.standby, &pair.keys))).await?;
    Ok(SpaceBudget::for_promotion(&pair.standby).estimate_unless_negligible(growth).await)
}

/// Fails only at a known quota, because a guess must not stop a failover.
pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    report.require(&seen.standby)?;
    let warning = || WarningId::NoSpaceForPromotion.about(&[]);
    let estimate = report.require_or(&seen.promotion_space, |report, cause| {
        let evidence = format!("the space that the promotion needs is not known: {cause}");
        report.warn(warning(), evidence, "run the check again");
    })?;
    let Some(estimate) = estimate else { return Ok(()) };
    let usage = format!("the promotion {}", estimate.summary());
    if !estimate.fits() {
        let level = if estimate.check().is_ok() { Level::Warn } else { Level::Fail };
        let hint = match estimate.database {
            Some(database) if database.is_quota_assumed => ASSUMED_QUOTA_HINT,
            Some(_) => "",
            None => ". If it has enough, give etcd-sync the same --quota-backend-bytes",
        };
        let evidence = format!("{usage}. At the quota, etcd refuses all writes");
        report.raise(level, warning(), evidence, format!("{STANDBY_SPACE_REMEDY}{hint}"));
    }
    report.otherwise_pass(usage);
    Ok(())
}
