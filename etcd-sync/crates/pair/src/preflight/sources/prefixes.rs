//! Finds the prefixes below which each cluster has Kubernetes data.

use common_etcd::{Error, Etcd};
use etcd_sync_core::scope::Scope;

use crate::cluster::prefixes::{holds_kubernetes, other_prefixes};
use crate::preflight::options::Clients;

/// Whether each cluster has Kubernetes data below a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefixFact {
    pub prefix: String,
    pub primary: bool,
    pub standby: bool,
}

/// Reads which prefixes hold Kubernetes data. If the standby lacks one of the primary's, also returns its prefixes
/// outside the scope. Without `has_primary`, only the standby is read.
pub async fn read(clients: Clients<'_>, has_primary: bool) -> Result<(Vec<PrefixFact>, Vec<String>), Error> {
    let known: Vec<&str> = clients.scope.kubernetes_prefixes().collect();
    let mut facts = Vec::new();
    for prefix in &known {
        let bytes = prefix.as_bytes();
        let on_primary = async { Ok(has_primary && holds_kubernetes(clients.primary, bytes).await?) };
        let (primary, standby) = tokio::try_join!(on_primary, holds_kubernetes(clients.standby, bytes))?;
        facts.push(PrefixFact { prefix: (*prefix).to_owned(), primary, standby });
    }
    let other = if facts.iter().any(|fact| fact.primary && !fact.standby) {
        other_prefixes(clients.standby, &known).await?
    } else {
        Vec::new()
    };
    Ok((facts, other))
}

/// Whether this is a plain etcd pair: the scope has plain prefixes, and the standby holds no Kubernetes data.
pub async fn is_plain_pair(standby: &Etcd, scope: &Scope) -> Result<bool, Error> {
    if scope.plain_prefixes().next().is_none() {
        return Ok(false);
    }
    for prefix in scope.kubernetes_prefixes() {
        if holds_kubernetes(standby, prefix.as_bytes()).await? {
            return Ok(false);
        }
    }
    Ok(true)
}
