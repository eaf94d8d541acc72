//! The flags of `switchover`.

use clap::Args;
use common_runtime::config::{ConfigError, Environment};
use etcd_sync_config::environment::service_host;

use crate::switch::flags::{ProcedureArgs, ProcedureConfig, SwitchoverFlags};

/// `etcd-sync switchover`.
#[derive(Clone, Debug, Args)]
pub struct SwitchoverArgs {
    /// Shared with `failover`.
    #[command(flatten)]
    pub procedure: ProcedureArgs,

    #[command(flatten)]
    pub flags: SwitchoverFlags,
}

#[derive(Clone, Debug)]
pub struct SwitchoverConfig {
    pub procedure: ProcedureConfig,
    pub flags: SwitchoverFlags,
    /// The command runs in a Kubernetes pod.
    pub in_pod: bool,
}

impl SwitchoverConfig {
    pub fn new(args: SwitchoverArgs, environment: &Environment) -> Result<SwitchoverConfig, ConfigError> {
        Ok(SwitchoverConfig {
            procedure: ProcedureConfig::new(args.procedure, environment)?,
            flags: args.flags,
            in_pod: service_host(environment).is_some(),
        })
    }
}
