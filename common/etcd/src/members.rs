//! Uses the member list to discover fallback endpoints and to detect gRPC proxies.

use std::sync::Arc;
use std::time::Duration;

use common_etcd_core::cluster_id::ClusterId;
use common_runtime::lock;
use etcd_client::MemberListResponse;
use tokio::time::Instant;

use crate::cluster::{Etcd, Inner};
use crate::connection::{Connection, DialConfig, Method};
use crate::endpoint::{Address, parse};
use crate::error::Error;
use crate::fault::Fault;
use crate::pool::Member;
use crate::route::{MemberList, Route};
use crate::rpc;

pub(crate) const MEMBER_LIST: Method = Method::new("the member list");

/// How often the list is read while requests are made. Members read it from memory.
const LIST_EVERY: Duration = Duration::from_secs(5);

const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// A member as the cluster lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberEntry {
    pub id: u64,
    /// Empty until the member first starts.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub is_learner: bool,
}

impl Etcd {
    pub async fn members(&self) -> Result<Vec<MemberEntry>, Error> {
        let (_, _, response) = self.inner.member_list().await?;
        let entries = response.members().iter().map(|member| MemberEntry {
            id: member.id(),
            name: member.name().to_owned(),
            peer_urls: member.peer_urls().to_vec(),
            is_learner: member.is_learner(),
        });
        Ok(entries.collect())
    }

    /// The voting members' own addresses, as far as this host can use them. `None` until a member has listed them.
    pub fn member_addresses(&self) -> Option<Vec<Address>> {
        lock(&self.inner.member_list).as_ref().map(|list| list.addresses.clone())
    }

    /// Asks the cluster for its members now, so that [`Etcd::member_addresses`] and [`Etcd::route`] are current.
    pub async fn refresh_members(&self) -> Result<(), Error> {
        let (member, connection, response) = self.inner.member_list().await?;
        self.inner.record_members(&member, &connection, &response);
        Ok(())
    }

    /// The route through the configured endpoints. One member's own address is enough for [`Route::Member`].
    pub fn route(&self) -> Route {
        self.inner.route()
    }
}

impl Inner {
    pub(crate) fn route(&self) -> Route {
        let routes: Vec<Route> = self.pool.given().iter().map(|member| member.route()).collect();
        [Route::Member, Route::Balancer].into_iter().find(|route| routes.contains(route)).unwrap_or_default()
    }

    /// Returns the member list, with the member and the connection that served it.
    pub(crate) async fn member_list(&self) -> Result<(Arc<Member>, Arc<Connection>, MemberListResponse), Error> {
        let mut attempts = self.attempts(self.request_timeout);
        while let Some((member, timeout)) = self.next_attempt(&mut attempts).await {
            let ask = async {
                let connection = self.verified_connection(&member, MEMBER_LIST.call).await?;
                let response = self.send(&member, &connection, MEMBER_LIST, rpc::member_list(), timeout).await?;
                Ok((connection, response))
            };
            if let Some((connection, response)) = self.try_member(&mut attempts, &member, MEMBER_LIST.call, ask).await?
            {
                return Ok((member, connection, response));
            }
        }
        Err(attempts.error())
    }

    /// Refreshes the member list from `member` in the background, if that is due. Failures are harmless: the user may
    /// lack the permission, and the configured endpoints usually suffice.
    pub(crate) fn refresh_members_if_due(&self, member: &Arc<Member>) {
        let due = {
            let mut listed_at = lock(&self.listed_at);
            let due = listed_at.is_none_or(|at| at.elapsed() >= LIST_EVERY);
            if due {
                *listed_at = Some(Instant::now());
            }
            due
        };
        if let (true, Some(inner)) = (due, self.this.upgrade()) {
            let member = Arc::clone(member);
            tokio::spawn(async move { inner.list(&member).await });
        }
    }

    async fn list(&self, member: &Arc<Member>) {
        let connection = member.connection().await;
        // The connection is not verified yet, or has been replaced.
        if !matches!(connection.verified.get(), Some(Ok(()))) {
            return;
        }
        let response = self.send(member, &connection, MEMBER_LIST, rpc::member_list(), LIST_TIMEOUT).await;
        match response {
            Ok(response) => self.record_members(member, &connection, &response),
            Err(fault) => tracing::debug!(error = %fault.error, "the member list is not known"),
        }
    }

    /// Stores a member list that `member` has served, and the route through it.
    pub(crate) fn record_members(&self, member: &Member, connection: &Connection, response: &MemberListResponse) {
        let (route, list) = self.parse_members(member, connection, response);
        member.set_route(route, list.members);
        self.pool.set_listed(self.fallbacks(route, &list));
        if let Some(header) = response.header() {
            self.update_record(ClusterId(header.cluster_id()), &list);
        }
        *lock(&self.member_list) = Some(list);
    }

    /// Whether the cluster is known to have no other member.
    pub(crate) fn has_one_member(&self) -> bool {
        lock(&self.member_list).as_ref().is_some_and(|list| list.members == 1)
    }

    /// The advertised endpoints that may be used instead of the one that has served `response`.
    pub(crate) fn usable_endpoints(
        &self,
        member: &Member,
        connection: &Connection,
        response: &MemberListResponse,
    ) -> Vec<DialConfig> {
        let (route, list) = self.parse_members(member, connection, response);
        self.fallbacks(route, &list)
    }

    /// A load balancer is not bypassed, because an operator may close it to disconnect this client.
    fn fallbacks(&self, route: Route, list: &MemberList) -> Vec<DialConfig> {
        let addresses = list.addresses.iter().filter(|_| route == Route::Member);
        addresses.filter_map(|address| self.dialer.dial(address.clone())).collect()
    }

    fn parse_members(
        &self,
        member: &Member,
        connection: &Connection,
        response: &MemberListResponse,
    ) -> (Route, MemberList) {
        let urls =
            response.members().iter().filter(|listed| !listed.is_learner()).flat_map(|listed| listed.client_urls());
        let addresses = urls.filter_map(|url| parse(self.labels(), url, self.dialer.with_tls_files).ok()).collect();
        let list = MemberList { members: response.members().len(), addresses };
        let route = list.route(&member.dial.address, connection.peer());
        (route, list.usable(route, connection.peer()))
    }

    /// Reads the member list over a new connection, if the member serves it. Fails for a gRPC proxy, which forwards all
    /// other requests, but returns its own list, without a header or IDs.
    pub(crate) async fn list_unless_proxy(
        &self,
        member: &Arc<Member>,
        connection: &Arc<Connection>,
        timeout: Duration,
    ) -> Result<Option<MemberListResponse>, Fault> {
        let method = Method { needs_leader: false, ..MEMBER_LIST };
        let response = self.send_unchecked(member, connection, method, rpc::member_list(), timeout).await;
        match response {
            Ok(response) if is_proxy_response(&response) => {
                Err(Fault::unsent(Error::GrpcProxy { labels: self.labels(), endpoint: member.url().to_owned() }))
            }
            // A failed request is no evidence of a proxy.
            response => Ok(response.ok()),
        }
    }
}

fn is_proxy_response(response: &MemberListResponse) -> bool {
    let unnamed = response.header().is_none_or(|header| header.cluster_id() == 0);
    unnamed || (!response.members().is_empty() && response.members().iter().all(|member| member.id() == 0))
}
