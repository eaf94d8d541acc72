//! Retries of reads, watches and commits within a session.

use std::time::Duration;

use common_etcd::{Error, Etcd, MAX_RESPONSE_BYTES, Watch, WatchError, WriteError};
use common_runtime::retry::{self, Retryable};
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::scope::Scope;
use etcd_sync_session::RequestId;
use tokio::time::Instant;
use tracing::warn;

/// How long to retry opening a watch before the session ends.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
const OPEN_PAUSE: Duration = Duration::from_millis(500);

/// How long to retry transient read errors. Ending the session would restart a copy, which is expensive.
const READ_RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const READ_PAUSE: Duration = Duration::from_millis(200);
const READ_PAUSE_MAX: Duration = Duration::from_secs(3);

/// How long the commits of a copy may fail before the session gives up.
const COMMIT_RETRY_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct SentRead {
    pub(super) id: RequestId,
    pub(super) side: Side,
    /// The highest revision seen on this side when the read was sent.
    pub(super) newest: Revision,
    /// The read covers several keys, so the session can retry with fewer.
    pub(super) is_page: bool,
}

/// The size limit of a copy's page, which bounds memory. A larger page is read again with fewer keys.
const COPY_PAGE_BYTES_MAX: usize = 3 << 20;

/// Reads a page, and retries transient errors.
pub(super) async fn read(etcd: &Etcd, request: ReadRange, is_copy: bool) -> Result<Page, Error> {
    let bytes_max = if is_copy && request.limit > 1 { COPY_PAGE_BYTES_MAX } else { MAX_RESPONSE_BYTES };
    let deadline = Instant::now() + READ_RETRY_TIMEOUT;
    // Do not retry a page that timed out, because on a slow network it would fail again. The session uses fewer keys.
    let is_slow_page = |error: &Error| matches!(error, Error::Timeout { .. }) && request.limit > 1;
    let page = (|| etcd.read_within(request.clone(), bytes_max))
        .retry(retry::exponential(READ_PAUSE, READ_PAUSE_MAX))
        .when(|error| error.is_transient() && !is_slow_page(error))
        .adjust(|_, pause| pause.filter(|pause| Instant::now() + *pause < deadline))
        .notify(|error, _| warn!(%error, "a read failed; retrying"))
        .await;
    if let Err(error) = &page
        && is_slow_page(error)
    {
        warn!(%error, keys = request.limit, "reading a page timed out; retrying with fewer keys");
    }
    page
}

/// Opens a watch, and retries transient errors. The standby's watch includes previous values, which repairs need.
pub(super) async fn open(
    etcd: &Etcd,
    side: Side,
    range: KeyRange,
    scope: &Scope,
    from: Revision,
) -> Result<Watch, WatchError> {
    let deadline = Instant::now() + OPEN_TIMEOUT;
    let open = || async {
        match side {
            Side::Primary => etcd.watch(range.clone(), from).await,
            Side::Standby => etcd.watch_ranges_with_previous(&scope.standby_ranges(), from).await,
        }
    };
    open.retry(retry::constant(OPEN_PAUSE))
        .when(|error| error.is_transient() && Instant::now() < deadline)
        .notify(|error, _| warn!(%error, "the watch cannot be opened yet"))
        .await
}

/// Tracks consecutive commit failures.
#[derive(Debug, Default)]
pub(super) struct CommitRetries {
    failing_since: Option<Instant>,
}

impl CommitRetries {
    pub(super) fn on_success(&mut self) {
        self.failing_since = None;
    }

    /// Returns how long to wait before reporting the failure to the session, and whether the commit's outcome is
    /// unknown. During a copy, the session then checks whether the commit was applied, because restarting the copy is
    /// expensive. While streaming, only commits that were certainly not applied are retried.
    ///
    /// Returns the error if it is permanent or has lasted too long.
    pub(super) fn on_failure(&mut self, failure: WriteError, is_copy: bool) -> Result<(Duration, bool), Error> {
        let (unknown, error) = match failure {
            WriteError::NotApplied(error) => (false, error),
            WriteError::Unknown(error) => (true, error),
        };
        let is_retryable = error.is_transient() && !matches!(error, Error::NoSpace { .. });
        let now = Instant::now();
        let since = *self.failing_since.get_or_insert(now);
        if !is_retryable || (unknown && !is_copy) || now - since > COMMIT_RETRY_TIMEOUT {
            return Err(error);
        }
        if now == since {
            warn!(%error, "a commit failed; checking whether it was applied");
        }
        // The pause grows with time and not with the number of failures, because commits in flight fail together.
        Ok((retry::jitter((now - since).clamp(READ_PAUSE, READ_PAUSE_MAX)), unknown))
    }
}
