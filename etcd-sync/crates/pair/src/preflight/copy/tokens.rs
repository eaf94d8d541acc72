//! Checks that the standby accepts the service account tokens that the primary issued.

use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::{Checked, Report, Unreadable, WarningId};

use super::CopyObservation;
use super::context::CopyContext;
use crate::preflight::sources::signer::{self, Signer};

/// Reads the OpenID documents. Returns `None` unless both API servers are configured, and publish them.
pub async fn read(context: &CopyContext<'_>) -> Result<Option<Sides<Signer>>, Unreadable> {
    let (signers, primary, standby) =
        tokio::join!(Box::pin(read_signers(context)), context.api(Side::Primary), context.api(Side::Standby));
    // The check `api-versions` reports an API server that does not answer.
    primary.and(standby).map_err(Unreadable::reported)?;
    signers
}

async fn read_signers(context: &CopyContext<'_>) -> Result<Option<Sides<Signer>>, Unreadable> {
    let Some(primary) = context.cluster(Side::Primary).await? else { return Ok(None) };
    let Some(standby) = context.cluster(Side::Standby).await? else { return Ok(None) };
    let (primary, standby) = tokio::try_join!(signer::read(&primary), signer::read(&standby))?;
    Ok(primary.zip(standby).map(|(primary, standby)| Sides { primary, standby }))
}

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    let Some(Sides { primary, standby }) = report.require(&seen.signers)? else { return Ok(()) };
    let (id, problem, fix) = if !primary.keys.is_subset(&standby.keys) {
        (
            WarningId::MissingSigningKey,
            "lacks one of the primary's signing keys",
            "add the primary's sa.pub to the standby's API servers with one more --service-account-key-file".to_owned(),
        )
    } else if primary.issuer != standby.issuer {
        (
            WarningId::DifferentIssuer,
            "uses a different issuer",
            format!(
                "set --service-account-issuer={} on the standby's API servers, and add the same value to \
                 --api-audiences",
                primary.issuer
            ),
        )
    } else {
        report.pass("the standby has the primary's signing keys and its issuer");
        return Ok(());
    };
    let evidence = format!("service account tokens will get 401 after a switch, because the standby {problem}");
    report.warn(id.about(&[]), evidence, fix);
    Ok(())
}
