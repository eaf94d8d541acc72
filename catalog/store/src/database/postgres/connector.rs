//! Chooses a server: the first address that answers and that `target_session_attrs` accepts.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::login::login;
use super::login_error::LoginError;
use super::session::{Role, Session};
use super::socket::{self, Address, Endpoint};
use super::{Purpose, lock, warn_once};
use crate::config::{Server, Target};

/// The default of `connect_timeout` with one host. libpq's is unlimited.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default of `connect_timeout` with several hosts.
const CONNECT_TIMEOUT_SEVERAL: Duration = Duration::from_secs(5);
/// The time for which an address that did not answer is tried last.
const UNRESPONSIVE_TTL: Duration = Duration::from_secs(30);

/// Makes the connections to one database.
pub(super) struct Connector {
    pub server: Server,
    /// Whether this process writes. With the target `any`, it then prefers a server that accepts writes.
    writes: bool,
    unresponsive_since: Mutex<HashMap<Address, Instant>>,
}

/// The reason why no server gave a session.
pub(super) struct ConnectError {
    pub message: String,
    /// Whether a server has reached a limit of connections, so that waiting can help.
    pub is_at_limit: bool,
}

/// The suitability of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Suitability {
    Good,
    /// The server is used if no other is good.
    Fallback,
    Wrong,
}

/// The results of the connection attempts so far.
#[derive(Default)]
struct ConnectionAttempts {
    good: Option<Session>,
    fallback: Option<Session>,
    problems: Vec<String>,
    /// Whether a server refused the login. As in libpq, no further hosts are then tried.
    is_refused: bool,
    is_at_limit: bool,
}

impl Connector {
    pub fn new(server: Server, writes: bool) -> Connector {
        Connector { server, writes, unresponsive_since: Mutex::default() }
    }

    pub async fn connect(&self, purpose: Purpose) -> Result<Session, ConnectError> {
        let mut search = ConnectionAttempts::default();
        let mut postponed = Vec::new();
        for host in self.order(self.server.hosts.clone()) {
            if search.is_over() {
                break;
            }
            let resolved =
                timeout(self.timeout(), socket::resolve(&host)).await.unwrap_or_else(|late| Err(late.into()));
            let addresses = resolved.unwrap_or_else(|error| {
                search.problems.push(format!("at {host}: {}", LoginError::from(error)));
                Vec::new()
            });
            for endpoint in self.order(addresses).into_iter().map(|address| Endpoint { host: host.clone(), address }) {
                if self.was_unresponsive(&endpoint.address) {
                    postponed.push(endpoint)
                } else {
                    self.try_endpoint(&endpoint, &mut search).await
                }
            }
        }
        if search.fallback.is_none() || purpose == Purpose::Write {
            for endpoint in &postponed {
                self.try_endpoint(endpoint, &mut search).await;
            }
        }
        // A primary at its limit has not failed, so a writer waits for it instead of moving to a replica.
        if search.is_at_limit && self.writes && self.server.target == Target::Any {
            search.fallback = None;
        }
        let problems = search.problems.join("; ");
        if search.good.is_none() && search.fallback.is_some() && purpose == Purpose::Write && !problems.is_empty() {
            warn_once(format!("only a read-only server of PostgreSQL answers; {problems}"));
        }
        search.good.or(search.fallback).ok_or_else(|| ConnectError {
            message: format!("cannot connect to PostgreSQL {problems}"),
            is_at_limit: search.is_at_limit,
        })
    }

    /// Whether the session uses a server that was chosen only because no preferred server was available.
    pub fn is_fallback(&self, session: &Session) -> bool {
        suitability(self.server.target, self.writes, session.origin.role) == Suitability::Fallback
    }

    /// The time that one address gets for a login.
    pub fn timeout(&self) -> Duration {
        let default = if self.server.hosts.len() > 1 { CONNECT_TIMEOUT_SEVERAL } else { CONNECT_TIMEOUT };
        self.server.connect_timeout.unwrap_or(default)
    }

    /// Makes the next connections try an address last.
    pub fn mark_unresponsive(&self, address: &Address) {
        let mut unresponsive_since = lock(&self.unresponsive_since);
        unresponsive_since.retain(|_, since| since.elapsed() < UNRESPONSIVE_TTL);
        unresponsive_since.insert(address.clone(), Instant::now());
    }

    fn was_unresponsive(&self, address: &Address) -> bool {
        lock(&self.unresponsive_since).get(address).is_some_and(|since| since.elapsed() < UNRESPONSIVE_TTL)
    }

    async fn try_endpoint(&self, endpoint: &Endpoint, search: &mut ConnectionAttempts) {
        if search.is_over() {
            return;
        }
        let result = timeout(self.timeout(), login(&self.server, endpoint)).await.unwrap_or_else(|_| {
            self.mark_unresponsive(&endpoint.address);
            Err(LoginError::Unreachable(format!("it did not answer within {}", common_text::span(self.timeout()))))
        });
        let problem = match result {
            Ok(session) => match suitability(self.server.target, self.writes, session.origin.role) {
                Suitability::Good => return search.good = Some(session),
                Suitability::Fallback => return search.fallback = search.fallback.take().or(Some(session)),
                Suitability::Wrong => {
                    format!("the database is {}, which target_session_attrs excludes", session.origin.role)
                }
            },
            Err(error) => {
                search.is_refused = matches!(error, LoginError::Refused(_) | LoginError::Unsuitable(_));
                search.is_at_limit |= matches!(error, LoginError::TooManyConnections(_));
                error.to_string()
            }
        };
        let problem = format!("at {}: {problem}", endpoint.host);
        if !search.problems.contains(&problem) {
            search.problems.push(problem);
        }
    }

    /// Applies `load_balance_hosts`.
    fn order<T>(&self, mut items: Vec<T>) -> Vec<T> {
        if self.server.is_order_random {
            items.sort_by_cached_key(|_| RandomState::new().hash_one(0));
        }
        items
    }
}

impl ConnectionAttempts {
    fn is_over(&self) -> bool {
        self.good.is_some() || self.is_refused
    }
}

fn suitability(target: Target, writes: bool, role: Role) -> Suitability {
    let (is_good, otherwise) = match target {
        Target::Any => (!writes || role == Role::Writable, Suitability::Fallback),
        Target::PreferStandby => (role == Role::Standby, Suitability::Fallback),
        Target::ReadWrite => (role == Role::Writable, Suitability::Wrong),
        Target::ReadOnly => (role != Role::Writable, Suitability::Wrong),
        Target::Primary => (role != Role::Standby, Suitability::Wrong),
        Target::Standby => (role == Role::Standby, Suitability::Wrong),
    };
    if is_good { Suitability::Good } else { otherwise }
}

#[cfg(test)]
mod tests {
    use super::Suitability::{Fallback, Good, Wrong};
    use super::*;

    #[test]
    fn target_session_attrs_selects_servers_by_role() {
        for (target, writes, expected) in [
            (Target::Any, false, [Good, Good, Good]),
            (Target::Any, true, [Good, Fallback, Fallback]),
            (Target::ReadWrite, false, [Good, Wrong, Wrong]),
            (Target::ReadOnly, false, [Wrong, Good, Good]),
            (Target::Primary, true, [Good, Good, Wrong]),
            (Target::Standby, false, [Wrong, Wrong, Good]),
            (Target::PreferStandby, false, [Fallback, Fallback, Good]),
        ] {
            let suitabilities =
                [Role::Writable, Role::ReadOnly, Role::Standby].map(|role| suitability(target, writes, role));
            assert_eq!(suitabilities, expected, "{target:?}");
        }
    }
}
