//! An agent that registers, sends heartbeats and opens its tunnel.

use std::cell::Cell;
use std::rc::{Rc, Weak};

use etcd_sync_fleet_core::registration::Request;
use etcd_sync_fleet_core::registration::agent::{Step, next_step, request_names};
use etcd_sync_fleet_core::tunnel::{TunnelId, TunnelRefusal};
use k8s_openapi::jiff::Timestamp;

use super::parent::Parent;
use super::replica::{Replica, Tunnel};

#[derive(Default)]
pub struct Agent {
    pub id: String,
    pub key: String,
    expires_ms: u64,
    tunnel: Weak<Tunnel>,
    /// A handshake in progress: the replica's number, and the tunnel that did not answer its ping.
    handshake: Option<(usize, Option<TunnelId>)>,
}

impl Agent {
    pub fn new((number, key): (u8, &str)) -> Agent {
        Agent { id: format!("00000000-0000-4000-8000-{number:012}"), key: key.to_owned(), ..Agent::default() }
    }

    pub fn has_access(&self, parent: &Parent) -> bool {
        parent.now_ms < self.expires_ms && parent.clusters.get(&self.id) == Some(&self.key)
    }

    pub fn is_connected(&self) -> bool {
        self.tunnel.strong_count() > 0
    }

    pub fn round(&mut self, parent: &mut Parent, leader: &mut Replica) {
        parent.covered.extend((1..=parent.now_ms).contains(&self.expires_ms).then_some("expired token"));
        let names = request_names(&self.id, &self.key);
        let found: Vec<Request> =
            names.iter().filter_map(|name| Some(parent.requests.get(name)?.request.clone())).collect();
        match next_step(&self.id, &self.key, &found) {
            Step::Create(name) => {
                assert!(!parent.requests.contains_key(&name), "{name} exists");
                parent.store(
                    Request { name, cluster_id: self.id.clone(), key: Some(self.key.clone()), ..Request::default() },
                    0,
                );
            }
            Step::Adopt(name) => {
                assert_eq!(
                    parent.requests[&name].request.key.as_ref(),
                    Some(&self.key),
                    "the token is for another key"
                );
                self.expires_ms = parent.requests[&name].expires_ms;
            }
            Step::Wait(_) | Step::Denied { .. } => {}
        }
        if self.has_access(parent) {
            let now = Timestamp::from_millisecond(parent.now_ms as i64).unwrap();
            leader.heartbeats.observe(&self.id, now, now, parent.now_ms);
        }
    }

    /// Begins or completes a tunnel handshake. Other simulation steps can run between the two calls.
    pub fn dial(&mut self, parent: &mut Parent, replica: &mut Replica) {
        let Some((_, unresponsive_tunnel)) = self.handshake.take().filter(|(number, _)| *number == replica.number)
        else {
            let unresponsive_tunnel =
                replica.tunnels.get(&self.id).filter(|(_, tunnel)| !tunnel.is_responsive.get()).map(|(id, _)| id);
            self.handshake =
                (!self.is_connected() && self.has_access(parent)).then_some((replica.number, unresponsive_tunnel));
            return;
        };
        let (tunnel, before) =
            (Rc::new(Tunnel { key: self.key.clone(), is_responsive: Cell::new(true) }), replica.working_tunnels());
        self.tunnel = Rc::downgrade(&tunnel);
        match replica.tunnels.insert(&self.id, unresponsive_tunnel, tunnel) {
            Ok(id) => {
                replica.accepted.push((self.id.clone(), id, self.tunnel.clone()));
                assert_eq!(replica.working_tunnels(), before + 1, "a working tunnel was replaced");
                parent.covered.extend(unresponsive_tunnel.map(|_| "replaced tunnel"));
            }
            Err(refusal) => parent.covered.extend((refusal == TunnelRefusal::Occupied).then_some("refused tunnel")),
        }
    }

    /// Loses the connection without the hub noticing.
    pub fn disconnect(&mut self) {
        if let Some(tunnel) = std::mem::take(&mut self.tunnel).upgrade() {
            tunnel.is_responsive.set(false);
        }
    }
}
