//! The flags of `restart-services`.

use clap::Args;
use common_runtime::config::ConfigError;
use etcd_sync_config::{ApiServers, SOURCES};

use crate::flags::confirm::ConfirmArgs;
use crate::kubernetes::flags::RestartArgs;

/// `etcd-sync restart-services`.
#[derive(Clone, Debug, Args)]
pub struct RestartServicesArgs {
    /// The pods to restart.
    #[command(flatten)]
    pub restart: RestartArgs,

    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

impl RestartServicesArgs {
    /// Fails if pods are to be restarted on the standby, and no API server is configured at all.
    pub fn require_api_server(&self, servers: &ApiServers) -> Result<(), ConfigError> {
        if !self.restart.labels().is_empty() && *servers == ApiServers::default() {
            let remedy = "pass --standby-kubeconfig FILE, or --standby-api-server and --standby-api-token-file, or run \
                          this command in a pod on the standby";
            return Err(SOURCES.missing("standby-kubeconfig", remedy));
        }
        Ok(())
    }
}
