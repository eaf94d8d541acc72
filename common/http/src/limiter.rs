//! Decides which connections stay open when there are too many. No I/O.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

/// The state of a connection. Each state has its own limit, so a flood in one state evicts nothing from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum State {
    /// No complete request has arrived yet.
    Connecting,
    /// An unauthenticated request is being served.
    Anonymous,
    /// The last request was authenticated.
    Authenticated,
}

impl State {
    /// Maximum connections in this state. The total stays well below the usual limit of 1,024 open files.
    pub const fn limit(self) -> usize {
        match self {
            State::Connecting | State::Authenticated => 200,
            State::Anonymous => 400,
        }
    }
}

/// The open connections. A new one is always accepted: when a state is full, the address with the most connections in it loses its oldest.
#[derive(Debug)]
pub struct ConnectionLimiter<T> {
    /// The factor by which each [`State::limit`] is multiplied.
    scale: usize,
    sequence: u64,
    connections: HashMap<u64, Connection<T>>,
    groups: HashMap<State, Group>,
}

#[derive(Debug)]
struct Connection<T> {
    address: IpAddr,
    state: State,
    /// Sequence number at which it entered this state.
    since: u64,
    /// Dropped on eviction, which tells the connection to close.
    _handle: T,
}

/// The connections in one state.
#[derive(Debug, Default)]
struct Group {
    count: usize,
    /// Connection IDs by address and [`Connection::since`].
    by_address: HashMap<IpAddr, BTreeMap<u64, u64>>,
}

impl<T> ConnectionLimiter<T> {
    /// A limiter that allows `scale` times the [limit](State::limit) of each state.
    pub fn new(scale: usize) -> Self {
        ConnectionLimiter { scale, sequence: 0, connections: HashMap::new(), groups: HashMap::new() }
    }

    /// Adds a new connection and returns its ID.
    pub fn insert(&mut self, address: IpAddr, handle: T) -> u64 {
        self.sequence += 1;
        let id = self.sequence;
        self.connections.insert(id, Connection { address, state: State::Connecting, since: id, _handle: handle });
        self.join_group(id);
        id
    }

    /// Changes the state of a connection, unless it was evicted.
    pub fn set_state(&mut self, id: u64, state: State) {
        self.sequence += 1;
        self.leave_group(id);
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.state = state;
        connection.since = self.sequence;
        self.join_group(id);
    }

    /// Whether the connection's last request was authenticated.
    pub fn is_authenticated(&self, id: u64) -> bool {
        self.connections.get(&id).is_some_and(|connection| connection.state == State::Authenticated)
    }

    /// Removes a connection and drops its handle.
    pub fn remove(&mut self, id: u64) {
        self.leave_group(id);
        self.connections.remove(&id);
    }

    fn leave_group(&mut self, id: u64) {
        let Some(connection) = self.connections.get(&id) else { return };
        let group = self.groups.entry(connection.state).or_default();
        let Some(ids) = group.by_address.get_mut(&connection.address) else { return };
        group.count -= usize::from(ids.remove(&connection.since).is_some());
        if ids.is_empty() {
            group.by_address.remove(&connection.address);
        }
    }

    fn join_group(&mut self, id: u64) {
        let Some(connection) = self.connections.get(&id) else { return };
        let group = self.groups.entry(connection.state).or_default();
        group.by_address.entry(connection.address).or_default().insert(connection.since, id);
        group.count += 1;
        if group.count > connection.state.limit() * self.scale {
            let busiest = group.by_address.values().max_by_key(|ids| (ids.len(), Reverse(ids.keys().next().copied())));
            if let Some(oldest) = busiest.and_then(|ids| ids.values().next().copied()) {
                self.remove(oldest);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLOODER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const OTHER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    #[test]
    fn a_flood_from_one_address_evicts_only_its_own_connections() {
        let mut limiter = ConnectionLimiter::new(1);
        let other = limiter.insert(OTHER, ());
        let flood: Vec<u64> = (0..10_000).map(|_| limiter.insert(FLOODER, ())).collect();
        assert!(limiter.connections.contains_key(&other));
        assert_eq!(limiter.connections.len(), State::Connecting.limit());
        // The newest connections remain.
        assert!(flood[flood.len() - 100..].iter().all(|id| limiter.connections.contains_key(id)));
    }

    #[test]
    fn scale_factor_multiplies_connection_limits() {
        let mut limiter = ConnectionLimiter::new(10);
        for _ in 0..2_001 {
            limiter.insert(FLOODER, ());
        }
        assert_eq!(limiter.connections.len(), 2_000);
    }

    #[test]
    fn an_authenticated_connection_survives_a_flood_from_its_address() {
        let mut limiter = ConnectionLimiter::new(1);
        let operator = limiter.insert(FLOODER, ());
        limiter.set_state(operator, State::Anonymous);
        limiter.set_state(operator, State::Authenticated);
        for _ in 0..2_000 {
            let id = limiter.insert(FLOODER, ());
            limiter.set_state(id, State::Anonymous);
        }
        for _ in 0..2_000 {
            limiter.insert(FLOODER, ());
        }
        // The operator's next request starts as the newest anonymous connection.
        limiter.set_state(operator, State::Anonymous);
        limiter.set_state(operator, State::Authenticated);
        assert!(limiter.connections.contains_key(&operator));
        let max_connections = [State::Connecting, State::Anonymous].map(State::limit).iter().sum::<usize>() + 1;
        assert!(limiter.connections.len() <= max_connections, "{}", limiter.connections.len());
        assert!(limiter.is_authenticated(operator));
        limiter.remove(operator);
        limiter.set_state(operator, State::Authenticated);
        assert!(!limiter.is_authenticated(operator));
    }
}
