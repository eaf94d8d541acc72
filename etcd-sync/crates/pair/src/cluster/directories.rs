//! Lists the directories in key ranges, without reading all keys and without a round trip for each directory.
//!
//! Each round reads a few keys from every unfinished range. It then skips past the last directory that it saw, and
//! splits the rest of the range at each byte of that directory's name. So the number of rounds depends on the length of
//! the names, and not on the number of directories.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, prefix_end, successor};
use etcd_sync_core::etcd::request::ReadRange;
use futures_util::TryStreamExt;

/// Keys read in one round, shared among its ranges.
const ROUND_KEYS: usize = 2_000;

/// Minimum number of keys to read from each range.
const RANGE_KEYS_MIN: usize = 4;

/// Only this many leading bytes of a name are used to split a range.
const NAME_BYTES_MAX: usize = 128;

/// Returns the first key of each directory in the disjoint `ranges`, in order. `end_of` returns the first key after a key's
/// directory. No further round starts once `max` directories are known, so the list may then have gaps.
pub async fn first_keys(
    etcd: &Etcd,
    mut ranges: Vec<KeyRange>,
    end_of: impl Fn(&[u8]) -> Bytes,
    max: usize,
) -> Result<Vec<Bytes>, Error> {
    let mut by_end: BTreeMap<Bytes, Bytes> = BTreeMap::new();
    while !ranges.is_empty() && by_end.len() < max {
        let limit = (ROUND_KEYS / ranges.len()).max(RANGE_KEYS_MIN) as i64;
        let request = |range: &KeyRange| ReadRange { range: range.clone(), limit, keys_only: true, revision: 0 };
        let mut pages = etcd.read_many(ranges.iter().map(request).collect());
        for range in std::mem::take(&mut ranges) {
            let Some(page) = pages.try_next().await? else { break };
            for kv in &page.kvs {
                let end = end_of(&kv.key);
                if by_end.get(&end).is_none_or(|first| kv.key < first) {
                    by_end.insert(end, Bytes::copy_from_slice(&kv.key));
                }
            }
            if let Some(last) = page.kvs.last().filter(|_| page.more) {
                ranges.extend(remainder(&range, &last.key, end_of(&last.key)));
            }
        }
    }
    let mut keys: Vec<Bytes> = by_end.into_values().collect();
    keys.sort();
    Ok(keys)
}

/// The prefix of `key` up to and including the first slash at or after byte `from`.
pub fn directory(key: &[u8], from: usize) -> Option<&[u8]> {
    let slash = key.iter().skip(from).position(|&byte| byte == b'/')?;
    Some(&key[..=from + slash])
}

/// The first key after the key's [`directory`], or the key's successor if it has no directory.
pub fn directory_end(key: &[u8], from: usize) -> Bytes {
    directory(key, from).map_or_else(|| successor(key), prefix_end)
}

/// Splits the part of `range` that starts at `end`, at the keys where the next directory names are likely to start.
/// `last` is the last key that was read before `end`.
fn remainder(range: &KeyRange, last: &[u8], end: Bytes) -> Vec<KeyRange> {
    if !range.contains(&end) {
        return Vec::new();
    }
    let name = &last[..end.len().min(last.len()).min(NAME_BYTES_MAX)];
    let mut cuts: BTreeSet<Bytes> = (0..name.len()).map(|at| prefix_end(&name[..=at])).collect();
    // Names vary at the byte where an earlier round split the range, so also split at that byte's other likely values.
    if let Some((_, common)) = range.start.split_last()
        && let Some(&byte) = last.strip_prefix(common).and_then(<[u8]>::first)
    {
        let is_usual = |byte: &u8| byte.is_ascii_digit() || byte.is_ascii_lowercase();
        let values = (byte..=byte.saturating_add(b'z' - b'0')).filter(|value| is_usual(value) || !is_usual(&byte));
        cuts.extend(values.map(|value| prefix_end(&[common, &[value]].concat())));
    }
    range.from(end).cut(&cuts)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of rounds needed to find all `names`, if each directory has more keys than one page.
    fn rounds(names: impl Iterator<Item = String>) -> usize {
        let keys: BTreeSet<Bytes> = names.map(|name| Bytes::from(format!("/{name}/key"))).collect();
        let mut ranges = vec![KeyRange::prefix(b"/")];
        let mut found = BTreeSet::new();
        let mut rounds = 0;
        while !ranges.is_empty() {
            for range in std::mem::take(&mut ranges) {
                let Some(key) = keys.range(range.start.clone()..).next().filter(|key| range.contains(key)) else {
                    continue;
                };
                found.insert(key.clone());
                ranges.extend(remainder(&range, key, directory_end(key, 1)));
            }
            rounds += 1;
        }
        assert_eq!(found, keys);
        rounds
    }

    #[test]
    fn listing_a_thousand_large_directories_needs_few_round_trips() {
        let hash = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let counts = [
            rounds((0..1_000).map(|number| format!("folder-{number}"))),
            rounds((0..1_000).map(|number| format!("TEAM_{number:04}.example.com"))),
            rounds((0..1_000).map(|number| format!("{:x}", hash(number)))),
            rounds((0..1_000).filter_map(|number| char::from_u32(0x4e00 + number)).map(String::from)),
        ];
        assert!(counts.iter().all(|&count| count <= 12), "{counts:?}");
    }
}
