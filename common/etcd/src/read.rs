//! Reads. All are linearizable, and move on to another member when one fails.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use common_etcd_core::cluster_id::ClusterId;
use common_etcd_core::kv::{KeyRange, KeyValue, Revision, successor};
use common_etcd_core::request::{Page, ReadRange};

use crate::cluster::{Etcd, Identity, Inner};
use crate::connection::Method;
use crate::convert::{key_and_range_end, key_value};
use crate::error::Error;
use crate::proto::{RangeRequest, RangeResponse};
use crate::timeouts::Timeouts;

pub(crate) const RANGE: Method = Method { is_compressible: true, ..Method::new("a read") };

/// `RangeRequest.SortTarget.VALUE`.
pub(crate) const SORT_BY_VALUE: i32 = 4;

impl Etcd {
    /// Reads the cluster's ID and current revision, with a linearizable read of
    /// [`Options::probe_key`](crate::Options::probe_key).
    ///
    /// # Errors
    /// No member responded. [`Error::ClusterChanged`] is returned only if no endpoint of the pinned cluster works.
    pub async fn identity(&self) -> Result<Identity, Error> {
        let request = self.inner.probe();
        let header = self.range(Method { is_compressible: false, ..RANGE }, request).await?.header.unwrap_or_default();
        Ok(Identity {
            cluster_id: ClusterId(header.cluster_id),
            revision: header.revision,
            raft_term: header.raft_term,
        })
    }

    /// Reads a page of keys in key order.
    ///
    /// Keys and values are slices of the response buffer. Copy a key before keeping it long, or the whole page stays in
    /// memory.
    ///
    /// # Errors
    /// [`Error::Compacted`] or [`Error::FutureRevision`] for the requested revision, [`Error::MessageTooLarge`] above
    /// [`crate::MAX_RESPONSE_BYTES`] (halve the limit), or no member responded.
    pub async fn read(&self, request: ReadRange) -> Result<Page, Error> {
        self.read_within(request, RANGE.response_bytes_max).await
    }

    /// Like [`Etcd::read`], with the caller's limit on the size of the response.
    pub async fn read_within(&self, request: ReadRange, response_bytes_max: usize) -> Result<Page, Error> {
        let ReadRange { range, limit, keys_only, revision } = request;
        let (key, range_end) = key_and_range_end(&range);
        let method = Method { is_compressible: !(keys_only && limit == 1), response_bytes_max, ..RANGE };
        let request = RangeRequest { key, range_end, limit, revision, keys_only, ..Default::default() };
        let response = loop {
            let response = self.range(method, request.clone()).await?;
            if !keys_only || !self.inner.omits_leases.load(Ordering::Relaxed) {
                break response;
            }
            match self.with_leases(method, response, revision).await {
                // The revision of the first response was compacted before the leases were read. Read the page again.
                Err(Error::Compacted { .. }) if revision == 0 => {}
                response => break response?,
            }
        };
        Ok(Page {
            revision: response.header.unwrap_or_default().revision,
            kvs: response.kvs.into_iter().map(key_value).collect(),
            more: response.more,
            count: response.count,
        })
    }

    /// Returns the number of keys in a range, and the revision of the count.
    pub async fn count(&self, range: &KeyRange) -> Result<(i64, Revision), Error> {
        let (key, range_end) = key_and_range_end(range);
        let response =
            self.range(RANGE, RangeRequest { key, range_end, count_only: true, ..Default::default() }).await?;
        Ok((response.count, response.header.unwrap_or_default().revision))
    }

    /// Returns one key if it exists, and the revision of the read. `key` must not be empty.
    pub async fn get(&self, key: &[u8]) -> Result<(Option<KeyValue>, Revision), Error> {
        let request = RangeRequest { key: Bytes::copy_from_slice(key), ..Default::default() };
        let response = self.range(RANGE, request).await?;
        Ok((response.kvs.into_iter().next().map(key_value), response.header.unwrap_or_default().revision))
    }

    /// Reads the keys of a key-only page again, with their leases. Since 3.7 etcd answers such a request from its index, which has no
    /// leases, unless it must sort by value. A sorted request must not have a limit, so it covers exactly the keys of the page.
    async fn with_leases(
        &self,
        method: Method,
        page: RangeResponse,
        revision: Revision,
    ) -> Result<RangeResponse, Error> {
        let (Some(first), Some(last)) = (page.kvs.first(), page.kvs.last()) else { return Ok(page) };
        let request = RangeRequest {
            key: first.key.clone(),
            range_end: successor(&last.key),
            revision: if revision == 0 { page.header.unwrap_or_default().revision } else { revision },
            keys_only: true,
            sort_target: SORT_BY_VALUE,
            ..Default::default()
        };
        let mut kvs = self.range(method, request).await?.kvs;
        kvs.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(RangeResponse { kvs, ..page })
    }

    async fn range(&self, method: Method, request: RangeRequest) -> Result<RangeResponse, Error> {
        let timeouts = Timeouts::while_receiving(self.inner.request_timeout);
        let start = request.key.clone();
        let end = request.range_end.clone();
        let response: RangeResponse =
            self.inner.call_linearizable(method, request, timeouts).await.map_err(|error| {
                error.with_denied_range(&match &end[..] {
                    [] => KeyRange::single(start),
                    [0] => KeyRange::all().from(start),
                    _ => KeyRange { start, end },
                })
            })?;
        self.inner.record_head(response.header.as_ref());
        Ok(response)
    }
}

impl Inner {
    /// Builds the cheapest linearizable read request.
    pub(crate) fn probe(&self) -> RangeRequest {
        RangeRequest { key: self.options.probe_key.clone(), keys_only: true, limit: 1, ..Default::default() }
    }
}
