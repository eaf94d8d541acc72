//! The tunnels of one hub replica: at most one per cluster, and none unless the replica leads.

use std::collections::BTreeMap;

/// The open tunnels. A tunnel is closed by dropping its `T`.
///
/// For a new WebSocket, [get](Registry::get) the cluster's current tunnel and ping it. Then [insert](Registry::insert) the new
/// one. Other events may happen in between.
#[derive(Clone, Debug)]
pub struct Registry<T> {
    leading: bool,
    last_id: u64,
    tunnels: BTreeMap<String, (TunnelId, T)>,
}

/// Distinguishes the successive tunnels of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TunnelId(u64);

/// The reason why a new tunnel is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TunnelRefusal {
    /// The replica does not hold the Lease.
    #[error("this hub replica is not the leader; try again")]
    NotLeader,
    /// The cluster has a working tunnel.
    #[error("the cluster already has a working tunnel; check that no other agent uses its ID")]
    Occupied,
}

impl<T> Default for Registry<T> {
    fn default() -> Self {
        Registry { leading: false, last_id: 0, tunnels: BTreeMap::new() }
    }
}

impl<T> Registry<T> {
    /// Records the result of the election. Losing it closes all tunnels.
    pub fn set_leading(&mut self, leading: bool) {
        self.leading = leading;
        if !leading {
            self.tunnels.clear();
        }
    }

    /// The current tunnel of a cluster.
    pub fn get(&self, cluster: &str) -> Option<(TunnelId, &T)> {
        self.tunnels.get(cluster).map(|(id, tunnel)| (*id, tunnel))
    }

    /// Adds a tunnel. `silent` is the tunnel that did not answer its ping, and only that one may be replaced.
    pub fn insert(&mut self, cluster: &str, silent: Option<TunnelId>, tunnel: T) -> Result<TunnelId, TunnelRefusal> {
        if !self.leading {
            return Err(TunnelRefusal::NotLeader);
        }
        if self.get(cluster).is_some_and(|(current, _)| Some(current) != silent) {
            return Err(TunnelRefusal::Occupied);
        }
        self.last_id += 1;
        self.tunnels.insert(cluster.to_owned(), (TunnelId(self.last_id), tunnel));
        Ok(TunnelId(self.last_id))
    }

    /// Removes a tunnel that has ended, but not its successor.
    pub fn remove(&mut self, cluster: &str, id: TunnelId) {
        if self.get(cluster).is_some_and(|(current, _)| current == id) {
            self.tunnels.remove(cluster);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_tunnel_replaces_existing_one_only_after_a_failed_ping() {
        let mut registry = Registry::default();
        registry.set_leading(true);
        let first = registry.insert("a", None, 1).unwrap();
        assert_eq!(registry.insert("a", None, 2), Err(TunnelRefusal::Occupied));
        let second = registry.insert("a", Some(first), 2).unwrap();
        assert_eq!(registry.insert("a", Some(first), 3), Err(TunnelRefusal::Occupied));
        registry.remove("a", first);
        assert_eq!(registry.get("a"), Some((second, &2)));
    }

    #[test]
    fn losing_leadership_closes_tunnels_and_refuses_new_ones() {
        let mut registry = Registry::default();
        registry.set_leading(true);
        let first = registry.insert("a", None, 1).unwrap();
        registry.set_leading(false);
        assert_eq!(registry.insert("a", Some(first), 2), Err(TunnelRefusal::NotLeader));
        assert_eq!(registry.get("a"), None);
    }
}
