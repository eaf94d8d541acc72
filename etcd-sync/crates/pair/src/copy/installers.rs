//! Reads the GitOps objects in scope that install etcd-sync.

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::installers::{DIRECTORIES, Installer};
use futures_util::future::try_join_all;

/// The objects in one request. An Application lists all its resources.
const PAGE: i64 = 100;

pub async fn read(etcd: &Etcd, scope: &Scope, encryption: &Encryption) -> Result<Vec<Installer>, Error> {
    let ranges = DIRECTORIES.iter().flat_map(|directory| scope.ranges_below(directory));
    let reads: Vec<_> = ranges.map(|range| read_range(etcd, scope, encryption, range)).collect();
    Ok(try_join_all(reads).await?.concat())
}

async fn read_range(
    etcd: &Etcd,
    scope: &Scope,
    encryption: &Encryption,
    range: KeyRange,
) -> Result<Vec<Installer>, Error> {
    let mut installers = Vec::new();
    let mut pages = etcd.pages(ReadRange { range, limit: PAGE, keys_only: false, revision: 0 });
    while let Some(page) = pages.next().await? {
        encryption.unwrap_keys(&page.kvs).await;
        installers
            .extend(page.kvs.iter().filter_map(|stored| Installer::recognize(scope, &encryption.keyring, stored)));
    }
    Ok(installers)
}
