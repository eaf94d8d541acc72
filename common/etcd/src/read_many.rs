//! Many small reads in few round trips.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use common_etcd_core::kv::{KeyValue, Revision, successor};
use common_etcd_core::request::{Page, ReadRange};
use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::cluster::Etcd;
use crate::connection::Method;
use crate::convert::{key_and_range_end, key_value};
use crate::error::Error;
use crate::proto::{RangeRequest, RequestOp, TxnRequest, TxnResponse};
use crate::read::SORT_BY_VALUE;
use crate::timeouts::Timeouts;

/// The RPC for batched reads. A batch whose response exceeds the limit is split and retried.
const BATCH: Method = Method { is_compressible: true, response_bytes_max: 2 << 20, ..Method::new("a read") };

/// Maximum concurrent transactions.
const BATCHES_AT_ONCE: usize = 8;

/// The values in each batch of the first round. Values of 100 KB, such as CRDs, still fit.
const FIRST_BATCH_VALUES: usize = 16;

/// Maximum factor by which batches grow from one round to the next.
const BATCH_GROWTH_MAX: usize = 8;

/// Maximum concurrent unbatched reads, each of which can return 1.5 MiB.
const SINGLE_READS_AT_ONCE: usize = 16;

impl Etcd {
    /// Yields the result of each request, in order. The requests are sent in read-only transactions, so about a thousand
    /// small reads take one round trip. Large values are read in rounds of at most 16 MiB.
    ///
    /// The results are those of [`Etcd::read`], except that a key-only read of more than one key may omit leases.
    pub fn read_many(&self, requests: Vec<ReadRange>) -> BoxStream<'_, Result<Page, Error>> {
        // Start with small batches to learn the value sizes, because etcd sends even oversized responses in full.
        let batch_size = if requests.iter().all(|request| request.keys_only) { usize::MAX } else { FIRST_BATCH_VALUES };
        let rounds = BatchReader { etcd: self, rest: requests.into(), batch_size, batches: BATCHES_AT_ONCE };
        stream::unfold(rounds, |mut rounds| async move { Some((rounds.next().await?, rounds)) }).flatten().boxed()
    }

    /// Yields each key's value at `revision` (0: the newest), in order. See [`Etcd::read_many`].
    pub fn get_many(
        &self,
        keys: impl IntoIterator<Item = Bytes>,
        revision: Revision,
    ) -> BoxStream<'_, Result<Option<KeyValue>, Error>> {
        let requests = keys.into_iter().map(|key| ReadRange::single(key, false, revision));
        self.read_many(requests.collect()).map_ok(|mut page| page.kvs.pop()).boxed()
    }

    /// Returns whether each key exists now, in order. See [`Etcd::read_many`].
    pub async fn exist(&self, keys: Vec<Bytes>) -> Result<Vec<bool>, Error> {
        let requests = keys.into_iter().map(|key| ReadRange::single(key, true, 0));
        self.read_many(requests.collect()).map_ok(|page| !page.kvs.is_empty()).try_collect().await
    }

    async fn read_batch(&self, batch: &[ReadRange]) -> Result<Vec<Page>, Error> {
        let request = TxnRequest { compare: vec![], success: batch.iter().map(operation).collect(), failure: vec![] };
        let timeouts = Timeouts::while_receiving(self.inner.request_timeout);
        let response: TxnResponse =
            self.inner.call_linearizable(BATCH, request, timeouts).await.inspect_err(|error| {
                if matches!(error, Error::TooManyOps { .. }) {
                    self.inner.txn_limits.ops.fetch_min((batch.len() / 2).max(1), Ordering::Relaxed);
                }
            })?;
        self.inner.record_head(response.header.as_ref());
        let revision = response.header.unwrap_or_default().revision;
        let pages = response.responses.into_iter().filter_map(|op| op.range).map(|range| Page {
            revision,
            kvs: range.kvs.into_iter().map(key_value).collect(),
            more: range.more,
            count: range.count,
        });
        Ok(pages.collect())
    }
}

/// The requests that were not answered yet, and the size of the next round.
struct BatchReader<'a> {
    etcd: &'a Etcd,
    rest: VecDeque<ReadRange>,
    batch_size: usize,
    batches: usize,
}

impl<'a> BatchReader<'a> {
    /// Sends the next batches concurrently. A batch that is too large or slow is left for the next round, with all after it.
    async fn next(&mut self) -> Option<BoxStream<'a, Result<Page, Error>>> {
        let etcd = self.etcd;
        let size = self.batch_size.min(etcd.inner.txn_limits.ops.load(Ordering::Relaxed));
        let batches: Vec<Vec<ReadRange>> =
            self.rest.make_contiguous().chunks(size).take(self.batches).map(<[_]>::to_vec).collect();
        if batches.is_empty() {
            return None;
        }
        let reads: Vec<_> = batches.iter().map(|batch| etcd.read_batch(batch)).collect();
        let responses = join_all(reads).await;
        let sizes = responses.iter().flatten().map(|pages| pages.iter().map(Page::size_bytes).sum::<usize>());
        let growth = sizes.max().map_or(1, |largest| BATCH.response_bytes_max / 2 / largest.max(1));
        self.batch_size = size.saturating_mul(growth.clamp(1, BATCH_GROWTH_MAX));
        self.batches = BATCHES_AT_ONCE;
        let mut results = Vec::new();
        for (batch, response) in batches.into_iter().zip(responses) {
            let count = batch.len();
            results.push(match response {
                Ok(pages) => stream::iter(pages).map(Ok).boxed(),
                Err(error)
                    if count > 1 && (matches!(error, Error::MessageTooLarge { .. }) || error.is_slow_response()) =>
                {
                    self.batch_size = count.div_ceil(4);
                    self.batches = 1;
                    break;
                }
                Err(error) if error.is_unresponsive() => stream::repeat(Err(error)).take(count).boxed(),
                // The error may concern only some of the requests.
                Err(_) => {
                    stream::iter(batch).map(move |request| etcd.read(request)).buffered(SINGLE_READS_AT_ONCE).boxed()
                }
            });
            self.rest.drain(..count);
        }
        Some(stream::iter(results).flatten().boxed())
    }
}

fn operation(&ReadRange { ref range, limit, keys_only, revision }: &ReadRange) -> RequestOp {
    let (key, range_end) = key_and_range_end(range);
    let mut request = RangeRequest { key, range_end, limit, revision, keys_only, ..Default::default() };
    if keys_only && range.end == successor(&range.start) {
        // Request sorting by value, because etcd 3.7 otherwise omits the lease from a key-only read.
        request.sort_target = SORT_BY_VALUE;
        request.limit = 0;
    }
    RequestOp { range: Some(request), ..Default::default() }
}
