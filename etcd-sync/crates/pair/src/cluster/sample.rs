//! A few values of every resource below a Kubernetes prefix, without reading all keys.

use std::collections::VecDeque;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, prefix_end, successor};
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_core::object::object_key::resource_of;
use etcd_sync_core::scope::Scope;
use futures_util::stream::{StreamExt, TryStreamExt, iter};

use super::directories::{directory_end, first_keys};

/// Values read at once.
const PAGE: i64 = 3;

/// Maximum reads per resource: enough to skip every namespace that is excluded by default.
const READS_MAX: usize = 16;

/// Maximum reads of an encrypted resource in which a wanted value was found. One read is not enough, because other
/// namespaces may use another encryption key.
const ENCRYPTED_READS_MAX: usize = 3;

/// Maximum number of directories to search for resources.
const DIRECTORIES_MAX: usize = 10_000;

/// Resources that are sampled concurrently. All samples are kept anyway, so this does not bound memory.
const READERS: usize = 512;

/// The prefix of every encrypted value (apiserver/pkg/server/options/encryptionconfig).
pub const ENCRYPTED: &[u8] = b"k8s:enc:";

/// The values to search for. A sample may also contain others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampleTarget {
    InScope,
    /// Values that no synchronizer has written.
    OutOfScope,
    Any,
}

/// The resource of a key, such as `secrets` or `example.com/widgets`.
pub fn resource<'a>(prefix: &str, key: &'a [u8]) -> Option<&'a [u8]> {
    resource_of(key.strip_prefix(prefix.as_bytes())?)
}

/// Samples every resource below `prefix`, with a few attempts to find `wanted` values.
pub async fn read_sample(
    etcd: &Etcd,
    prefix: &str,
    scope: &Scope,
    wanted: SampleTarget,
) -> Result<Vec<KeyValue>, Error> {
    let range_of = |key: &[u8]| Some(KeyRange::prefix(&[prefix.as_bytes(), resource(prefix, key)?, b"/"].concat()));
    let end_of = |key: &[u8]| range_of(key).map_or_else(|| directory_end(key, prefix.len()), |range| range.end);
    let skipped = if wanted == SampleTarget::InScope { scope.bulk_out_of_scope() } else { Vec::new() };
    let ranges = Vec::from_iter(parts(prefix).iter().flat_map(|part| part.without(&skipped)));
    let keys = first_keys(etcd, ranges, end_of, DIRECTORIES_MAX).await?;
    let resources: Vec<KeyRange> = keys.iter().filter_map(|key| range_of(key)).collect();
    let first_page = |range: &KeyRange| ReadRange { range: range.clone(), limit: PAGE, keys_only: false, revision: 0 };
    let pages: Vec<Page> = etcd.read_many(resources.iter().map(first_page).collect()).try_collect().await?;
    let samples = iter(resources.into_iter().zip(pages))
        .map(|(range, page)| sample_resource(etcd, range, page.kvs, scope, wanted));
    let samples: Vec<Vec<KeyValue>> = samples.buffered(READERS).try_collect().await?;
    Ok(samples.into_iter().flatten().collect())
}

/// Continues after a resource's first `page`, if that is not enough.
async fn sample_resource(
    etcd: &Etcd,
    whole: KeyRange,
    mut page: Vec<KeyValue>,
    scope: &Scope,
    wanted: SampleTarget,
) -> Result<Vec<KeyValue>, Error> {
    let mut kept: Vec<KeyValue> = Vec::new();
    // Prefetched values. A cluster-scoped resource has no namespaces to skip, so one request fetches all later pages.
    let mut prefetched = VecDeque::new();
    for attempt in 1.. {
        let is_page_full = page.len() == PAGE as usize;
        kept.extend(page);
        let found = kept.iter().any(|kv| is_wanted(kv, scope, wanted));
        let encrypted = kept.iter().any(|kv| kv.value.starts_with(ENCRYPTED));
        let reads_max = match (found, encrypted) {
            (false, _) => READS_MAX,
            (true, true) => ENCRYPTED_READS_MAX,
            (true, false) => 1,
        };
        let Some(last) = kept.last().filter(|_| is_page_full && attempt < reads_max) else { break };
        let Some(next) = next_start_key(&whole, &last.key, scope, wanted) else { break };
        if prefetched.is_empty() {
            let reads = if next == successor(&last.key) { reads_max - attempt } else { 1 };
            let request =
                ReadRange { range: whole.from(next), limit: PAGE * reads as i64, keys_only: false, revision: 0 };
            prefetched.extend(etcd.pages(request).next().await?.into_iter().flat_map(|page| page.kvs));
        }
        page = prefetched.drain(..prefetched.len().min(PAGE as usize)).collect();
    }
    Ok(kept)
}

fn is_wanted(kv: &KeyValue, scope: &Scope, wanted: SampleTarget) -> bool {
    match wanted {
        SampleTarget::Any => true,
        SampleTarget::InScope => scope.in_scope(&kv.key) && kv.lease == 0,
        SampleTarget::OutOfScope => !scope.in_scope(&kv.key),
    }
}

/// The next start key: after the namespace of `last` or, for out-of-scope values, in the next excluded namespace.
fn next_start_key(whole: &KeyRange, last: &[u8], scope: &Scope, wanted: SampleTarget) -> Option<Bytes> {
    let root = &whole.start;
    let name = last.strip_prefix(&root[..])?;
    let Some(slash) = name.iter().position(|&byte| byte == b'/') else {
        // The resource is cluster-scoped.
        return Some(successor(last));
    };
    if wanted == SampleTarget::OutOfScope {
        let namespace = &name[..slash];
        let next = scope.excluded_namespaces().iter().find(|excluded| excluded.as_bytes() > namespace)?;
        return Some([&root[..], next.as_bytes(), b"/"].concat().into());
    }
    Some(prefix_end(&last[..root.len() + slash + 1]))
}

/// Splits the prefix by the next byte, for concurrent reads.
fn parts(prefix: &str) -> Vec<KeyRange> {
    let cuts = Vec::from_iter((b'b'..=b'z').map(|byte| Bytes::from([prefix.as_bytes(), &[byte]].concat())));
    KeyRange::prefix(prefix.as_bytes()).cut(&cuts)
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::scope::ScopeConfig;

    use super::*;

    #[test]
    fn split_ranges_cover_the_prefix_without_gaps() {
        let parts = parts("/registry/");
        assert_eq!(parts.first().unwrap().start, "/registry/");
        assert_eq!(parts.last().unwrap().end, "/registry0");
        assert!(parts.windows(2).all(|pair| pair[0].end == pair[1].start && pair[0].start < pair[0].end));
    }

    #[test]
    fn next_start_key_skips_the_current_namespace() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let prefix_range = KeyRange::prefix(b"/registry/secrets/");
        let next = |last: &str, wanted| {
            let start_key = next_start_key(&prefix_range, last.as_bytes(), &scope, wanted);
            start_key.map(|start_key| String::from_utf8(start_key.to_vec()).unwrap())
        };
        let start_key = next("/registry/secrets/default/a", SampleTarget::InScope);
        assert_eq!(start_key.as_deref(), Some("/registry/secrets/default0"));
        let start_key = next("/registry/secrets/inside/a", SampleTarget::OutOfScope);
        assert_eq!(start_key.as_deref(), Some("/registry/secrets/kube-node-lease/"));
        assert_eq!(next("/registry/secrets/zzz/a", SampleTarget::OutOfScope), None);
        let start_key = next("/registry/secrets/a", SampleTarget::OutOfScope);
        assert_eq!(start_key.as_deref(), Some("/registry/secrets/a\0"));
    }
}
