//! Chooses a server: the first address at which a login succeeds.
//!
//! The driver can try several hosts itself, but its timeout ends with the TCP handshake. A server that hangs would block
//! all later hosts, so the driver gets one address at a time.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::net::lookup_host;
use tokio::time::timeout;
use tokio_postgres::config::{LoadBalanceHosts, TargetSessionAttrs};

use super::login::login;
use super::login_error::LoginError;
use super::session::Session;
use super::{lock, warn_once};
use crate::config::{Host, Server};

/// The time for which an address that did not answer is tried last, and not at all if a read-only server answers.
const UNRESPONSIVE_TTL: Duration = Duration::from_secs(30);

/// Makes the connections to one database.
pub(super) struct Connector {
    pub server: Server,
    /// Whether a read-only server is used only if no other one answers.
    prefers_writable: bool,
    unresponsive_since: Mutex<HashMap<Host, Instant>>,
}

/// The reason why no server gave a session.
pub(super) struct ConnectError {
    pub message: String,
    /// Whether a server has reached a limit of connections, so that waiting can help.
    pub is_at_limit: bool,
}

impl Connector {
    /// `writes` says whether this process may write.
    pub fn new(server: Server, writes: bool) -> Connector {
        let prefers_writable = writes && server.driver.get_target_session_attrs() == TargetSessionAttrs::Any;
        Connector { server, prefers_writable, unresponsive_since: Mutex::default() }
    }

    pub async fn connect(&self) -> Result<Session, ConnectError> {
        let mut fallback = None;
        let mut failures = Vec::new();
        'hosts: for host in self.in_order(self.server.hosts.clone()) {
            let addresses = self.with_timeout(&host, resolve(&host)).await.unwrap_or_else(|error| {
                failures.push((host.clone(), error));
                Vec::new()
            });
            for address in self.in_order(addresses) {
                if fallback.is_some() && lock(&self.unresponsive_since).contains_key(&address) {
                    continue;
                }
                match self.with_timeout(&address, login(&self.server, &address)).await {
                    Ok(session) if self.is_fallback(&session) => fallback = fallback.or(Some(session)),
                    Ok(session) => return Ok(session),
                    // Stop, so that a rejected certificate never leads to another server that has no TLS.
                    Err(error @ LoginError::Refused(_)) => {
                        failures.push((address, error));
                        break 'hosts;
                    }
                    Err(error) => failures.push((address, error)),
                }
            }
        }
        let is_at_limit = failures.iter().any(|(_, error)| matches!(error, LoginError::TooManyConnections(_)));
        let mut problems: Vec<_> = failures.iter().map(|(host, error)| format!("at {host}: {error}")).collect();
        problems.dedup();
        let problems = problems.join("; ");
        // A primary at its limit has not failed, so a writer waits for it instead of moving to a replica.
        let Some(session) = fallback.filter(|_| !is_at_limit) else {
            return Err(ConnectError { message: format!("cannot connect to PostgreSQL {problems}"), is_at_limit });
        };
        if !problems.is_empty() {
            warn_once(&format!("only a read-only server of PostgreSQL answers; {problems}"));
        }
        Ok(session)
    }

    /// Whether the session's server is read-only although this process prefers one that accepts writes.
    pub fn is_fallback(&self, session: &Session) -> bool {
        self.prefers_writable && !session.origin.is_writable
    }

    /// Makes the next connections try an address last.
    pub fn mark_unresponsive(&self, address: &Host) {
        lock(&self.unresponsive_since).insert(address.clone(), Instant::now());
    }

    async fn with_timeout<T>(
        &self,
        address: &Host,
        work: impl Future<Output = Result<T, LoginError>>,
    ) -> Result<T, LoginError> {
        let limit = self.server.connect_timeout;
        timeout(limit, work).await.unwrap_or_else(|_| {
            self.mark_unresponsive(address);
            Err(LoginError::Unreachable(format!("it did not answer within {}", common_text::span(limit))))
        })
    }

    /// Applies `load_balance_hosts`, and moves the hosts or addresses that did not answer to the end.
    fn in_order(&self, mut hosts: Vec<Host>) -> Vec<Host> {
        if self.server.driver.get_load_balance_hosts() == LoadBalanceHosts::Random {
            hosts.sort_by_cached_key(|_| RandomState::new().hash_one(0));
        }
        let mut unresponsive = lock(&self.unresponsive_since);
        unresponsive.retain(|_, since| since.elapsed() < UNRESPONSIVE_TTL);
        hosts.sort_by_key(|host| unresponsive.keys().any(|address| host.includes(address)));
        hosts
    }
}

/// Returns one copy of the host for each of its addresses.
async fn resolve(host: &Host) -> Result<Vec<Host>, LoginError> {
    if host.address.is_some() || host.is_unix_socket() {
        return Ok(vec![host.clone()]);
    }
    let found = lookup_host((host.name.as_str(), host.port)).await;
    let found = found.map_err(|error| LoginError::Unreachable(error.to_string()))?;
    Ok(found.map(|socket| Host { address: Some(socket.ip()), ..host.clone() }).collect())
}
