//! Finds the host names and addresses that belong only to the primary.

use std::collections::BTreeSet;

use axum::http::Uri;
use common_etcd::{Error, Etcd};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::conflicts::Names;

use crate::pair::Pair;

/// Keys in these directories end with a node's name or an API server's address.
const DIRECTORIES: [&str; 2] = ["minions/", "masterleases/"];

/// The primary's addresses and node names, except those that the standby shares.
pub async fn of_primary(config: &Config, pair: &Pair) -> Result<Names, Error> {
    let api_server = config.api_servers.primary.iter().map(|server| &server.url);
    let (primary, standby) = tokio::try_join!(
        names(&pair.primary, &config.scope, config.primary.endpoints().iter().chain(api_server)),
        names(&pair.standby, &config.scope, config.standby.endpoints().iter())
    )?;
    Ok(Names::new(&primary - &standby))
}

async fn names(etcd: &Etcd, scope: &Scope, urls: impl Iterator<Item = &String>) -> Result<BTreeSet<String>, Error> {
    let host = |url: &String| Some(url.parse::<Uri>().ok()?.host()?.trim_matches(['[', ']']).to_owned());
    let mut names: BTreeSet<String> = urls.filter_map(host).collect();
    for range in DIRECTORIES.iter().flat_map(|directory| scope.ranges_below(directory)) {
        let from = range.start.len();
        let page = etcd.read(ReadRange { range, limit: 0, keys_only: true, revision: 0 }).await?;
        names.extend(page.kvs.iter().map(|kv| printable(&kv.key[from..])));
    }
    Ok(names)
}
