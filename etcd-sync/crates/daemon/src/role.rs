//! Records the standby's role, the link's scope and the primary's addresses, after the preflight and before the first write.

use common_etcd::Etcd;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::overlap::ScopeRecord;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::preflight::overlap_failure;
use etcd_sync_pair::record::addresses::completed;
use etcd_sync_pair::record::identity;
use etcd_sync_pair::record::links::{Link, others, overlap};
use etcd_sync_session::init_role;
use tracing::info;

use super::drive::SessionOutcome;
use super::probes::loop_refusal;

/// Creates the role if there is none (`no_role`), and records a new scope or new addresses. It then checks again for loops
/// and overlaps, because two links that start together can both pass the first check.
pub(super) async fn record_role_and_scope(
    primary: &Etcd,
    standby: &Etcd,
    fence: &Fence,
    scope: &Scope,
    addresses: &PrimaryAddresses,
    no_role: bool,
) -> Result<(), SessionOutcome> {
    identity::create_if_absent(standby, fence).await?;
    let keys = &fence.keys;
    // Check before writing, because the record of a refused link would block the other link.
    refuse_overlap(standby, keys, scope).await?;
    let recorded = standby.get_all([keys.scope.clone(), keys.primary_addresses.clone()]).await?.gets;
    let addresses = completed(addresses, primary, recorded.last().and_then(Option::as_ref)).encode();
    let wanted = [(&keys.scope, ScopeRecord::of(scope).encode()), (&keys.primary_addresses, addresses)];
    let mut puts = Vec::new();
    for ((key, value), recorded) in wanted.into_iter().zip(recorded) {
        if no_role || recorded.is_none_or(|kv| kv.value != value) {
            puts.push(Op::Put { key: key.clone(), value, lease: 0 });
        }
    }
    if puts.is_empty() {
        return Ok(());
    }
    let mut init = init_role(keys);
    init.success.extend(puts.clone());
    let without_role = Txn { compares: fence.leads_standby(), success: puts, failure: vec![] };
    // Creating the role key fails if another link was faster.
    for txn in no_role.then_some(init).into_iter().chain([without_role]) {
        if standby.txn(txn).await.map_err(|failure| SessionOutcome::Failed(failure.error().clone()))?.succeeded {
            break;
        }
    }
    if let Some(refusal) = loop_refusal(primary).await? {
        return Err(refusal.into());
    }
    refuse_overlap(standby, keys, scope).await
}

/// Logs the standby's other links, which share its role.
pub(super) async fn log_other_links(standby: Etcd, keys: StateKeys) {
    if let Ok(others) = others(&standby, &keys).await
        && !others.is_empty()
    {
        let links: Vec<String> = others.iter().map(Link::text).collect();
        info!(links = links.join(", "), "this standby has other pairs: a promotion ends all of them");
    }
}

async fn refuse_overlap(standby: &Etcd, keys: &StateKeys, scope: &Scope) -> Result<(), SessionOutcome> {
    let others = others(standby, keys).await?;
    let overlap = overlap(standby, keys, scope, &others).await?;
    match overlap {
        Some(overlap) => Err(SessionOutcome::Paused(PauseReason::Preflight, overlap_failure(&overlap).text())),
        None => Ok(()),
    }
}
