//! Finds, ends and starts the pods of a standby.

mod ending;
mod own;
mod waking;

use std::collections::{BTreeSet, HashSet};
use std::future::ready;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::link::pods::{PodList, UnwantedPod, is_blocked, is_in_blocked_namespace};
use etcd_sync_core::object::{header, pod};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::NAMESPACES;
use etcd_sync_core::scope::pods::{PODS, WORKLOADS};
use futures_util::stream::{self, BoxStream, StreamExt, TryChunksError, TryStreamExt};

use super::PAGE;
use crate::cluster::read::Scan;
use crate::pair::Pair;

pub(super) use self::own::may_be_same_object;
pub use self::waking::Waker;

/// The keys that are listed at once. Their values arrive in the bounded rounds of [`Etcd::get_many`].
const KEYS_AT_ONCE: i64 = 10_000;
/// The objects of one batch. One transaction can change them all.
const BATCH_OBJECTS: usize = 100;

type Batches<'a, T> = BoxStream<'a, Result<Vec<T>, Error>>;

/// The pods of one cluster. `scope` has the rules that apply to them.
#[derive(Clone, Copy)]
pub struct Pods<'a> {
    pub(super) etcd: &'a Etcd,
    pub(super) scope: &'a Scope,
    pub(super) encryption: &'a Encryption,
}

impl<'a> Pods<'a> {
    /// Lists the pods that the block would refuse.
    pub async fn unwanted(&self) -> Result<PodList, Error> {
        let mut list = PodList::default();
        let mut batches = self.all_unwanted();
        while let Some(batch) = batches.try_next().await? {
            batch.iter().for_each(|pod| list.add(pod));
        }
        Ok(list)
    }

    /// Whether there is any such pod. The reading stops at the first.
    pub async fn has_unwanted(&self) -> Result<bool, Error> {
        let mut batches = self.all_unwanted();
        while let Some(batch) = batches.try_next().await? {
            if !batch.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The UIDs of the unwanted pods that have one of these keys.
    pub(crate) async fn unwanted_uids(&self, mut keys: Vec<Bytes>) -> Result<HashSet<String>, Error> {
        keys.retain(|key| is_blocked(self.scope, key));
        let mut uids = HashSet::new();
        let mut batches = self.only_unwanted(self.objects(self.etcd, keys));
        while let Some(batch) = batches.try_next().await? {
            uids.extend(batch.iter().filter_map(|pod| Some(pod.header()?.uid.clone())));
        }
        Ok(uids)
    }

    /// Whether the block would keep a workload from running.
    pub async fn are_wanted(&self) -> Result<bool, Error> {
        // A workload that cannot be read may want pods.
        let wants_pods = |stored: &KeyValue| {
            let Ok(plain) = self.encryption.keyring.decrypt(&stored.key, &stored.value) else { return true };
            header(&plain).ok().is_none_or(|header| pod::wants_pods(&header, &plain))
        };
        for directory in WORKLOADS {
            let mut workloads = self.directory(directory, is_in_blocked_namespace);
            while let Some(batch) = workloads.try_next().await? {
                if batch.iter().any(wants_pods) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn all_unwanted(self) -> Batches<'a, UnwantedPod> {
        self.only_unwanted(self.directory(PODS, is_blocked))
    }

    fn only_unwanted(self, pods: Batches<'a, KeyValue>) -> Batches<'a, UnwantedPod> {
        let keyring = &self.encryption.keyring;
        pods.map_ok(move |batch| batch.into_iter().filter_map(|pod| UnwantedPod::of(keyring, pod)).collect()).boxed()
    }

    /// The objects of a directory whose keys are wanted. No other values are read.
    fn directory(self, directory: &str, is_wanted: fn(&Scope, &[u8]) -> bool) -> Batches<'a, KeyValue> {
        let pages = Scan::keys(self.etcd, self.scope.ranges_below(directory), KEYS_AT_ONCE);
        let objects = stream::try_unfold(pages, move |mut pages| async move {
            let Some(page) = pages.next().await? else { return Ok::<_, Error>(None) };
            let keys = page.kvs.into_iter().map(|kv| kv.key).filter(|key| is_wanted(self.scope, key));
            Ok(Some((self.objects(self.etcd, keys.collect()), pages)))
        });
        objects.try_flatten().boxed()
    }

    /// The newest values of the keys that exist in `etcd`, ready to be decrypted.
    fn objects(self, etcd: &'a Etcd, keys: Vec<Bytes>) -> Batches<'a, KeyValue> {
        let existing = etcd.get_many(keys, 0).try_filter_map(|found| ready(Ok(found)));
        let batches = existing.try_chunks(BATCH_OBJECTS).map_err(|TryChunksError(_, error)| error);
        let unwrap_keys = move |batch: Vec<KeyValue>| async move {
            self.encryption.unwrap_keys(&batch).await;
            Ok(batch)
        };
        batches.and_then(unwrap_keys).boxed()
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
