//! Resets HTTP/2 streams whose clients have stopped reading. TCP cannot notice them, because the connection stays alive.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes};
use hyper::body::{Frame, SizeHint};
use tokio::time::{Instant, sleep_until};

tokio::task_local! {
    /// The time since which the stream of this task has waited for its client to take a part of the body.
    static WAITING_SINCE: Cell<Option<Instant>>;
}

/// Runs each stream as a task, and ends it when its [`WatchedBody`] was not read for this long.
#[derive(Clone, Copy)]
pub(crate) struct StreamExecutor(pub Duration);

/// A response body that reports its progress to the [`StreamExecutor`].
pub(crate) struct WatchedBody(pub Body);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for StreamExecutor {
    fn execute(&self, stream: F) {
        let limit = self.0;
        tokio::spawn(WAITING_SINCE.scope(Cell::new(None), async move {
            tokio::select! {
                biased;
                () = stream => {}
                () = stalled(limit) => {}
            }
        }));
    }
}

impl hyper::body::Body for WatchedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.0).poll_frame(context);
        let _ = WAITING_SINCE.try_with(|since| since.set(frame.is_ready().then(Instant::now)));
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

async fn stalled(limit: Duration) {
    loop {
        let deadline = WAITING_SINCE.with(Cell::get).unwrap_or_else(Instant::now) + limit;
        if deadline <= Instant::now() {
            return;
        }
        sleep_until(deadline).await;
    }
}
