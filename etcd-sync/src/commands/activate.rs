//! `etcd-sync activate`: activates the objects that still wait after a promotion.

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_store::link::role::role;

use crate::executor::activate::{Activated, Activation};
use crate::output::{Ending, Outcome, Report, refuse};

/// Activates the waiting objects. Exits with code 1 if any remain.
pub async fn run(config: Config) -> Result<Ending> {
    let (etcd, keys, encryption) = (config.standby.etcd()?, StateKeys::new(&config.link), config.encryption()?);
    // After a failover of another link, this link's primary may still run and manage the same volumes.
    if let Ok(Role::None) = role(&config.primary.etcd()?).await {
        return refuse(format!(
            "the primary of link {0} is still running and uses the volumes that are waiting here. Stop that primary \
             first. To keep it running instead, remove this link and its waiting objects with `etcd-sync unlink {0}`",
            config.link
        ));
    }
    let done = Activation { etcd: &etcd, keys: &keys, scope: &config.scope, encryption: &encryption }.run().await?;
    let outcome = Outcome::success_if(done.is_complete());
    Ok(Ending::new(done, Ok(outcome)))
}

impl Report for Activated {
    fn text(&self) -> String {
        format!("{self}\n")
    }

    fn json(&self) -> serde_json::Value {
        Activated::json(self)
    }
}
