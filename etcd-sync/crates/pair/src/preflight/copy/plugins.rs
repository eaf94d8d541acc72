//! Names the platform's plugins that only one of the two clusters `global` has. Each keeps its own installation.

use std::collections::BTreeSet;

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::scope::content;
use etcd_sync_core::scope::platform::is_global_plugin;
use etcd_sync_model::findings::{Check, Finding, WarningId};
use futures_util::future::try_join;

use super::context::CopyContext;
use crate::cluster::read::Scan;
use crate::preflight::options::Clients;

const MODULE_INFOS: &str = "cluster.alauda.io/moduleinfoes/";
const MODULE_LABEL: &str = "cpaas.io/module-name";
/// The platform installs this plugin on the standby only.
const OWN_PLUGIN: &str = "etcd-sync";

/// The objects in one request.
const PAGE: i64 = 200;

/// The names of the plugins of each cluster.
pub type Plugins = Sides<BTreeSet<String>>;

pub async fn gather(context: &CopyContext<'_>) -> Plugins {
    let clients = context.clients;
    let read_both = async move {
        let (primary, standby) = try_join(read(clients, clients.primary), read(clients, clients.standby)).await?;
        Ok(Sides { primary, standby })
    };
    context.read(Check::Rules, Box::pin(read_both)).await
}

pub fn decide(Sides { primary, standby }: &Plugins) -> Vec<Finding> {
    let finding = |plugin: &String, has: &str, lacks: &str| {
        let evidence = format!("only the {has}'s cluster global has the plugin {plugin}, and plugins are not copied");
        let fix = format!("install it on the {lacks} too");
        Finding::warn(Check::Rules, WarningId::Plugin.about(&[plugin]), evidence, fix)
    };
    let only_primary = primary.difference(standby).map(|plugin| finding(plugin, "primary", "standby"));
    only_primary.chain(standby.difference(primary).map(|plugin| finding(plugin, "standby", "primary"))).collect()
}

async fn read(Clients { scope, encryption, .. }: Clients<'_>, etcd: &Etcd) -> Result<BTreeSet<String>, Error> {
    let name = |stored| {
        let header = content::header(&encryption.keyring, &stored).filter(is_global_plugin)?;
        Some(printable(header.label(MODULE_LABEL).unwrap_or(&header.name).as_bytes()))
    };
    let scan = Scan::objects(etcd, encryption, scope.ranges_below(MODULE_INFOS), PAGE);
    let mut plugins: BTreeSet<String> = scan.filter_map(name).await?;
    plugins.remove(OWN_PLUGIN);
    Ok(plugins)
}
