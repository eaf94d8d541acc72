//! The calls that have one request and one response.
//!
//! They go through `etcd-client`, except for those whose messages are in [`crate::proto`]. A request is a value, so that it can be
//! sent again to another member.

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
    /// Makes a call through `etcd-client`.
    fn with_client<T, F>(self, call: impl FnOnce(Client) -> F + Send + 'a) -> Reply<'a, T>
    where
        F: Future<Output = Result<T, etcd_client::Error>> + Send,
    {
        Box::pin(async move {
            let channel = self.connection.client_channel(self.method, self.token);
            // Without credentials, creating a client sends nothing.
            let client = Client::from_channel(channel, None).await.map_err(into_status)?;
            call(client).await.map_err(|error| self.connection.with_tls_alert(into_status(error)))
        })
    }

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

/// Reads the state of one member.
#[derive(Clone)]
pub(crate) struct Status;

impl Rpc for Status {
    type Response = etcd_client::StatusResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(|mut client| async move { client.status().await })
    }
}

/// Hashes the keys of one member, up to a revision.
#[derive(Clone)]
pub(crate) struct HashKv {
    pub revision: i64,
}

impl Rpc for HashKv {
    type Response = etcd_client::HashKvResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(move |mut client| async move { client.hash_kv(self.revision).await })
    }
}

/// Reads a member's local, non-linearizable view of the member list.
#[derive(Clone)]
pub(crate) struct MemberList;

impl Rpc for MemberList {
    type Response = etcd_client::MemberListResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(|mut client| async move { client.member_list().await })
    }
}

/// Exchanges a password for a token. Never log the response: its `Debug` output shows the token.
#[derive(Clone)]
pub(crate) struct Authenticate {
    pub user: String,
    pub password: String,
}

impl Rpc for Authenticate {
    type Response = etcd_client::AuthenticateResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport
            .with_client(move |client| async move { client.auth_client().authenticate(self.user, self.password).await })
    }
}

/// Lists the names of all users.
#[derive(Clone)]
pub(crate) struct UserList;

impl Rpc for UserList {
    type Response = etcd_client::UserListResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(|mut client| async move { client.user_list().await })
    }
}

/// Reads the roles of a user.
#[derive(Clone)]
pub(crate) struct UserGet {
    pub name: String,
}

impl Rpc for UserGet {
    type Response = etcd_client::UserGetResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(move |mut client| async move { client.user_get(self.name).await })
    }
}

/// Lists the names of all roles.
#[derive(Clone)]
pub(crate) struct RoleList;

impl Rpc for RoleList {
    type Response = etcd_client::RoleListResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(|mut client| async move { client.role_list().await })
    }
}

/// Reads the permissions of a role.
#[derive(Clone)]
pub(crate) struct RoleGet {
    pub name: String,
}

impl Rpc for RoleGet {
    type Response = etcd_client::RoleGetResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(move |mut client| async move { client.role_get(self.name).await })
    }
}

/// Creates a lease.
#[derive(Clone)]
pub(crate) struct LeaseGrant {
    pub seconds: i64,
}

impl Rpc for LeaseGrant {
    type Response = etcd_client::LeaseGrantResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(move |mut client| async move { client.lease_grant(self.seconds, None).await })
    }
}

/// Ends a lease, and deletes its keys.
#[derive(Clone)]
pub(crate) struct LeaseRevoke {
    pub id: i64,
}

impl Rpc for LeaseRevoke {
    type Response = etcd_client::LeaseRevokeResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(move |mut client| async move { client.lease_revoke(self.id).await })
    }
}

/// Reads the remaining and the granted time of a lease.
#[derive(Clone)]
pub(crate) struct LeaseTimeToLive {
    pub id: i64,
}

impl Rpc for LeaseTimeToLive {
    type Response = etcd_client::LeaseTimeToLiveResponse;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(move |mut client| async move { client.lease_time_to_live(self.id, None).await })
    }
}

/// Renews a lease once.
#[derive(Clone)]
pub(crate) struct LeaseKeepAlive {
    pub id: i64,
}

/// Result of [`LeaseKeepAlive`].
pub(crate) enum Renewal {
    Renewed,
    LeaseGone,
}

impl Rpc for LeaseKeepAlive {
    type Response = Renewal;

    fn send(self, transport: Transport<'_>) -> Reply<'_, Self::Response> {
        transport.with_client(move |mut client| async move {
            // Opening the stream renews the lease, and waits for etcd's response.
            match client.lease_keep_alive(self.id).await {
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
