//! The calls that have one request and one response.
//!
//! They go through `etcd-client`, except for those whose messages are in [`crate::proto`]. A request is a value, so that it can be
//! sent again to another member.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, LeaseKeepAliveStream, LeaseKeeper};
use futures_util::future::BoxFuture;

use crate::connection::{Connection, Method, Token};
use crate::proto::{self, ResponseHeader};

/// Time that etcd has to end a keep-alive stream before it is cancelled.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

type Reply<'a, T> = BoxFuture<'a, Result<T, tonic::Status>>;

/// A request to etcd.
pub(crate) trait Rpc: Clone {
    type Response: EtcdResponse;

    /// Sends the request to one member, without a timeout.
    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response>;
}

/// A response whose header identifies the cluster.
pub(crate) trait EtcdResponse {
    /// Returns `None` if the response has no header.
    fn response_header(&self) -> Option<ResponseHeader>;
}

/// The connection, the settings and the token for one attempt.
pub(crate) struct Transport<'a> {
    pub connection: &'a Connection,
    pub method: Method,
    pub token: Token,
}

impl<'a> Transport<'a> {
    /// Makes a call with the messages of [`crate::proto`].
    fn with_message<Q, A>(self, path: &'static str, request: Q) -> Reply<'a, A>
    where
        Q: prost::Message + Clone + 'static,
        A: prost::Message + Default + 'static,
    {
        Box::pin(self.connection.unary(path, self.method, request, self.token))
    }
}

/// Extracts tonic's status, whose source shows whether the request was sent.
fn into_status(error: etcd_client::Error) -> tonic::Status {
    match error {
        etcd_client::Error::GRpcStatus(status) => status,
        other => tonic::Status::internal(other.to_string()),
    }
}

impl Rpc for proto::RangeRequest {
    type Response = proto::RangeResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_message("/etcdserverpb.KV/Range", self)
    }
}

impl Rpc for proto::TxnRequest {
    type Response = proto::TxnResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_message("/etcdserverpb.KV/Txn", self)
    }
}

impl Rpc for proto::AuthStatusRequest {
    type Response = proto::AuthStatusResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_message("/etcdserverpb.Auth/AuthStatus", self)
    }
}

/// A call through `etcd-client`.
#[derive(Clone)]
pub(crate) struct Call<T>(Arc<dyn Fn(Client) -> ClientReply<T> + Send + Sync>);

type ClientReply<T> = BoxFuture<'static, Result<T, etcd_client::Error>>;

impl<T: EtcdResponse + Clone + 'static> Rpc for Call<T> {
    type Response = T;

    fn send(self, transport: Transport<'_>) -> Reply<'_, T> {
        let Transport { connection, method, token } = transport;
        Box::pin(async move {
            // Without credentials, creating a client sends nothing.
            let client =
                Client::from_channel(connection.client_channel(method, token), None).await.map_err(into_status)?;
            (self.0)(client).await.map_err(|error| connection.with_tls_alert(into_status(error)))
        })
    }
}

/// Makes a request that calls a copy of `send` for each attempt.
pub(crate) fn call<T, F>(send: impl FnOnce(Client) -> F + Clone + Send + Sync + 'static) -> Call<T>
where
    F: Future<Output = Result<T, etcd_client::Error>> + Send + 'static,
{
    Call(Arc::new(move |client| Box::pin(send.clone()(client))))
}

/// Reads the state of one member.
pub(crate) fn status() -> Call<etcd_client::StatusResponse> {
    call(|mut client| async move { client.status().await })
}

/// Reads a member's local, non-linearizable view of the member list.
pub(crate) fn member_list() -> Call<etcd_client::MemberListResponse> {
    call(|mut client| async move { client.member_list().await })
}

pub(crate) fn lease_grant(seconds: i64) -> Call<etcd_client::LeaseGrantResponse> {
    call(move |mut client| async move { client.lease_grant(seconds, None).await })
}

/// Result of [`lease_keep_alive`].
#[derive(Clone)]
pub(crate) enum Renewal {
    Renewed,
    LeaseGone,
}

/// Renews a lease once.
pub(crate) fn lease_keep_alive(id: i64) -> Call<Renewal> {
    call(move |mut client| async move {
        // Opening the stream renews the lease, and waits for etcd's response.
        match client.lease_keep_alive(id).await {
            Ok((keeper, responses)) => {
                tokio::spawn(close_keep_alive(keeper, responses));
                Ok(Renewal::Renewed)
            }
            Err(etcd_client::Error::LeaseKeepAliveError(_)) => Ok(Renewal::LeaseGone),
            // `etcd-client` calls this a watch error.
            Err(etcd_client::Error::WatchError(_)) => {
                Err(tonic::Status::unavailable("the stream ended without a response").into())
            }
            Err(error) => Err(error),
        }
    })
}

/// Lets etcd end the stream, because its metrics count a cancelled stream as a failed request.
async fn close_keep_alive(keeper: LeaseKeeper, mut responses: LeaseKeepAliveStream) {
    drop(keeper);
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, responses.message()).await;
}

impl EtcdResponse for Renewal {
    /// `etcd-client` discards this header. The cluster ID was verified when the connection was made.
    fn response_header(&self) -> Option<ResponseHeader> {
        None
    }
}

impl EtcdResponse for proto::RangeResponse {
    fn response_header(&self) -> Option<ResponseHeader> {
        self.header
    }
}

impl EtcdResponse for proto::TxnResponse {
    fn response_header(&self) -> Option<ResponseHeader> {
        self.header
    }
}

impl EtcdResponse for proto::AuthStatusResponse {
    fn response_header(&self) -> Option<ResponseHeader> {
        self.header
    }
}

/// Implements [`EtcdResponse`] for responses of `etcd-client`.
macro_rules! client_responses {
    ($($name:ident),* $(,)?) => {
        $(impl EtcdResponse for etcd_client::$name {
            fn response_header(&self) -> Option<ResponseHeader> {
                self.header().map(convert_header)
            }
        })*
    };
}

client_responses!(
    AuthenticateResponse,
    HashKvResponse,
    LeaseGrantResponse,
    LeaseRevokeResponse,
    LeaseTimeToLiveResponse,
    MemberListResponse,
    RoleGetResponse,
    RoleListResponse,
    StatusResponse,
    UserGetResponse,
    UserListResponse,
);

fn convert_header(header: &etcd_client::ResponseHeader) -> ResponseHeader {
    ResponseHeader {
        cluster_id: header.cluster_id(),
        member_id: header.member_id(),
        revision: header.revision(),
        raft_term: header.raft_term(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{CallContext, ConnectError, Fault};
    use crate::labels::tests::STANDBY;

    #[tokio::test]
    async fn ended_connection_is_recognized_through_etcd_client() {
        let ended = tower::service_fn(|_| std::future::ready(Err(tower::BoxError::from(ConnectError::Stale))));
        let channel = etcd_client::Channel::Custom(tower::util::BoxCloneSyncService::new(ended));
        let mut client = Client::from_channel(channel, None).await.unwrap();
        let status = into_status(client.status().await.unwrap_err());
        let at = CallContext { labels: &STANDBY, endpoint: "http://a:2379", call: "the status" };
        let fault = Fault::from_status(at, &status);
        assert!(fault.stale && fault.no_effect, "{fault:?}");
    }
}
