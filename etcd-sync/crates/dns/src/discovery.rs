//! Finds the resolvers and the servers of a zone, without making a resolver cache that a name is missing.

use std::net::SocketAddr;

use futures_util::future::join_all;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::RecordType;

use super::servers::{Server, first_success};
use super::{QueryError, message};
use crate::plan::{Family, NameServer, PORT, ServerKind, is_in_zone, nameservers, parents};

pub const RESOLV_CONF: &str = "/etc/resolv.conf";

/// The number of NS records of a zone that are used.
const NAME_SERVERS_MAX: usize = 32;

/// The configured resolvers, or else those of this host. If there are none, one server without an address says why.
pub async fn resolvers(given: &[NameServer]) -> Vec<Server> {
    match if given.is_empty() { host_resolvers() } else { Ok(given.to_vec()) } {
        Ok(found) => join_all(found.iter().map(|server| Server::resolve(server, ServerKind::Resolver))).await,
        Err(why) => vec![Server::new("resolvers", ServerKind::Resolver, Err(why))],
    }
}

/// The primary, and the other servers in its zone's NS records. The primary is asked for them first.
pub async fn primary_and_others(primary: Server, zone: &str, resolvers: &[Server]) -> Vec<Server> {
    let mut sources = vec![primary.clone()];
    sources.extend_from_slice(resolvers);
    let listed = servers_of_zone(zone, &sources)
        .await
        .unwrap_or_else(|why| vec![Server::new("other servers of the zone", ServerKind::Authoritative, Err(why))]);
    let are_others = join_all(listed.iter().map(|server| is_other_server(server, &primary, zone))).await;
    let others = listed.into_iter().zip(are_others).filter(|(_, is_other)| *is_other);
    [primary].into_iter().chain(others.map(|(server, _)| Server { is_optional: true, ..server })).collect()
}

/// The servers in the NS records of `zone`.
pub async fn servers_of_zone(zone: &str, sources: &[Server]) -> Result<Vec<Server>, QueryError> {
    lookup(zone, sources).await?.ok_or_else(|| QueryError::NoNsRecords { zone: zone.to_owned() })
}

/// Finds the servers of the zone that contains `name`, which is `domain` or the name of a drill.
///
/// Resolvers are asked only for the parents of `domain`, which exist. From there, the zones' servers lead the way.
pub async fn servers_of_name(name: &str, domain: &str, resolvers: &[Server]) -> Result<Vec<Server>, QueryError> {
    // Starting at a top-level domain would send queries to its servers.
    let candidates = || parents(name).skip(1).filter(|parent| parent.contains('.'));
    let start = candidates().find(|parent| is_in_zone(domain, parent)).or(candidates().next()).unwrap_or(name);
    let mut found = closest_zone(start, resolvers).await;
    let below_start: Vec<&str> = parents(name).take_while(|parent| *parent != start).collect();
    for child in below_start.into_iter().rev() {
        let parent_servers = found.as_deref().unwrap_or_default();
        if let Some(servers) = child_zone(child, child == domain, parent_servers, resolvers).await? {
            found = Ok(servers);
        }
    }
    found
}

fn host_resolvers() -> Result<Vec<NameServer>, QueryError> {
    let text = std::fs::read_to_string(RESOLV_CONF).map_err(QueryError::ResolvConfUnreadable)?;
    let hosts = nameservers(&text);
    if hosts.is_empty() {
        return Err(QueryError::ResolvConfEmpty);
    }
    Ok(hosts.into_iter().map(|host| NameServer { host, port: PORT }).collect())
}

/// An NS record has no port. If it names the host of a primary with another port, only an answer shows a second server.
async fn is_other_server(server: &Server, primary: &Server, zone: &str) -> bool {
    let (Ok(addresses), Ok(known)) = (&server.addresses, &primary.addresses) else { return true };
    match known.iter().find(|known| addresses.iter().any(|address| address.ip() == known.ip())) {
        Some(same_host) => same_host.port() != PORT && matches!(server.has_zone(zone).await, Ok(true)),
        None => true,
    }
}

/// The servers of `name` or of its closest parent that has NS records.
async fn closest_zone(name: &str, resolvers: &[Server]) -> Result<Vec<Server>, QueryError> {
    for zone in parents(name) {
        if let Some(servers) = lookup(zone, resolvers).await? {
            return Ok(servers);
        }
    }
    Err(QueryError::ZoneNotFound)
}

/// The servers of `name`, if it is known to be a zone of its own.
async fn child_zone(
    name: &str,
    is_in_use: bool,
    parent_servers: &[Server],
    resolvers: &[Server],
) -> Result<Option<Vec<Server>>, QueryError> {
    let mut question = message::query(&message::fqdn(name)?, RecordType::NS, false);
    let mut may_be_cached = is_in_use;
    // Ask all servers, because a resolver may choose one that lags.
    let answers = join_all(parent_servers.iter().map(|server| server.ask(&question))).await;
    for answer in answers.into_iter().flatten() {
        if let Some(servers) = listed_servers(name, &answer, resolvers).await? {
            return Ok(Some(servers));
        }
        may_be_cached &= answer.response_code == ResponseCode::NoError && answer.answers.is_empty();
    }
    // Only the resolvers know a private zone without a delegation. They fetch nothing for a query without recursion,
    // and dnsmasq, which forwards every query, does not cache the answer to one without checking.
    question.metadata.recursion_desired = may_be_cached;
    question.metadata.checking_disabled = !may_be_cached;
    match first_success(resolvers, async |resolver| resolver.ask(&question).await).await {
        Ok(answer) => listed_servers(name, &answer, resolvers).await,
        // Many resolvers refuse such a query. If the parent's servers are the wrong ones, their answers show it.
        Err(_) => Ok(None),
    }
}

/// Asks for the NS records of `zone`. Returns `None` if it has none.
async fn lookup(zone: &str, sources: &[Server]) -> Result<Option<Vec<Server>>, QueryError> {
    let question = message::query(&message::fqdn(zone)?, RecordType::NS, true);
    let answer = first_success(sources, async |source| {
        let answer = source.ask(&question).await;
        answer.map_err(|why| QueryError::NsQuery { server: source.label.clone(), why: Box::new(why) })
    });
    listed_servers(zone, &answer.await?, sources).await
}

/// Resolves the servers that `answer` lists for `zone`. Returns `None` if it lists none.
async fn listed_servers(zone: &str, answer: &Message, sources: &[Server]) -> Result<Option<Vec<Server>>, QueryError> {
    let names = message::name_servers(&message::fqdn(zone)?, answer);
    let servers = join_all(names.iter().take(NAME_SERVERS_MAX).map(|name| resolve_with(name, sources))).await;
    Ok(Some(servers).filter(|servers| !servers.is_empty()))
}

async fn resolve_with(name: &str, sources: &[Server]) -> Server {
    let addresses = first_success(sources, async |source| match source.records(name, &Family::ALL).await {
        Ok((_, records)) if !records.addresses.is_empty() => {
            Ok(records.addresses.into_iter().map(|address| SocketAddr::new(address, PORT)).collect())
        }
        _ => Err(QueryError::NoAddressRecords),
    });
    Server::new(name, ServerKind::Authoritative, addresses.await)
}
