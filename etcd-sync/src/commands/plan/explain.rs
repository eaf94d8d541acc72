//! `etcd-sync plan --explain KEY`: explains why a key is synchronized or filtered. Reads only the primary.

use anyhow::{Context, Result};
use common_etcd::Etcd;
use common_kms::Encryption;
use etcd_sync_config::Config;
use etcd_sync_core::scope::content::{self, CRDS, Kinds};
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::cluster::workload_clusters;
use etcd_sync_pair::pair::Pair;

use super::report::explain::Explanation;
use crate::output::{CommandOutcome, CommandReport, Ending, to_json};

/// The page size for CRDs, which are large.
const CRDS_PAGE: i64 = 20;

pub async fn run(config: &Config, keys: &[String]) -> Result<Ending> {
    let primary = Pair::new(config)?.primary;
    let encryption = config.encryption()?;
    let kinds = kinds(config, &primary, &encryption).await.context("the primary cannot be read")?;
    let mut explanations = Vec::new();
    for key in keys {
        let found = primary.get(key.as_bytes()).await.context("the primary cannot be read")?.0;
        encryption.unwrap_keys(found.as_slice()).await;
        let header = found.as_ref().and_then(|kv| content::header(&encryption.keyring, kv));
        explanations.push(Explanation::new(&config.scope, &kinds, key.as_bytes(), found.as_ref(), header.as_ref()));
    }
    Ok(Ending::new(explanations, Ok(CommandOutcome::Success)))
}

impl CommandReport for Vec<Explanation> {
    fn text(&self) -> String {
        self.iter().map(Explanation::text).collect()
    }

    fn json(&self) -> serde_json::Value {
        to_json(self)
    }
}

/// Reads the kinds that the primary's CRDs define, to resolve owner references, and its workload clusters.
async fn kinds(config: &Config, primary: &Etcd, encryption: &Encryption) -> Result<Kinds, common_etcd::Error> {
    let mut kinds = Kinds::with_platform(workload_clusters::read_cluster(primary, &config.scope, encryption).await?);
    let mut pages = Scan::objects(primary, encryption, config.scope.ranges_below(CRDS), CRDS_PAGE);
    while let Some(page) = pages.next().await? {
        let plaintexts = page.kvs.iter().filter_map(|kv| encryption.keyring.decrypt(&kv.key, &kv.value).ok());
        plaintexts.for_each(|plain| kinds.learn(&plain));
    }
    Ok(kinds)
}
