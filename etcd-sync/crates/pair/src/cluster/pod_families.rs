//! Reads pods without downloading all replicas of a workload.
//!
//! A *family* has the pods whose names differ only in the suffix that a controller appends: five random characters
//! (`String` in k8s.io/apimachinery/pkg/util/rand), or an ordinal. Any other pod is a family of its own.

use std::collections::BTreeMap;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use futures_util::TryStreamExt;

use super::read::Scan;

const RANDOM_CHARACTERS: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const RANDOM_LENGTH: usize = 5;

/// Keys in the first page of each range.
const KEYS_PAGE: i64 = 100;

/// Lists the pods in `ranges`, and visits one of each family in any order. `visit` returns whether it needs the rest of
/// that family too. The values are ready to be decrypted.
pub async fn visit_families(
    etcd: &Etcd,
    encryption: &Encryption,
    ranges: Vec<KeyRange>,
    is_wanted: impl Fn(&[u8]) -> bool,
    mut visit: impl FnMut(&KeyValue) -> bool,
) -> Result<(), Error> {
    // Each family's start, and its suffixes with a slash after each. That takes far less memory than its keys.
    let mut families: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
    let add = |pod: KeyValue| {
        if is_wanted(&pod.key) {
            let start = family_of(&pod.key);
            let suffixes = families.entry(start.to_vec()).or_default();
            suffixes.extend_from_slice(&pod.key[start.len()..]);
            suffixes.push(b'/');
        }
    };
    Scan::keys(etcd, ranges, KEYS_PAGE).for_each(add).await?;

    let firsts = Vec::from_iter(families.iter().map(|(start, suffixes)| keys_of(start, suffixes).swap_remove(0)));
    let mut firsts = etcd.get_many(firsts, 0);
    let mut others = Vec::new();
    for (start, suffixes) in families {
        let first = firsts.try_next().await?.flatten();
        encryption.unwrap_keys(first.as_slice()).await;
        // A pod that was deleted meanwhile says nothing about its family.
        if first.as_ref().is_none_or(&mut visit) {
            others.extend(keys_of(&start, &suffixes).into_iter().skip(1));
        }
    }
    let mut others = etcd.get_many(others, 0);
    while let Some(found) = others.try_next().await? {
        encryption.unwrap_keys(found.as_slice()).await;
        if let Some(pod) = &found {
            visit(pod);
        }
    }
    Ok(())
}

fn keys_of(start: &[u8], suffixes: &[u8]) -> Vec<Bytes> {
    let suffixes = suffixes[..suffixes.len() - 1].split(|&byte| byte == b'/');
    suffixes.map(|suffix| Bytes::from([start, suffix].concat())).collect()
}

/// The start that a pod's key shares with its family.
fn family_of(key: &[u8]) -> &[u8] {
    let Some(dash) = key.iter().rposition(|&byte| byte == b'-') else { return key };
    let (start, suffix) = key.split_at(dash + 1);
    let is_random = suffix.len() == RANDOM_LENGTH && suffix.iter().all(|byte| RANDOM_CHARACTERS.contains(byte));
    if is_random || suffix.iter().all(u8::is_ascii_digit) { start } else { key }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_suffixes_of_controllers_join_a_family() {
        for (key, family) in [
            ("pods/shop/web-5d8f7c9b4-x2v7k", "pods/shop/web-5d8f7c9b4-"),
            ("pods/shop/db-10", "pods/shop/db-"),
            ("pods/shop/web-debug", "pods/shop/web-debug"),
            ("pods/team-1/2", "pods/team-1/2"),
            ("pods/shop/alone", "pods/shop/alone"),
        ] {
            assert_eq!(family_of(key.as_bytes()), family.as_bytes());
        }
    }
}
