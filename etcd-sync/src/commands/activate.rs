//! `etcd-sync activate`: puts in place what a promotion has left waiting.

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_store::link::role::role;

use crate::executor::activate::Activation;
use crate::output::{Outcome, print, refuse};

/// Moves what may be live now. Exit code 1: something goes on waiting.
pub async fn run(config: Config) -> Result<Outcome> {
    let (etcd, keys, encryption) = (config.standby.etcd()?, StateKeys::new(&config.link), config.encryption()?);
    // After a failover of another link, this one's primary may live: it manages the same volumes.
    if let Ok(Role::None) = role(&config.primary.etcd()?).await {
        return refuse(format!(
            "the primary of link {0} is still running and uses the volumes that are waiting here. Stop that primary \
             first. To keep it running instead, remove this link and its waiting objects with `etcd-sync unlink {0}`",
            config.link
        ));
    }
    let done = Activation { etcd: &etcd, keys: &keys, scope: &config.scope, encryption: &encryption }.run().await?;
    print(&format!("{done}\n"));
    Ok(if done.is_complete() { Outcome::Success } else { Outcome::Differences })
}
