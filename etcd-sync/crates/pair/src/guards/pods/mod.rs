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
use etcd_sync_core::link::pods::{PodCensus, PodList, UnwantedPod, is_blocked, is_in_blocked_namespace};
use etcd_sync_core::object::{header, pod};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::NAMESPACES;
use etcd_sync_core::scope::pods::{PODS, WORKLOADS};
use futures_util::stream::{self, BoxStream, StreamExt, TryChunksError, TryStreamExt};

use super::PAGE;
use crate::cluster::read::Scan;
use crate::pair::Pair;

pub(super) use self::own::{is_same_object, may_be_same_object};
pub use self::waking::Waker;

/// The keys that are listed at once. Their values arrive in the bounded rounds of [`Etcd::get_many`].
const KEYS_AT_ONCE: i64 = 10_000;
/// The objects of one batch. One transaction can change them all.
const BATCH_OBJECTS: usize = 100;
/// The Pods of one batch that has no values.
const BATCH_KEYS: usize = 1_000;

type Batches<'a, T> = BoxStream<'a, Result<Vec<T>, Error>>;

/// The pods of one cluster. `scope` has the rules that apply to them.
#[derive(Clone, Copy)]
pub struct Pods<'a> {
    pub(super) etcd: &'a Etcd,
    pub(super) scope: &'a Scope,
    pub(super) encryption: &'a Encryption,
    pub(super) census: Option<&'a PodCensus>,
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
        self.all_unwanted().try_any(|batch| ready(!batch.is_empty())).await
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
        let mut pages = self.listed(&WORKLOADS, is_in_blocked_namespace);
        while let Some(page) = pages.try_next().await? {
            let workloads = self.objects(self.etcd, page.into_iter().map(|kv| kv.key).collect());
            if workloads.try_any(|batch| ready(batch.iter().any(wants_pods))).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads the values of the blocked Pods, except those that the census knows.
    fn all_unwanted(self) -> Batches<'a, UnwantedPod> {
        let examine = move |mut listed: Vec<KeyValue>| {
            let is_known = |kv: &mut KeyValue| self.census.is_some_and(|census| census.is_unwanted(kv));
            let known = Vec::from_iter(listed.extract_if(.., is_known));
            let known = stream::iter(known).map(UnwantedPod::unread).chunks(BATCH_KEYS).map(Ok);
            known.chain(self.only_unwanted(self.objects(self.etcd, listed.into_iter().map(|kv| kv.key).collect())))
        };
        self.listed(&[PODS], is_blocked).map_ok(examine).try_flatten().boxed()
    }

    fn only_unwanted(self, pods: Batches<'a, KeyValue>) -> Batches<'a, UnwantedPod> {
        let keyring = &self.encryption.keyring;
        pods.map_ok(move |batch| batch.into_iter().filter_map(|pod| UnwantedPod::of(keyring, pod)).collect()).boxed()
    }

    /// The wanted keys of these directories, without their values.
    fn listed(self, directories: &[&str], is_wanted: fn(&Scope, &[u8]) -> bool) -> Batches<'a, KeyValue> {
        let ranges = Vec::from_iter(directories.iter().flat_map(|directory| self.scope.ranges_below(directory)));
        let pages = stream::try_unfold(Scan::keys(self.etcd, ranges, KEYS_AT_ONCE), move |mut pages| async move {
            let Some(page) = pages.next().await? else { return Ok::<_, Error>(None) };
            Ok(Some((Vec::from_iter(page.kvs.into_iter().filter(|kv| is_wanted(self.scope, &kv.key))), pages)))
        });
        pages.boxed()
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
