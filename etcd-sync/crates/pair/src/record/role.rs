//! Reads a cluster's role.

use common_etcd::{Error, Etcd};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::journal::{Run, State};
use etcd_sync_model::observation::Demotion;

use crate::cluster::read::link_names;
use crate::migrate::stored_roles;

/// Reads the role in effect.
pub async fn role(etcd: &Etcd) -> Result<Role, Error> {
    Ok(Role::of_key(stored_roles(etcd, 0).await?.role()))
}

/// Looks in the journals of a standby for the run that has demoted its source.
pub(crate) async fn demotion(standby: &Etcd, keys: &StateKeys, run: &str) -> Result<Demotion, Error> {
    for name in link_names(standby, 0).await? {
        let link = StateKeys::new(&name);
        let (Some(entry), _) = standby.get(&link.journal_entry(run)).await? else { continue };
        let is_abandoned = link == *keys && Run::decode(&entry.value).is_ok_and(|run| run.state == State::Abandoned);
        return Ok(if is_abandoned { Demotion::Abandoned } else { Demotion::ForStandby });
    }
    Ok(Demotion::ForOther)
}
