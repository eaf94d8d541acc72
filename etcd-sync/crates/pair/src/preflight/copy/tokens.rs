//! Checks that the standby accepts the service account tokens that the primary issued.

use etcd_sync_model::findings::{Check, Finding, WarningId};

use super::context::CopyContext;
use crate::preflight::sources::api_servers::ClientResult;
use crate::preflight::sources::signer::{self, Signer};

/// Reads the OpenID documents of both API servers.
pub async fn gather(context: &CopyContext<'_>) -> [Option<Signer>; 2] {
    if !context.has_primary {
        return [None, None];
    }
    let servers = context.clients.api_servers;
    let ask = async |cluster: ClientResult| signer::read(&cluster.ok()??).await;
    let primary = async { ask(servers.primary_cluster().await).await };
    let standby = async { ask(servers.standby_cluster().await).await };
    tokio::join!(primary, standby).into()
}

/// Returns no finding unless both API servers publish their signing keys.
pub fn decide(signers: &[Option<Signer>; 2]) -> Vec<Finding> {
    let [Some(primary), Some(standby)] = signers else { return Vec::new() };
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
        return vec![Finding::pass(Check::Tokens, "the standby has the primary's signing keys and its issuer")];
    };
    let warning = id.about(&[]);
    let evidence = format!("service account tokens will get 401 after a switch, because the standby {problem}");
    vec![Finding::warn(Check::Tokens, warning, evidence, fix)]
}
