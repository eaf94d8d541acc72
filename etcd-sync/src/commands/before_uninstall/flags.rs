//! The flags of `before-uninstall`.

use clap::Args;
use common_runtime::config::Environment;
use etcd_sync_config::environment::{namespace, variable};

use super::plan::HelmRelease;
use crate::flags::outage::OutageArgs;

/// `etcd-sync before-uninstall`.
#[derive(Clone, Debug, Args)]
pub struct BeforeUninstallArgs {
    #[command(flatten)]
    pub outage: OutageArgs,

    /// `None` outside the chart's hook.
    #[arg(skip)]
    pub release: Option<HelmRelease>,
}

impl BeforeUninstallArgs {
    pub fn with_environment(mut self, environment: &Environment) -> Self {
        let read = |name| variable(environment, name).map(str::to_owned);
        if let (Some(name), Some(namespace)) = (read("HELM_RELEASE"), namespace(environment)) {
            self.release = Some(HelmRelease { name, namespace, deployed_revision: read("HELM_REVISION") });
        }
        self
    }
}
