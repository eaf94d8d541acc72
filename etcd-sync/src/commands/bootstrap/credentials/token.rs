//! Updates the Secret with the token and the CA of the primary's API server.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use common_runtime::input::{CONFIG_BYTES_MAX, read_bytes};
use etcd_sync_config::Config;

use crate::commands::bootstrap::flags::BootstrapArgs;
use crate::commands::bootstrap::{own_cluster, secrets};
use crate::output::print;

/// Stores a token that was given as a chart value, and a fetched CA. It never removes a CA.
pub async fn store(config: &Config, options: &BootstrapArgs, fetched_ca: Option<Vec<u8>>) -> Result<()> {
    let (Some(secret), Some(namespace)) = (&options.active_cluster_token_secret, &options.namespace) else {
        return Ok(());
    };
    let mut files = BTreeMap::from_iter(fetched_ca.map(|ca| ("ca.crt".to_owned(), ca)));
    if options.store_token {
        let file = config.api_servers.primary.as_ref().and_then(|server| server.token_file.as_ref());
        let file = file.context("--active-cluster-token-file is missing")?;
        let token = read_bytes(file, CONFIG_BYTES_MAX).with_context(|| format!("cannot read {}", file.display()))?;
        files.insert("token".to_owned(), token);
    }
    if files.is_empty() {
        return Ok(());
    }
    let keys = Vec::from_iter(files.keys().cloned()).join(" and ");
    let standby = own_cluster(config).await?;
    let written = secrets::merge(&standby, namespace, secret, files).await?;
    print(&format!("Secret {namespace}/{secret}, {keys}: {written}\n"));
    Ok(())
}
