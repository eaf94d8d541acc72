//! Names the platform's plugins that only one of the two clusters `global` has. Each keeps its own installation.

use std::collections::BTreeSet;

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::scope::content;
use etcd_sync_core::scope::platform::is_global_plugin;
use etcd_sync_model::findings::{Checked, Report, WarningId};
use futures_util::future::try_join;

use super::CopyObservation;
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

pub async fn read(clients: Clients<'_>) -> Result<Plugins, Error> {
    let (primary, standby) = try_join(list(clients, clients.primary), list(clients, clients.standby)).await?;
    Ok(Sides { primary, standby })
}

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    let plugins = report.require(&seen.plugins)?;
    for (side, own) in plugins.each() {
        for plugin in own.difference(plugins.get(side.other())) {
            let evidence =
                format!("only the {side}'s cluster global has the plugin {plugin}, and plugins are not copied");
            report.warn(
                WarningId::Plugin.about(&[plugin]),
                evidence,
                format!("install it on the {} too", side.other()),
            );
        }
    }
    Ok(())
}

async fn list(Clients { scope, encryption, .. }: Clients<'_>, etcd: &Etcd) -> Result<BTreeSet<String>, Error> {
    let name = |stored| {
        let header = content::header(&encryption.keyring, &stored).filter(is_global_plugin)?;
        Some(printable(header.label(MODULE_LABEL).unwrap_or(&header.name).as_bytes()))
    };
    let scan = Scan::objects(etcd, encryption, scope.ranges_below(MODULE_INFOS), PAGE);
    let mut plugins: BTreeSet<String> = scan.filter_map(name).await?;
    plugins.remove(OWN_PLUGIN);
    Ok(plugins)
}
