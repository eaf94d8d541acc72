//! Finds, ends and starts the pods of a standby.

mod ending;
mod own;
mod waking;

use std::collections::BTreeSet;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::link::pods::{PodList, UnwantedPod, is_blocked, is_in_blocked_namespace};
use etcd_sync_core::object::{header, pod};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::NAMESPACES;
use etcd_sync_core::scope::pods::{PODS, WORKLOADS};

use super::PAGE;
use crate::cluster::read::{Scan, get_objects};
use crate::pair::Pair;

pub(super) use self::own::may_be_same_object;
pub use self::waking::Waker;

/// Values that are read at once.
const VALUES_AT_ONCE: usize = 100;

/// The pods of one cluster. `scope` has the rules that apply to them.
#[derive(Clone, Copy)]
pub struct Pods<'a> {
    pub(super) etcd: &'a Etcd,
    pub(super) scope: &'a Scope,
    pub(super) encryption: &'a Encryption,
}

/// The keys of a directory, a few at a time. It holds one page of keys, and no values.
struct Batches<'a> {
    pods: Pods<'a>,
    pages: Scan<'a>,
    keys: std::vec::IntoIter<KeyValue>,
    is_wanted: fn(&Scope, &[u8]) -> bool,
}

impl<'a> Pods<'a> {
    /// Lists the pods that the block would refuse.
    pub async fn unwanted(&self) -> Result<PodList, Error> {
        let mut list = PodList::default();
        self.for_each_unwanted(|pod| list.add(pod)).await?;
        Ok(list)
    }

    pub async fn for_each_unwanted(&self, mut each: impl FnMut(&UnwantedPod)) -> Result<(), Error> {
        let mut batches = self.batches(PODS, is_blocked);
        while let Some(batch) = batches.next_unwanted().await? {
            batch.iter().for_each(&mut each);
        }
        Ok(())
    }

    /// Whether the block would keep a workload from running.
    pub async fn are_wanted(&self) -> Result<bool, Error> {
        // A workload that cannot be read may want pods.
        let wants_pods = |stored: &KeyValue| {
            let Ok(plain) = self.encryption.keyring.decrypt(&stored.key, &stored.value) else { return true };
            header(&plain).ok().is_none_or(|header| pod::wants_pods(&header, &plain))
        };
        for directory in WORKLOADS {
            let mut workloads = self.batches(directory, is_in_blocked_namespace);
            while let Some(batch) = workloads.next().await? {
                if batch.iter().any(wants_pods) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn batches(&self, directory: &str, is_wanted: fn(&Scope, &[u8]) -> bool) -> Batches<'a> {
        let pages = Scan::keys(self.etcd, self.scope.ranges_below(directory), PAGE);
        Batches { pods: *self, pages, keys: Vec::new().into_iter(), is_wanted }
    }
}

impl Batches<'_> {
    async fn next_key(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            if let Some(found) = self.keys.find(|found| (self.is_wanted)(self.pods.scope, &found.key)) {
                return Ok(Some(found.key));
            }
            let Some(page) = self.pages.next().await? else { return Ok(None) };
            self.keys = page.kvs.into_iter();
        }
    }

    /// The newest values of the next keys, ready to be decrypted.
    async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        let mut keys = Vec::new();
        while keys.len() < VALUES_AT_ONCE
            && let Some(key) = self.next_key().await?
        {
            keys.push(key);
        }
        if keys.is_empty() {
            return Ok(None);
        }
        get_objects(self.pods.etcd, self.pods.encryption, keys).await.map(Some)
    }

    async fn next_unwanted(&mut self) -> Result<Option<Vec<UnwantedPod>>, Error> {
        let keyring = &self.pods.encryption.keyring;
        let batch = self.next().await?;
        Ok(batch.map(|batch| batch.into_iter().filter_map(|stored| UnwantedPod::of(keyring, stored)).collect()))
    }
}

/// The namespaces that either cluster has, each with its Kubernetes prefix.
pub async fn namespaces_of_both(pair: &Pair, scope: &Scope) -> Result<Vec<(String, String)>, Error> {
    let mut all = BTreeSet::new();
    for prefix in scope.kubernetes_prefixes() {
        let (primary, standby) =
            tokio::try_join!(namespaces(&pair.primary, prefix), namespaces(&pair.standby, prefix))?;
        all.extend(primary.into_iter().chain(standby).map(|name| (prefix.to_owned(), name)));
    }
    Ok(all.into_iter().collect())
}

/// The names of a cluster's namespaces below one Kubernetes prefix.
pub(super) async fn namespaces(etcd: &Etcd, prefix: &str) -> Result<Vec<String>, Error> {
    let directory = format!("{prefix}{NAMESPACES}");
    let range = KeyRange::prefix(directory.as_bytes());
    Scan::keys(etcd, [range], PAGE).map(|namespace| printable(&namespace.key[directory.len()..])).await
}
