//! Checks that a switchover can set the guards of all pairs on the old primary. Otherwise both clusters would act.

use common_etcd::Error;
use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Checked, Purpose, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::guards::{DemotedPair, GuardError};

use super::SwitchObservation;
use super::context::SwitchContext;
use super::wording::RETRY;

/// Returns the reason why the guards cannot be written.
pub async fn read(context: &SwitchContext<'_>) -> Result<Option<GuardError>, ReadError> {
    let SwitchContext { options, pair, .. } = context;
    if context.purpose != Purpose::Switchover || !options.demotes_primary {
        return Ok(None);
    }
    let rehearse = async {
        for one in DemotedPair::all(pair, &options.config.scope, options.encryption).await? {
            one.guards(options.encryption).rehearse(&one.rules.apply(&one.scope)).await?;
        }
        Ok(())
    };
    let find_error = async {
        match Box::pin(rehearse).await {
            // A primary without space is not demoted, and must not keep its users.
            Ok(()) | Err(GuardError::Etcd(Error::NoSpace { .. })) => Ok(None),
            Err(GuardError::Etcd(error)) if error.is_transient() => Err(error),
            Err(error) => Ok(Some(error)),
        }
    };
    context.read(&Side::BOTH, options.check_timeout(), find_error).await
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let what = "whether the primary can get its guards";
    if let Some(error) = report.require_known(&seen.guard_error, WarningId::Unfinished, what, RETRY)? {
        report.fail(
            format!("the primary cannot get its guards, so it would act when it starts again ({error})"),
            "give its etcd user the role etcd-sync-writer (docs/security.md), or keep its API servers stopped until \
             the rejoin",
        );
    }
    Ok(())
}
