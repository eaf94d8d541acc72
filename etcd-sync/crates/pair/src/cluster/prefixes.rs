//! Finds the prefixes under which API servers store data.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::scope::STATE_ROOT;
use etcd_sync_core::scope::content::kube_system_key;
use futures_util::future::join_all;

use super::directories::{directory, directory_end, first_keys};

/// The key of an API server's compactor, which is outside its prefix.
pub const COMPACTOR: &[u8] = b"compact_rev_key";

/// The default `--etcd-prefix`, the prefix of OpenShift, and the empty prefix.
const USUAL_PREFIXES: [&str; 3] = ["/registry/", "/kubernetes.io/", "/"];

/// Folders searched at each depth.
const FOLDERS_MAX: usize = 1_000;

/// Maximum number of path segments in a prefix that the search finds.
const DEPTH_MAX: usize = 2;

/// Whether an API server stores data under this prefix, which must end with a slash.
pub async fn holds_kubernetes(etcd: &Etcd, prefix: &[u8]) -> Result<bool, Error> {
    Ok(etcd.get(&kube_system_key(prefix)).await?.0.is_some())
}

/// Whether an API server stores below one of the usual prefixes, or compacts this etcd. It reads only single keys.
pub async fn holds_usual_kubernetes(etcd: &Etcd) -> Result<bool, Error> {
    let marks = USUAL_PREFIXES.map(kube_system_key);
    let reads: Vec<_> = marks.iter().map(|key| &key[..]).chain([COMPACTOR]).map(|key| etcd.get(key)).collect();
    for read in join_all(reads).await {
        match read {
            Ok((Some(_), _)) => return Ok(true),
            Ok((None, _)) | Err(Error::PermissionDenied { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// Searches the etcd for prefixes that an API server stores below, other than the `known` ones.
pub async fn other_prefixes(etcd: &Etcd, known: &[&str]) -> Result<Vec<String>, Error> {
    let mut found = Vec::new();
    // An API server puts a slash in front of its prefix.
    let mut folders = vec![b"/".to_vec()];
    for depth in 1..=DEPTH_MAX {
        // The length of a key's folder at the previous depth.
        let parent = |key: &[u8]| (0..depth).fold(0, |from, _| directory(key, from).map_or(key.len(), <[u8]>::len));
        let ranges = folders.drain(..).map(|folder| KeyRange::prefix(&folder)).collect();
        let keys = first_keys(etcd, ranges, |key| directory_end(key, parent(key)), FOLDERS_MAX).await?;
        let is_other = |child: &&[u8]| *child != STATE_ROOT && known.iter().all(|known| known.as_bytes() != *child);
        let children: Vec<&[u8]> =
            keys.iter().filter_map(|key| directory(key, parent(key))).filter(is_other).take(FOLDERS_MAX).collect();
        let marks = children.iter().map(kube_system_key).collect();
        let marked = etcd.exist(marks).await?;
        for (child, is_marked) in children.into_iter().zip(marked) {
            if is_marked {
                found.push(String::from_utf8_lossy(child).into_owned())
            } else {
                folders.push(child.to_vec())
            }
        }
    }
    Ok(found)
}
