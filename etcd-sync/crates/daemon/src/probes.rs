//! Background reads that supply data to a session or end it.

use common_etcd::{Error, Etcd};
use etcd_sync_config::ApiServers;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::paused::{Paused, Skew};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::api_server::standby_served_versions;
use etcd_sync_pair::cluster::prefixes::holds_usual_kubernetes;
use etcd_sync_pair::copy::skew::SkewReader;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links::{demoted_source, standby_links};
use etcd_sync_pair::record::role::role;
use etcd_sync_session::{Ended, SessionRefusal};
use tracing::{debug, warn};

use crate::health::Health;

/// Unwraps the KMS data keys of `values`, and finds the CRDs that must not be written.
pub(super) async fn prepare(skew: &SkewReader, side: Side, values: &[KeyValue]) -> Result<Paused, Error> {
    skew.encryption.unwrap_keys(values).await;
    skew.find_crds_to_pause(if side == Side::Primary { values } else { &[] }).await
}

/// Restarts the session if the paused kinds have changed, or the standby's served versions have become known.
pub(super) async fn check_version_skew(reader: SkewReader, servers: ApiServers, known: Skew) -> Option<Ended> {
    if known.paused.is_empty() && known.served.is_some() {
        return None;
    }
    let now = reader.recheck_pauses(&known, standby_served_versions(&servers).await).await.ok()?;
    let restart =
        Ended::Restart { force_copy: false, reason: "the paused kinds or the standby's API versions have changed" };
    (now != known).then_some(restart)
}

/// Whether an API server has begun to use either etcd, although the scope would treat its data as plain keys.
pub(super) async fn treats_kubernetes_as_plain_keys(pair: &Pair, scope: &Scope) -> Result<bool, Error> {
    Ok(scope.is_wide()
        && (holds_usual_kubernetes(&pair.primary).await? || holds_usual_kubernetes(&pair.standby).await?))
}

/// Checks that the primary has become neither demoted nor a standby. In the usual case this takes one read.
pub(super) async fn check_primary_role(pair: &Pair, health: &Health) -> Option<Ended> {
    let role = role(&pair.primary).await.inspect_err(|error| debug!(%error, "cannot read the primary's role")).ok()?;
    if matches!(role, Role::Demoted { .. }) {
        note_demotion(pair, health).await;
        return None;
    }
    health.set(|state| state.demoted_source = None);
    if role != Role::Standby {
        return None;
    }
    let refusal = loop_refusal(&pair.primary).await;
    refusal.inspect_err(|error| debug!(%error, "cannot read the primary's role or pairs")).ok()?.map(Ended::Refused)
}

/// The refusal of a primary that is a standby itself.
pub(super) async fn loop_refusal(primary: &Etcd) -> Result<Option<SessionRefusal>, Error> {
    let links = standby_links(primary).await?;
    Ok((!links.is_empty()).then(|| SessionRefusal::PrimaryIsStandby { links: links.join(", ") }))
}

/// Records and logs whether a switchover to another standby has demoted the primary. Replication continues, because the
/// demotion may be undone.
async fn note_demotion(pair: &Pair, health: &Health) {
    if let Ok(demoted) = demoted_source(pair).await
        && health.set(|state| std::mem::replace(&mut state.demoted_source, demoted.clone())) != demoted
        && let Some(why) = demoted
    {
        warn!("{why}");
    }
}
