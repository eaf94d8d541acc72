//! Tells a member's own address from that of a load balancer, and selects the advertised addresses that this host can use.

use std::net::{IpAddr, SocketAddr};

use crate::endpoint::Address;

/// The kind of server behind an endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Route {
    /// No member list was read through the endpoint.
    #[default]
    Unknown,
    /// A member advertises the endpoint.
    Member,
    /// No member advertises the endpoint. It is a virtual IP, a load balancer or a forwarded port.
    Balancer,
}

/// The contents of a member list.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberList {
    /// The number of members, with the learners.
    pub members: usize,
    /// The advertised client addresses of the voting members.
    pub addresses: Vec<Address>,
}

impl MemberList {
    /// The route through `endpoint`, which has served this list. `peer` is the remote address of that connection.
    pub(crate) fn route(&self, endpoint: &Address, peer: Option<SocketAddr>) -> Route {
        let is_here = |address: &Address| {
            let same_ip = peer.is_some_and(|peer| ip(address) == Some(peer.ip()));
            address.port == endpoint.port && address.tls == endpoint.tls && (address.host == endpoint.host || same_ip)
        };
        if self.addresses.iter().any(is_here) { Route::Member } else { Route::Balancer }
    }

    /// Removes wildcard addresses, and loopback addresses that would lead to the wrong host.
    pub(crate) fn usable(mut self, route: Route, peer: Option<SocketAddr>) -> MemberList {
        // A single member advertises loopback by default, also if it is reached through a tunnel from another host.
        let is_local = peer.is_some_and(|peer| peer.ip().is_loopback()) && (route == Route::Member || self.members > 1);
        self.addresses.retain(|address| match ip(address) {
            Some(ip) => !ip.is_unspecified() && (is_local || !ip.is_loopback()),
            None => is_local || address.host != "localhost",
        });
        self
    }
}

fn ip(address: &Address) -> Option<IpAddr> {
    address.host.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::parse;
    use crate::labels::tests::PRIMARY;

    /// The route through `endpoint`, and the usable hosts.
    fn through(endpoint: &str, advertised: &[&str]) -> (Route, Vec<String>) {
        let address = |url: &str| parse(&PRIMARY, url, false).unwrap();
        let list =
            MemberList { members: advertised.len(), addresses: advertised.iter().map(|url| address(url)).collect() };
        let peer = endpoint.parse().ok();
        let route = list.route(&address(endpoint), peer);
        (route, list.usable(route, peer).addresses.into_iter().map(|address| address.host).collect())
    }

    #[test]
    fn only_addresses_that_lead_to_the_members_are_usable() {
        let three = ["10.0.0.1:2379", "0.0.0.0:2379", "localhost:2379"];
        assert_eq!(through("10.0.0.1:2379", &three), (Route::Member, vec!["10.0.0.1".into()]));
        assert_eq!(through("10.0.0.9:2379", &three), (Route::Balancer, vec!["10.0.0.1".into()]));
        assert_eq!(through("127.0.0.1:2379", &["127.0.0.1:2379"]), (Route::Member, vec!["127.0.0.1".into()]));
        assert_eq!(through("127.0.0.1:12379", &["127.0.0.1:2379"]), (Route::Balancer, vec![]));
    }
}
