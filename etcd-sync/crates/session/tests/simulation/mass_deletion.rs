//! Mass deletions on the primary, and the operator who approves them after the brake engages.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, Topic};
use etcd_sync_core::link::state::Phase;
use etcd_sync_session::{BrakeLimits, SessionRefusal};

use crate::daemon::approval_of;
use crate::world::World;

/// Limits that a seed's ordinary writes never reach.
pub const LIMITS: BrakeLimits = BrakeLimits { keys: 100, percent: 0, resource_keys: 20, crd: true };

const NAMESPACE: &str = "/registry/namespaces/mass";
const CRD: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/things.mass.io";
const DEPLOYMENTS: (&str, u64) = ("/registry/deployments/mass/", 24);
const SECRETS: (&str, u64) = ("/registry/secrets/mass/", 80);
const THINGS: (&str, u64) = ("/registry/mass.io/things/mass/", 2);

/// The kinds of mass deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deletion {
    /// All of a resource, in one revision.
    Resource,
    /// The namespace is marked, and its contents are deleted one by one.
    Namespace,
    /// A mark on a CRD that has objects.
    Crd,
    /// Fewer objects than the limit are marked and deleted, so the brake must not engage.
    Marked,
}

/// State of a seed's mass deletion.
#[derive(Debug, Default)]
pub struct MassDeletion {
    /// This seed includes a mass deletion.
    is_wanted: bool,
    /// The objects have been created on the primary.
    is_created: bool,
    deletion: Option<Deletion>,
    is_approved: bool,
    crashes_left: u64,
}

impl World {
    /// Enables a mass deletion in a quarter of the seeds.
    pub fn plan_mass_deletion(&mut self) {
        self.mass.is_wanted = self.random.below(4) == 0;
        self.mass.crashes_left = self.random.below(4);
    }

    /// Creates the objects in a few large revisions during streaming, because copying them would use most of a seed's
    /// steps.
    fn create_mass_objects(&mut self) {
        self.mass.is_created = true;
        let names = |(folder, count): (&'static str, u64)| (0..count).map(move |name| format!("{folder}{name:02}"));
        let objects = [DEPLOYMENTS, SECRETS, THINGS].into_iter().flat_map(names);
        let keys: Vec<String> = [NAMESPACE.to_owned(), CRD.to_owned()].into_iter().chain(objects).collect();
        for keys in keys.chunks(40) {
            let ops = keys.iter().map(|key| self.mass_object(key, false)).collect();
            self.write_mass_objects(ops);
        }
    }

    fn mass_object(&mut self, key: &str, deleting: bool) -> Op {
        self.serial += 1;
        let mark = deleting.then_some("2026-01-01T00:00:00Z");
        let metadata = serde_json::json!({ "name": "mass", "uid": key, "deletionTimestamp": mark });
        let value =
            serde_json::json!({ "apiVersion": "v1", "kind": "Any", "metadata": metadata, "serial": self.serial });
        Op::Put { key: key.to_owned().into(), value: value.to_string().into(), lease: 0 }
    }

    fn mark_mass_object(&mut self, key: &str) {
        let op = self.mass_object(key, true);
        self.write_mass_objects(vec![op]);
    }

    /// Whether the link is streaming and the standby has all of the objects.
    fn are_mass_objects_synchronized(&self) -> bool {
        self.is_streaming() && self.standby.get(format!("{}01", THINGS.0).as_bytes()).is_some()
    }

    fn write_mass_objects(&mut self, ops: Vec<Op>) {
        self.trace(&ops, || format!("primary {}", self.primary.revision + 1));
        self.primary.write(ops);
    }

    fn mass_keys(&self, folder: &str) -> Vec<Bytes> {
        self.primary.state(&KeyRange::prefix(folder.as_bytes()), Revision::MAX).into_keys().collect()
    }

    /// Starts or continues the mass deletion.
    pub fn mass_deletion(&mut self) {
        if !self.mass.is_created {
            if self.mass.is_wanted && self.is_streaming() {
                self.create_mass_objects();
            }
            return;
        }
        if let Some(deletion) = self.mass.deletion {
            return self.continue_mass_deletion(deletion);
        }
        if !self.are_mass_objects_synchronized() || self.random.below(4) > 0 {
            return;
        }
        // The brake ignores objects that are younger than a minute.
        self.advance_clock(61_000);
        let all = [Deletion::Resource, Deletion::Namespace, Deletion::Crd, Deletion::Marked];
        let deletion = all[self.random.below(4) as usize];
        self.mass.deletion = Some(deletion);
        match deletion {
            Deletion::Resource => {
                self.counts.hit("resource deleted");
                let keys = self.mass_keys(DEPLOYMENTS.0);
                self.write_mass_objects(keys.into_iter().map(|key| Op::Delete { key }).collect());
            }
            Deletion::Namespace => {
                self.counts.hit("namespace marked");
                self.mark_mass_object(NAMESPACE);
            }
            Deletion::Crd => {
                self.counts.hit("CRD marked");
                self.mark_mass_object(CRD);
            }
            Deletion::Marked => {
                self.counts.hit("objects marked");
                (0..60).for_each(|name| self.mark_mass_object(&format!("{}{name:02}", SECRETS.0)));
            }
        }
    }

    pub fn is_mass_deletion_done(&self) -> bool {
        !self.mass.is_wanted || self.mass.deletion.is_some_and(|deletion| self.remaining_mass_keys(deletion).is_empty())
    }

    /// Whether to crash now. The number of crashes is limited, so that the seed ends.
    pub fn should_crash_during_mass_deletion(&mut self) -> bool {
        let should_crash = self.mass.deletion.is_some() && self.mass.crashes_left > 0 && self.random.below(300) == 0;
        self.mass.crashes_left -= u64::from(should_crash);
        should_crash
    }

    /// The keys that remain to be deleted.
    fn remaining_mass_keys(&self, deletion: Deletion) -> Vec<Bytes> {
        let folders = match deletion {
            Deletion::Resource => vec![],
            Deletion::Namespace => vec![DEPLOYMENTS.0, SECRETS.0, THINGS.0],
            Deletion::Crd => vec![THINGS.0],
            Deletion::Marked => vec![SECRETS.0],
        };
        let mut keys: Vec<Bytes> = folders.into_iter().flat_map(|folder| self.mass_keys(folder)).collect();
        if deletion == Deletion::Marked {
            keys.retain(|key| &key[..] < format!("{}60", SECRETS.0).as_bytes());
        }
        keys
    }

    /// Deletes the next few keys.
    fn continue_mass_deletion(&mut self, deletion: Deletion) {
        let mut keys = self.remaining_mass_keys(deletion);
        keys.truncate(1 + self.random.below(4) as usize);
        for key in keys {
            self.write_mass_objects(vec![Op::Delete { key }]);
        }
    }

    /// Asserts that a refusal comes from the brake and is justified, and stores its approval request.
    pub fn on_refused(&mut self, index: usize) {
        let Some(refusal) = self.daemons[index].refused.take() else { return };
        let SessionRefusal::Brake { evidence, .. } = &refusal else { panic!("refused: {refusal}") };
        let is_due = self.mass.deletion.is_some_and(|deletion| deletion != Deletion::Marked);
        assert!(is_due, "stopped without a reason: {evidence}");
        self.counts.hit("stopped by the brake");
        let primary = self.primary.cluster;
        let request = refusal.approval_request(primary, self.now.unix_ms, "holder").expect("the brake asks");
        let daemon = &self.daemons[index];
        // The real daemon's write is fenced, so only the leader stores the request.
        let is_leader = daemon.leader.as_ref().is_some_and(|(key, _)| self.standby.get(key).is_some());
        if is_leader {
            let key = daemon.keys.approval_request.clone();
            self.standby.write(vec![Op::Put { key, value: request.encode(), lease: 0 }]);
            self.assert_loss_is_stated();
        }
    }

    /// Approves a pending request after a random delay.
    pub fn maybe_approve(&mut self) {
        let keys = &self.daemons[0].keys;
        if !self.mass.is_created {
            return;
        }
        let Some(stored) = self.standby.get(&keys.approval_request) else { return };
        if self.random.below(30) > 0 {
            return;
        }
        let approval = brake_approval(&stored.value, self.now.unix_ms.get());
        self.counts.hit("accepted");
        self.mass.is_approved = true;
        let put = Op::Put { key: keys.approval.clone(), value: approval.encode(), lease: 0 };
        // The real daemon deletes the request when the next session starts.
        self.standby.write(vec![put, Op::Delete { key: keys.approval_request.clone() }]);
    }

    /// Asserts that no mass deletion is streamed before its approval.
    pub fn assert_approved(&mut self, op: &Op, before: Option<Phase>, after: Phase) {
        let Some(deletion) = self.mass.deletion else { return };
        if (before, after) != (Some(Phase::Streaming), Phase::Streaming) {
            return;
        }
        let is_mass_deletion = match (deletion, op) {
            (Deletion::Resource, Op::Delete { key }) => key.starts_with(DEPLOYMENTS.0.as_bytes()),
            // A copy may have written the marked object, and a repair may recreate it.
            (_, Op::Put { key, .. }) if self.lost.contains(key) => false,
            (Deletion::Namespace, Op::Put { key, value, .. }) => *key == NAMESPACE && is_marked(value),
            (Deletion::Crd, Op::Put { key, value, .. }) => *key == CRD && is_marked(value),
            _ => false,
        };
        if is_mass_deletion {
            assert!(self.mass.is_approved, "{op:?} was written before the operator has accepted it");
            self.counts.hit("accepted loss");
        }
    }
}

fn is_marked(value: &[u8]) -> bool {
    value.windows(6).any(|text| text == b"\"2026-")
}

/// The approval for a stored request of the brake.
pub fn brake_approval(stored: &[u8], given_ms: u64) -> Approval {
    let request = ApprovalRequest::decode(stored).expect("it is readable");
    assert_eq!(request.topic, Topic::Brake);
    let groups = request.losses.as_ref().expect("what would be lost").groups.keys().cloned().collect();
    approval_of(request, groups, given_ms)
}
