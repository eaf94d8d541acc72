//! Reads a cluster's role.

use common_etcd::{Error, Etcd};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;

use crate::cluster::read::link_names;
use crate::migrate::stored_roles;
use crate::pair::Pair;

/// Reads the role in effect.
pub async fn role(etcd: &Etcd) -> Result<Role, Error> {
    Ok(Role::of_key(stored_roles(etcd, 0).await?.role()))
}

/// The role of the configured primary, if it was demoted in favour of another standby or is a standby itself. A
/// demotion by a switchover to this standby, whose run is in this standby's journal, gives `None`.
pub async fn former_primary(Pair { primary, standby, .. }: &Pair) -> Result<Option<Role>, Error> {
    let role = role(primary).await?;
    let Role::Demoted { token } = &role else { return Ok((role == Role::Standby).then_some(role)) };
    for name in link_names(standby, 0).await? {
        if standby.get(&StateKeys::new(&name).journal_entry(token)).await?.0.is_some() {
            return Ok(None);
        }
    }
    Ok(Some(role))
}
