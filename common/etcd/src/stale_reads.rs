//! Repeats a read whose revision is lower than one that this client has already seen.
//!
//! Before etcd 3.5.28 and 3.6.9, a leader that was paused and replaced can answer a linearizable read from its old state
//! (etcd-io/etcd#21417).

use std::time::Duration;

use crate::cluster::Inner;
use crate::connection::Method;
use crate::error::Error;
use crate::rpc::{EtcdResponse, Rpc};
use crate::timeouts::Timeouts;

/// The pause before a repeated read. It is two of etcd's default heartbeats, which tell an old leader of its successor.
const PAUSE: Duration = Duration::from_millis(200);

impl Inner {
    /// Sends a linearizable read, and repeats it if the response is stale.
    pub(crate) async fn call_linearizable<Q: Rpc>(
        &self,
        method: Method,
        request: Q,
        timeouts: Timeouts,
    ) -> Result<Q::Response, Error> {
        let mut check = self.highest_revision.before_read();
        loop {
            // Without the box, the futures of callers exceed the compiler's depth limit.
            let response = Box::pin(self.call(method, request.clone(), timeouts)).await?;
            if response.response_header().is_none_or(|header| check.accepts(header.revision)) {
                return Ok(response);
            }
            tracing::debug!("a read returned an old revision, and is repeated");
            tokio::time::sleep(PAUSE).await;
        }
    }
}
