//! Cuts listed keys into parts of about one page, and reads them.

use bytes::Bytes;
use common_etcd_core::kv::{KeyRange, KeyValue};
use common_etcd_core::pager::{KEYS_PER_SAMPLE, RangePage, directory};
use common_etcd_core::request::{Page, ReadRange};
use tokio::task::JoinSet;

use crate::MAX_RESPONSE_BYTES;
use crate::cluster::Etcd;
use crate::error::Error;

/// Target size of a page. One above [`PAGE_BYTES_MAX`] is read again with fewer keys.
const PAGE_BYTES: usize = 1 << 20;
const PAGE_BYTES_MAX: usize = 4 << 20;

/// etcd loads the values even if it returns only keys, so a page of keys is limited by their number too.
const PAGE_KEYS_MAX: i64 = 10_000;

/// Maximum factor by which the key limit grows from one page to the next.
const PAGE_GROWTH_MAX: i64 = 8;

/// The least size that is assumed for a value. It limits the keys of a page in which large values were not sampled.
const VALUE_BYTES_MIN: usize = 512;

/// The position of a directory's first sample. Small directories have none, so that few values are read twice.
const FIRST_SAMPLE: usize = 15;

/// Maximum repeats of a page that was still arriving at its time limit.
const SLOW_REPEATS_MAX: u32 = 3;

/// A read in flight. It is a task, because unread responses would fill the connection's window and block other requests.
pub(super) struct Part {
    read: JoinSet<Result<Page, Error>>,
    request: ReadRange,
    /// Whether the caller's range continues after this part.
    more: bool,
}

impl Part {
    pub(super) fn start(etcd: &Etcd, request: ReadRange, more: bool) -> Part {
        let mut read = JoinSet::new();
        read.spawn(read_fitting(etcd.clone(), request.clone()));
        Part { read, request, more }
    }

    /// Waits for the page, and starts to read the keys that did not fit into it.
    pub(super) async fn finish(&mut self, etcd: &Etcd) -> Result<(Page, Option<Part>), Error> {
        let page = output(&mut self.read).await?;
        let limit = keys_after(&page, page.kvs.len() as i64);
        let rest = page.rest(self.request.range.clone()).map(|range| ReadRange { range, limit, ..self.request });
        let rest = rest.map(|request| Part::start(etcd, request, self.more));
        Ok((Page { more: page.more || self.more, count: 0, ..page }, rest))
    }
}

/// The output of the only task in a set.
pub(super) async fn output<T: 'static>(task: &mut JoinSet<T>) -> T {
    common_runtime::task::output(task.join_next().await.expect("the output is taken once")).await
}

/// The number of keys to request after a page for which `limit` keys were expected.
pub(super) fn keys_after(page: &Page, limit: i64) -> i64 {
    let fitting = (PAGE_BYTES * page.kvs.len() / page.size_bytes().max(1)) as i64;
    fitting.min(limit.saturating_mul(PAGE_GROWTH_MAX)).clamp(1, PAGE_KEYS_MAX)
}

/// Reads a page. Returns `None` if it is too large, and has more than one key.
pub(super) async fn read_capped(etcd: &Etcd, request: ReadRange) -> Result<Option<Page>, Error> {
    let read = |limit: i64| {
        let bytes_max = if limit > 1 { PAGE_BYTES_MAX } else { MAX_RESPONSE_BYTES };
        etcd.read_within(ReadRange { limit, ..request.clone() }, bytes_max)
    };
    match repeat_if_slow(request.limit, read).await {
        Err(Error::MessageTooLarge { .. }) if request.limit > 1 => Ok(None),
        page => page.map(Some),
    }
}

/// Calls `read` with a number of keys, and again with fewer while the link is too slow for them.
async fn repeat_if_slow<T, F>(mut limit: i64, read: impl Fn(i64) -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut repeats = 0;
    loop {
        match read(limit).await {
            Err(error) if error.is_slow_response() && repeats < SLOW_REPEATS_MAX => {
                tracing::warn!(%error, keys = limit, "reading a page timed out; retrying with fewer keys");
            }
            page => return page,
        }
        repeats += 1;
        limit = (limit / 4).max(1);
    }
}

/// Reads a page, with fewer keys if it is too large.
pub(super) async fn read_fitting(etcd: Etcd, mut request: ReadRange) -> Result<Page, Error> {
    loop {
        match read_capped(&etcd, request.clone()).await? {
            Some(page) => return Ok(page),
            None => request.limit = (request.limit / 4).max(1),
        }
    }
}

/// The keys whose values stand for the sizes of their neighbours.
pub(super) fn sampled_keys(listed: &[KeyValue]) -> Vec<Bytes> {
    directories(listed).flat_map(samples).map(|kv| kv.key.clone()).collect()
}

/// Cuts the range of a listing into parts, each with its number of keys. `sizes` belong to the [`sampled_keys`].
pub(super) fn cut(listed: &RangePage, mut sizes: &[usize]) -> Vec<(KeyRange, i64)> {
    let mut parts = Vec::new();
    let mut rest = listed.range.clone();
    let mut keys = 0;
    let mut bytes = 0;
    for directory in directories(&listed.kvs) {
        let sampled;
        (sampled, sizes) = sizes.split_at(samples(directory).count());
        let mean = (sampled.iter().sum::<usize>() / sampled.len().max(1)).max(VALUE_BYTES_MIN);
        for (index, kv) in directory.iter().enumerate() {
            if bytes >= PAGE_BYTES {
                let end = Bytes::copy_from_slice(&kv.key);
                let start = std::mem::replace(&mut rest.start, end.clone());
                parts.push((KeyRange { start, end }, std::mem::take(&mut keys)));
                bytes = 0;
            }
            keys += 1;
            bytes += kv.key.len() + sampled.get(index / KEYS_PER_SAMPLE).map_or(mean, |&nearby| nearby.max(mean));
        }
    }
    parts.push((rest, keys));
    parts
}

fn directories(listed: &[KeyValue]) -> impl Iterator<Item = &[KeyValue]> {
    listed.chunk_by(|one, next| directory(&one.key) == directory(&next.key))
}

fn samples(directory: &[KeyValue]) -> impl Iterator<Item = &KeyValue> {
    directory.iter().skip(FIRST_SAMPLE).step_by(KEYS_PER_SAMPLE)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::BTreeMap;
    use std::time::Duration;

    use super::*;
    use crate::labels::tests::STANDBY;
    use crate::timeouts::RESPONSE_TIME_MAX;

    /// Reads 64 keys from a server that times out for more than `fitting`. Returns the requested limits, and the success.
    async fn limits_requested(fitting: i64, after: Duration) -> (Vec<i64>, bool) {
        let limits = RefCell::new(Vec::new());
        let read = |limit| {
            limits.borrow_mut().push(limit);
            let timeout = Error::Timeout { labels: &STANDBY, endpoint: String::new(), call: "a read", after };
            std::future::ready(if limit <= fitting { Ok(()) } else { Err(timeout) })
        };
        let result = repeat_if_slow(64, read).await;
        (limits.into_inner(), result.is_ok())
    }

    #[tokio::test]
    async fn slow_page_is_repeated_with_fewer_keys_but_silence_fails_at_once() {
        assert_eq!(limits_requested(10, RESPONSE_TIME_MAX).await, (vec![64, 16, 4], true));
        assert_eq!(limits_requested(0, RESPONSE_TIME_MAX).await, (vec![64, 16, 4, 1], false));
        assert_eq!(limits_requested(10, Duration::from_secs(10)).await, (vec![64], false));
    }

    #[test]
    fn parts_of_mixed_directories_cover_the_range_in_few_pages_that_fit() {
        let mut sizes: BTreeMap<Bytes, usize> = BTreeMap::new();
        let mut add = |name: &str, count: usize, size: fn(usize) -> usize| {
            sizes.extend((0..count).map(|number| (Bytes::from(format!("/r/{name}/{number:05}")), size(number))));
        };
        add("accounts", 3_000, |_| 300);
        add("definitions", 50, |_| 100_000);
        add("maps", 3_000, |number| if (1_024..1_216).contains(&number) { 60_000 } else { 200 });
        add("secrets", 3_000, |number| if number % 7 == 0 { 48_000 } else { 500 });
        let listed_key = |key: &Bytes| KeyValue {
            key: key.clone(),
            value: Bytes::new(),
            create_revision: 1,
            mod_revision: 1,
            lease: 0,
        };
        let kvs = sizes.keys().map(listed_key).collect();
        let listed = RangePage { range: KeyRange::prefix(b"/r/"), kvs, revision: 1, is_ordered: false };
        let sampled = Vec::from_iter(sampled_keys(&listed.kvs).iter().map(|key| sizes[key]));
        let total: usize = sizes.values().sum();
        assert!(sampled.iter().sum::<usize>() < total / 30);

        let parts = cut(&listed, &sampled);
        assert!(parts.len() < 2 * total / PAGE_BYTES, "{} parts", parts.len());
        let mut start = listed.range.start.clone();
        for (range, keys) in parts {
            let within = || sizes.range(range.start.clone()..range.end.clone()).map(|(_, size)| size);
            assert!(range.start == start && within().count() as i64 == keys, "{range:?}");
            assert!(within().sum::<usize>() < PAGE_BYTES_MAX, "{range:?}");
            start = range.end;
        }
        assert_eq!(start, listed.range.end);
    }
}
