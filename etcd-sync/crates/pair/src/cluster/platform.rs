//! Finds out whether a cluster runs Alauda Container Platform.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::{Page, ReadRange};
use futures_util::TryStreamExt;

/// Directories that have keys only where the platform is installed, apart from the keys of the etcd-sync chart.
const DIRECTORIES: [&str; 5] = [
    "cluster.alauda.io/",
    "platform.tkestack.io/",
    "deployments/cpaas-system/",
    "statefulsets/cpaas-system/",
    "daemonsets/cpaas-system/",
];

/// The keys to read per directory. Must exceed the number that the etcd-sync chart creates there.
const PAGE: i64 = 20;

/// Detects the platform from keys in etcd, so that no API server is needed.
pub async fn is_installed(etcd: &Etcd, prefixes: &[&str]) -> Result<bool, Error> {
    let below =
        |prefix: &&str| DIRECTORIES.map(|directory| KeyRange::prefix(format!("{prefix}{directory}").as_bytes()));
    let ranges: Vec<KeyRange> = prefixes.iter().flat_map(below).collect();
    let request = |range: &KeyRange| ReadRange { range: range.clone(), limit: PAGE, keys_only: true, revision: 0 };
    let pages: Vec<Page> = etcd.read_many(ranges.iter().map(request).collect()).try_collect().await?;
    let has_other = |(range, page): (&KeyRange, Page)| {
        page.kvs.iter().any(|kv| !kv.key[range.start.len()..].starts_with(b"etcd-sync"))
    };
    Ok(ranges.iter().zip(pages).any(has_other))
}
