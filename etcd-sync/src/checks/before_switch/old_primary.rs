//! Checks that a switchover can set the guards of all pairs on the old primary. Otherwise both clusters would act.

use common_etcd::Error;
use etcd_sync_model::findings::{Check, Finding, Purpose};
use etcd_sync_pair::guards::{DemotedPair, GuardError};

use super::context::SwitchContext;
use super::facts::Facts;

/// Returns the reason why the guards cannot be written.
pub async fn gather(context: &SwitchContext<'_>) -> Option<GuardError> {
    let SwitchContext { options, pair, .. } = context;
    let is_due = context.purpose == Purpose::Switchover && options.demotes_primary;
    // Other checks report a cluster that does not answer.
    if !is_due || context.etcds().await.primary.is_err() {
        return None;
    }
    let rehearse = async {
        for one in DemotedPair::all(pair, &options.config.scope, options.encryption).await? {
            one.guards(options.encryption).rehearse(&one.rules.apply(&one.scope)).await?;
        }
        Ok(())
    };
    Box::pin(rehearse).await.err()
}

pub fn decide(_: &Facts, failure: Option<GuardError>) -> Vec<Finding> {
    let fix = "give its etcd user the role etcd-sync-writer (docs/security.md), or keep its API servers stopped until \
               the rejoin";
    match failure {
        None => Vec::new(),
        // A primary without space is not demoted, and must not keep its users.
        Some(GuardError::Etcd(error)) if error.is_transient() || matches!(error, Error::NoSpace { .. }) => Vec::new(),
        Some(error) => {
            let evidence = format!("the primary cannot get its guards, so it would act when it starts again ({error})");
            vec![Finding::fail(Check::Outside, evidence, fix)]
        }
    }
}
