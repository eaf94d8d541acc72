//! `etcd-sync plan --explain KEY`: explains why a key is synchronized or filtered. Reads only the primary.

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_config::Config;
use etcd_sync_core::scope::content;
use etcd_sync_pair::cluster::read::get_objects;
use etcd_sync_pair::cluster::workload_clusters;
use etcd_sync_pair::pair::Pair;

use super::report::explain::Explanation;
use crate::output::{CommandOutcome, CommandReport, Ending, to_json};
use crate::write_back::read::ObjectReader;

const UNREADABLE: &str = "the primary cannot be read";

pub async fn run(config: &Config, keys: &[String]) -> Result<Ending> {
    let primary = &Pair::new(config)?.primary;
    let scope = &*config.scope;
    let encryption = &config.encryption()?;
    let read = get_objects(primary, encryption, keys.iter().cloned().map(Bytes::from).collect());
    let (found, platform) =
        tokio::try_join!(read, workload_clusters::read_cluster(primary, scope, encryption)).context(UNREADABLE)?;
    let header = |kv| content::header(&encryption.keyring, kv);
    let headers = Vec::from_iter(found.iter().filter_map(header));
    let mut kinds =
        ObjectReader { etcd: primary, scope, encryption }.owner_kinds(&headers).await.context(UNREADABLE)?;
    kinds.platform = platform;
    let explain = |key: &String| {
        let found = found.iter().find(|kv| kv.key == key.as_bytes());
        Explanation::new(scope, &kinds, key.as_bytes(), found, found.and_then(header).as_ref())
    };
    Ok(Ending::new(Vec::from_iter(keys.iter().map(explain)), Ok(CommandOutcome::Success)))
}

impl CommandReport for Vec<Explanation> {
    fn text(&self) -> String {
        self.iter().map(Explanation::text).collect()
    }

    fn json(&self) -> serde_json::Value {
        to_json(self)
    }
}
