//! The clients of both clusters, and parallel scans over them.

use common_etcd::{Error, Etcd, MAX_RESPONSE_BYTES, RangeStreams};
use etcd_sync_config::Config;
use etcd_sync_config::reads::pace::{ReadCost, ReadThrottle};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::Page;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::walk::{Chunk, ReadTicket, Walk};
use tokio::task::JoinSet;

/// Twice the target page size. A larger page is read again with fewer keys.
const PAGE_BYTES_MAX: usize = 4 << 20;

/// The ranges for [`Pair::walk`]. They include the pods and Events, because the standby's own can be orphans or
/// dependents of copies.
pub fn walked_ranges(scope: &Scope) -> Vec<KeyRange> {
    [scope.scanned_ranges(), scope.bulk_out_of_scope()].concat()
}

/// A walk over both clusters.
pub struct Chunks<'a> {
    pair: &'a Pair,
    walk: &'a mut Walk,
    reads: JoinSet<(ReadTicket, Result<Page, Error>)>,
    streams: RangeStreams,
    pace: ReadThrottle<'a>,
    /// The cost of the last chunk.
    uncharged: ReadCost,
    /// The ranges in which the primary is not read, and seems to have no keys.
    standby_only: Vec<KeyRange>,
}

impl Chunks<'_> {
    /// The next chunk, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Chunk>, Error> {
        // Throttle only between chunks, because a compaction could invalidate a half-read chunk.
        self.pace.charge(std::mem::take(&mut self.uncharged)).await;
        loop {
            self.start_reads();
            let Some(read) = self.reads.join_next().await else { return Ok(None) };
            let (ticket, page) = common_runtime::task::output(read).await;
            match page {
                Ok(page) => {
                    if let Some(chunk) = self.walk.page(ticket, page) {
                        // Prefetch while the caller processes the chunk.
                        if self.walk.prefetches() {
                            self.start_reads();
                        }
                        self.uncharged = ReadCost::remote(&chunk.lead) + ReadCost::local(&chunk.follow);
                        return Ok(Some(chunk));
                    }
                }
                Err(Error::MessageTooLarge { .. }) => self.walk.too_large(ticket),
                Err(error) => return Err(error),
            }
        }
    }

    fn start_reads(&mut self) {
        while let Some((ticket, request)) = self.walk.next_read() {
            let is_skipped = |skipped: &KeyRange| skipped.clone().span(request.range.clone()) == *skipped;
            if ticket.side == Side::Primary && self.standby_only.iter().any(is_skipped) {
                let empty = Page { kvs: Vec::new(), more: false, count: 0, revision: request.revision };
                self.reads.spawn(std::future::ready((ticket, Ok(empty))));
                continue;
            }
            let etcd = self.pair.etcd(ticket.side).clone();
            let bytes_max = if request.limit > 1 { PAGE_BYTES_MAX } else { MAX_RESPONSE_BYTES };
            let streams = self.streams.clone();
            self.reads.spawn(async move {
                match streams.next(&etcd, ticket.stream(), &request, 0).await {
                    Some(chunk) => (ticket, Ok(chunk)),
                    None => (ticket, etcd.read_within(request, bytes_max).await),
                }
            });
        }
    }
}

/// The two clusters of a link.
#[derive(Clone, Debug)]
pub struct Pair {
    /// The cluster that serves users.
    pub primary: Etcd,
    /// The replication target.
    pub standby: Etcd,
    /// The link's state keys.
    pub keys: StateKeys,
}

impl Pair {
    /// Creates the clients of both clusters, without connecting.
    pub fn new(config: &Config) -> Result<Pair, Error> {
        Ok(Pair {
            primary: config.primary.etcd()?,
            standby: config.standby.etcd()?,
            keys: StateKeys::new(&config.link),
        })
    }

    /// Passes each chunk to `each`, with the number of scanned keys and the estimated total. Returns `Ok(false)` if the
    /// revision is compacted; continue after [`Walk::rebase`]. `pace` replaces [`ReadThrottle::shared`].
    ///
    /// `walk` must cover parts of the [`walked_ranges`]. Chunks lack the primary's [`Scope::bulk_out_of_scope`].
    pub async fn walk(
        &self,
        scope: &Scope,
        walk: &mut Walk,
        pace: Option<ReadThrottle<'_>>,
        mut each: impl FnMut(Chunk, (u64, u64)),
    ) -> Result<bool, Error> {
        let mut chunks = self.chunks(walk);
        chunks.standby_only = scope.bulk_out_of_scope();
        if let Some(pace) = pace {
            chunks.pace = pace;
        }
        loop {
            match chunks.next().await {
                Ok(Some(chunk)) => each(chunk, chunks.walk.progress()),
                Ok(None) => return Ok(true),
                Err(Error::Compacted { .. }) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
    }

    /// The same clusters with their roles exchanged.
    pub fn reversed(&self) -> Pair {
        Pair { primary: self.standby.clone(), standby: self.primary.clone(), keys: self.keys.clone() }
    }

    /// The chunks of `walk`, for callers that do async work between chunks.
    pub fn chunks<'a>(&'a self, walk: &'a mut Walk) -> Chunks<'a> {
        // Use RangeStream only at a fixed revision. Otherwise its snapshot would fall behind the other side's reads.
        if walk.pinned_lead().is_some_and(|lead| self.etcd(lead).has_range_stream()) {
            walk.use_streams();
        }
        Chunks {
            pair: self,
            walk,
            reads: JoinSet::new(),
            streams: RangeStreams::default(),
            pace: ReadThrottle::shared(),
            uncharged: ReadCost::default(),
            standby_only: Vec::new(),
        }
    }

    pub fn etcd(&self, side: Side) -> &Etcd {
        match side {
            Side::Primary => &self.primary,
            Side::Standby => &self.standby,
        }
    }
}
