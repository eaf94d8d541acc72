//! Uses the member list to discover fallback endpoints and to detect gRPC proxies.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::MemberListResponse;
use tokio::time::Instant;

use crate::cluster::{Etcd, Inner};
use crate::connection::{Connection, DialConfig, Method};
use crate::endpoint::{Address, parse};
use crate::error::Error;
use crate::fault::Fault;
use crate::pool::Member;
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
}

impl Inner {
    /// Returns the member list, with the member and the connection that served it.
    pub(crate) async fn member_list(&self) -> Result<(Arc<Member>, Arc<Connection>, MemberListResponse), Error> {
        let mut attempts = self.attempts(self.request_timeout);
        while let Some((member, timeout)) = attempts.next() {
            let ask = async {
                let connection = self.verified_connection(&member, MEMBER_LIST.call).await?;
                let response = self.send(&member, &connection, MEMBER_LIST, rpc::MemberList, timeout).await?;
                Ok((connection, response))
            };
            let response: Result<_, Fault> = ask.await;
            match response {
                Ok((connection, response)) => return Ok((member, connection, response)),
                Err(fault) => attempts.failed(&member, fault)?,
            }
        }
        Err(attempts.error())
    }

    /// Refreshes the member list from `member` in the background, if that is due. Failures are harmless: the user may
    /// lack the permission, and the configured endpoints usually suffice.
    pub(crate) fn refresh_members_if_due(&self, member: &Arc<Member>) {
        let due = {
            let mut listed_at = self.listed_at();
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
        let response = self.send(member, &connection, MEMBER_LIST, rpc::MemberList, LIST_TIMEOUT).await;
        match response {
            Ok(response) => self.pool.set_listed(self.usable_endpoints(member, &connection, &response)),
            Err(fault) => tracing::debug!(error = %fault.error, "the member list is not known"),
        }
    }

    /// Returns the advertised endpoints that may be used as fallbacks, or none if the responding endpoint is not
    /// advertised. Such an endpoint is a virtual IP, load balancer or forwarded port. An operator may close it to
    /// disconnect this client, so the client must not bypass it.
    pub(crate) fn usable_endpoints(
        &self,
        member: &Member,
        connection: &Connection,
        response: &MemberListResponse,
    ) -> Vec<DialConfig> {
        let listed =
            response.members().iter().filter(|listed| !listed.is_learner()).flat_map(|listed| listed.client_urls());
        let listed: Vec<Address> =
            listed.filter_map(|url| parse(self.labels(), url, self.dialer.with_tls_files).ok()).collect();
        let member_address = &member.dial.address;
        let peer = connection.peer();
        let is_here = |address: &Address| {
            let same_ip = peer.is_some_and(|peer| ip(address) == Some(peer.ip()));
            address.port == member_address.port
                && address.tls == member_address.tls
                && (address.host == member_address.host || same_ip)
        };
        if !listed.iter().any(is_here) {
            return Vec::new();
        }
        let from_loopback = peer.is_some_and(|peer| peer.ip().is_loopback());
        listed
            .into_iter()
            // Wildcard and loopback addresses of a remote member would lead to the wrong host.
            .filter(|address| match ip(address) {
                Some(ip) => !ip.is_unspecified() && (from_loopback || !ip.is_loopback()),
                None => from_loopback || address.host != "localhost",
            })
            .filter_map(|address| self.dialer.dial(address))
            .collect()
    }

    /// Fails for a gRPC proxy. A proxy forwards all other requests, but returns its own member list, without a header
    /// or IDs.
    pub(crate) async fn check_no_proxy(
        &self,
        member: &Arc<Member>,
        connection: &Arc<Connection>,
        timeout: Duration,
    ) -> Result<(), Fault> {
        let method = Method { needs_leader: false, ..MEMBER_LIST };
        let response = self.send_unchecked(member, connection, method, rpc::MemberList, timeout).await;
        match response {
            Ok(response) if is_proxy_response(&response) => {
                Err(Fault::unsent(Error::GrpcProxy { labels: self.labels(), endpoint: member.url().to_owned() }))
            }
            // A failed request is no evidence of a proxy.
            _ => Ok(()),
        }
    }
}

fn is_proxy_response(response: &MemberListResponse) -> bool {
    let unnamed = response.header().is_none_or(|header| header.cluster_id() == 0);
    unnamed || (!response.members().is_empty() && response.members().iter().all(|member| member.id() == 0))
}

fn ip(address: &Address) -> Option<IpAddr> {
    address.host.parse().ok()
}
