//! A deterministic test fixture: a simulated primary, standby and synchronizer.

use std::sync::Arc;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::etcd::request::{Op, Page};
use etcd_sync_core::link::approval::Losses;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::{Scope, ScopeConfig, profile};
use etcd_sync_session::{BrakeLimits, CarryOver, Input, ReadFailure, RequestId, SessionRefusal};

use crate::daemon::{Commit, Daemon, Read, Watch};
use crate::mass_deletion::brake_approval;
use crate::model::Model;

pub struct Pair {
    pub primary: Model,
    pub standby: Model,
    pub daemon: Daemon,
    pub now_ms: u64,
    /// Maximum number of events per watch message. Larger revisions are fragmented.
    pub events_per_message_max: usize,
}

/// The settings with which the standby's controllers create and delete Jobs.
pub fn live_jobs() -> ScopeConfig {
    let profiles = profile::parse("- {resources: [jobs.batch, cronjobs.batch], class: inert}").expect("it is valid");
    ScopeConfig { profiles, ..ScopeConfig::default() }
}

impl Pair {
    /// Two empty clusters; nothing has run yet.
    pub fn new(scope: &ScopeConfig) -> Pair {
        let daemon = Daemon::new(0, Arc::new(Scope::new(scope).expect("the scope is valid")));
        Pair {
            primary: Model::new(ClusterId(1)),
            standby: Model::new(ClusterId(2)),
            daemon,
            now_ms: 1_000,
            events_per_message_max: usize::MAX,
        }
    }

    /// A standby that has caught up with a primary that holds these objects.
    pub fn with(limits: BrakeLimits, objects: impl IntoIterator<Item = String>) -> Pair {
        let mut pair = Pair::new(&live_jobs());
        pair.daemon.brake = limits;
        for key in objects {
            pair.put(&key, false);
        }
        pair.run();
        assert_eq!(pair.daemon.refused, None);
        // Let the brake's window pass, so that the objects no longer count as new.
        pair.wait(61_000);
        pair
    }

    /// Puts an object on the primary, perhaps marked for deletion.
    pub fn put(&mut self, key: &str, deleting: bool) {
        self.primary.write(vec![put(key, deleting)]);
    }

    pub fn delete(&mut self, key: &str) {
        self.primary.write(vec![delete(key)]);
    }

    /// Deletes all keys below a prefix on the primary, 100 per revision.
    pub fn delete_below(&mut self, prefix: &str) {
        let keys = self.primary.state(&KeyRange::prefix(prefix.as_bytes()), Revision::MAX);
        let ops: Vec<Op> = keys.into_keys().map(|key| Op::Delete { key }).collect();
        ops.chunks(100).for_each(|ops| self.primary.write(ops.to_vec()));
    }

    /// How many keys the standby has below a prefix.
    pub fn count(&self, prefix: &str) -> usize {
        self.standby.state(&KeyRange::prefix(prefix.as_bytes()), Revision::MAX).len()
    }

    pub fn keys(&self) -> StateKeys {
        StateKeys::new("sim")
    }

    /// Runs until idle, advances the clock, and runs again.
    pub fn wait(&mut self, ms: u64) {
        self.run();
        self.now_ms += ms;
        self.run();
    }

    /// Runs until the session is idle or refuses. A refusal's approval request is stored.
    pub fn run(&mut self) {
        let mut quiet = 0;
        for _ in 0..200_000 {
            if self.daemon.refused.is_some() {
                return self.store_approval_request();
            }
            if self.daemon.session.is_none() {
                if self.daemon.leader.is_none() {
                    assert!(self.daemon.campaign(&mut self.standby), "nobody else leads");
                }
                self.daemon.begin(&self.primary, &mut self.standby, self.now_ms.into(), 1);
                continue;
            }
            quiet = if self.step() { 0 } else { quiet + 1 };
            if quiet > 3 {
                return;
            }
        }
        panic!("it does not come to rest");
    }

    /// Handles one pending request or message, or else advances the clock. Returns false if the session is idle.
    pub fn step(&mut self) -> bool {
        if let Some(read) = self.daemon.reads.pop() {
            self.answer(read);
            return true;
        }
        if self.commit() || self.watch(Side::Standby) || self.watch(Side::Primary) {
            return true;
        }
        self.tick();
        !(self.daemon.reads.is_empty() && self.daemon.commits.is_empty())
    }

    pub fn tick(&mut self) {
        self.now_ms += 100;
        self.daemon.handle(self.now_ms.into(), Input::Tick);
    }

    pub fn answer(&mut self, (id, read): (RequestId, Read)) {
        let result = self.read(&read);
        self.daemon.handle(self.now_ms.into(), Input::Read { id, result });
    }

    /// Executes a read without delivering the response.
    pub fn read(&self, read: &Read) -> Result<Page, ReadFailure> {
        let Read::Pending(side, request) = read else { unreachable!("answered at once here") };
        let model = if *side == Side::Primary { &self.primary } else { &self.standby };
        model.read(request).ok_or(ReadFailure::Compacted)
    }

    /// Applies a pending transaction. Returns false if there is none.
    pub fn commit(&mut self) -> bool {
        let Some((id, commit)) = self.daemon.commits.pop() else { return false };
        let Commit::Pending(sent) = commit else { unreachable!("answered at once here") };
        let reply = self.standby.txn(&sent.txn);
        self.daemon.handle(self.now_ms.into(), Input::Committed { id, reply });
        true
    }

    /// Delivers the next message of a watch. Returns false if there is none.
    pub fn watch(&mut self, side: Side) -> bool {
        let model = if side == Side::Primary { &self.primary } else { &self.standby };
        let needs_events = self.daemon.session.as_ref().is_some_and(|session| session.wants_events(side));
        let Some(Watch { range, next, opened, rest }) = self.daemon.watches.get_mut(side) else { return false };
        let input = if !*opened {
            *opened = true;
            if *next <= model.compacted { Input::WatchCompacted { side } } else { Input::Opened { side } }
        } else if !needs_events {
            return false;
        } else if !rest.is_empty() {
            let events: Vec<_> = rest.drain(..self.events_per_message_max.min(rest.len())).collect();
            Input::Events { side, previous: model.previous(&events), events, complete: rest.is_empty() }
        } else if let Some((revision, mut events)) = model.next_change(*next, range) {
            *next = revision + 1;
            *rest = events.split_off(self.events_per_message_max.min(events.len()));
            Input::Events { side, previous: model.previous(&events), events, complete: rest.is_empty() }
        } else if *next <= model.revision {
            *next = model.revision + 1;
            Input::Progress { side, revision: model.revision }
        } else {
            return false;
        };
        self.daemon.handle(self.now_ms.into(), input);
        true
    }

    /// Stores the approval request, like the real daemon.
    fn store_approval_request(&mut self) {
        let refusal = self.daemon.refused.as_ref().expect("it was refused");
        let primary = self.primary.cluster;
        if let Some(request) = refusal.approval_request(primary, UnixMs(self.now_ms), "holder") {
            let key = self.keys().approval_request;
            self.standby.write(vec![Op::Put { key, value: request.encode(), lease: 0 }]);
        }
    }

    /// Asserts that the brake is engaged, and returns its evidence and losses.
    pub fn expect_brake(&self) -> (String, Losses) {
        match &self.daemon.refused {
            Some(SessionRefusal::Brake { evidence, losses }) => (evidence.to_string(), (**losses).clone()),
            other => panic!("the brake did not stop it: {other:?}"),
        }
    }

    /// Starts the next session of the same process.
    pub fn restart_session(&mut self) {
        self.daemon.refused = None;
        self.wait(5_000);
    }

    /// Starts a new leader, which has only the stored state.
    pub fn take_over(&mut self) {
        self.daemon.drop_session();
        self.daemon.carried = CarryOver::first();
        let (key, _) = self.daemon.leader.take().expect("somebody leads");
        self.standby.write(vec![Op::Delete { key }]);
        self.restart_session();
    }

    /// Approves the pending request.
    pub fn approve(&mut self) {
        let stored = self.standby.get(&self.keys().approval_request).expect("a request is on record");
        let approval = brake_approval(&stored.value, self.now_ms);
        let keys = self.keys();
        let written = Op::Put { key: keys.approval, value: approval.encode(), lease: 0 };
        self.standby.write(vec![written]);
    }

    pub fn has_approval(&self) -> bool {
        self.standby.get(&self.keys().approval).is_some()
    }

    /// Asserts that both clusters have the same keys and values.
    pub fn assert_equal(&self) {
        let range = KeyRange::prefix(b"/registry/");
        let values = |model: &Model| -> Vec<(Bytes, Bytes)> {
            model.state(&range, Revision::MAX).into_values().map(|kv| (kv.key, kv.value)).collect()
        };
        assert_eq!(self.daemon.refused, None);
        let (expected, found) = (values(&self.primary), values(&self.standby));
        let keys = |values: &[(Bytes, Bytes)]| values.iter().map(|(key, _)| key.clone()).collect::<Vec<_>>();
        assert_eq!(keys(&expected), keys(&found));
        assert!(expected == found, "a value differs");
    }
}

pub fn put(key: &str, deleting: bool) -> Op {
    let relative = key.strip_prefix("/registry/").expect("a key of Kubernetes");
    let name = relative.rsplit('/').next().expect("a name");
    let mark = deleting.then_some("2026-01-01T00:00:00Z");
    let metadata = serde_json::json!({ "name": name, "uid": key, "deletionTimestamp": mark });
    let value = serde_json::json!({ "apiVersion": "v1", "kind": "Any", "metadata": metadata }).to_string();
    Op::Put { key: Bytes::from(key.to_owned()), value: value.into(), lease: 0 }
}

pub fn delete(key: &str) -> Op {
    Op::Delete { key: Bytes::from(key.to_owned()) }
}
