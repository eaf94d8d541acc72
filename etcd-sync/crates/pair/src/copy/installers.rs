//! Reads the GitOps objects in scope that install etcd-sync.

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::installers::{DIRECTORIES, Installer};

use crate::cluster::read::Scan;

/// The objects in one request. An Application lists all its resources.
const PAGE: i64 = 100;

pub async fn read(etcd: &Etcd, scope: &Scope, encryption: &Encryption) -> Result<Vec<Installer>, Error> {
    let ranges = Vec::from_iter(DIRECTORIES.iter().flat_map(|directory| scope.ranges_below(directory)));
    let recognize = |stored: KeyValue| Installer::recognize(scope, &encryption.keyring, &stored);
    Scan::objects(etcd, encryption, ranges, PAGE).filter_map(recognize).await
}
