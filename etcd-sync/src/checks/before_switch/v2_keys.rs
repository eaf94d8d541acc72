//! Warns about keys of etcd's v2 API, which are in a store of their own and are not synchronized.

use etcd_sync_model::findings::{Check, Finding, WarningId};
use etcd_sync_pair::preflight::FactError;
use etcd_sync_pair::preflight::reads::read_fact;

use super::context::SwitchContext;
use super::facts::Facts;
use crate::checks::options::CHECK_TIMEOUT;

/// The releases that can serve the v2 API.
const RELEASES_WITH_V2: [&str; 2] = ["3.4.", "3.5."];

/// Returns whether the primary has such keys. Kubernetes has none, so only a scope with plain keys is examined.
pub async fn gather(context: &SwitchContext<'_>) -> Result<bool, FactError> {
    if context.options.config.scope.plain_prefixes().next().is_none() || context.etcds().await.primary.is_err() {
        return Ok(false);
    }
    let primary = &context.pair.primary;
    let members = primary.answering_members(CHECK_TIMEOUT).await;
    let may_serve_v2 = |version: &str| RELEASES_WITH_V2.iter().any(|release| version.starts_with(release));
    match members.iter().find(|(_, member)| may_serve_v2(&member.version)) {
        Some((endpoint, _)) => read_fact(CHECK_TIMEOUT, primary.has_v2_keys(endpoint)).await,
        None => Ok(false),
    }
}

pub fn decide(_: &Facts, has_keys: Result<bool, FactError>) -> Vec<Finding> {
    let check = Check::Filtered;
    match has_keys {
        Ok(false) => Vec::new(),
        Ok(true) => vec![Finding::warn(
            check,
            WarningId::V2Keys.about(&[]),
            "not synchronized: the primary's keys of the v2 API",
            "move their applications to the v3 API. To list the keys, run ETCDCTL_API=2 etcdctl ls --recursive",
        )],
        Err(why) => vec![Finding::pass(check, format!("keys of the v2 API were not looked for ({why})"))],
    }
}
