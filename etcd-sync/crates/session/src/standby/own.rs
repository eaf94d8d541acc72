//! The standby's own objects under keys that the primary has too. A copy may replace one only after the driver has saved
//! it and checked its dependents, which it does before a session. So a collision during streaming ends the session.

use std::collections::{BTreeSet, HashSet};
use std::mem::take;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::link::waiting::bound_claim;
use etcd_sync_core::object::Header;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;

use super::StandbyState;
use crate::{Ended, Start};

/// Resources whose objects the standby's controllers often create before the copy arrives.
const DUPLICATED: [&str; 5] = ["controllerrevisions", "endpoints", "endpointslices", "jobs", "replicasets"];

/// The least time between two restarts for a removal, because a program on the standby may create its object again.
const REMOVAL_INTERVAL_MS: u64 = 60_000;

const COLLISION: Ended = Ended::restart("the standby has made an object with the name of one of the primary");

#[derive(Debug)]
pub(crate) struct OwnObjects {
    /// Bound claims that stay. The primary's claims of these names wait.
    pub(crate) claims: HashSet<Bytes>,
    /// Keys that the driver has examined, or must examine before the next session.
    pub(crate) collisions: BTreeSet<Bytes>,
    /// The earliest time at which this session ends for a removal.
    pub(crate) next_removal_ms: u64,
    is_removal_due: bool,
}

impl OwnObjects {
    pub(super) fn new(start: &mut Start) -> Self {
        OwnObjects {
            claims: take(&mut start.own_claims),
            collisions: take(&mut start.carried.collisions),
            next_removal_ms: start.carried.next_removal_ms,
            is_removal_due: false,
        }
    }
}

impl StandbyState {
    /// Ends the session if a value of the primary would replace a local object that the driver has not examined.
    pub(crate) fn check_collision(&mut self, scope: &Scope, key: &Bytes, waits: bool) -> Result<(), Ended> {
        let collides =
            self.ledger.contains(key) && if waits { scope.is_removable(key) } else { may_be_own(scope, key) };
        if collides && self.own.collisions.insert(Bytes::copy_from_slice(key)) { Err(COLLISION) } else { Ok(()) }
    }

    /// Notes that another client has created a removable object under the name of a waiting one. The driver has already
    /// removed those from before the session.
    pub(crate) fn on_created(&mut self, scope: &Scope, key: &Bytes, revision: StandbyRevision) {
        if revision > self.origins.revision_bounds.session_start
            && self.waiting.contains(key)
            && scope.is_removable(key)
        {
            self.own.collisions.insert(Bytes::copy_from_slice(key));
            self.own.is_removal_due = true;
        }
    }

    /// Ends the session if the driver must remove such an object.
    pub(crate) fn check_removal(&mut self, now_ms: u64) -> Result<(), Ended> {
        if !self.own.is_removal_due || now_ms < self.own.next_removal_ms {
            return Ok(());
        }
        self.own.next_removal_ms = now_ms + REMOVAL_INTERVAL_MS;
        Err(COLLISION)
    }

    /// Whether an object of the primary has the name of a claim that stays, or is the volume of such a claim.
    pub(crate) fn yields_to_own_claim(&self, scope: &Scope, key: &Bytes, header: &Header) -> bool {
        let claims = &self.own.claims;
        !claims.is_empty() && claims.contains(bound_claim(scope, key, header).as_ref().unwrap_or(key))
    }

    /// Lets the primary's claims become live where these events of the standby delete its own.
    pub(crate) fn forget_deleted_claims(&mut self, events: &[Event]) {
        for event in events {
            if let Event::Delete { key, revision } = event
                && StandbyRevision(*revision) > self.origins.revision_bounds.session_start
                && self.own.claims.remove(key)
            {
                self.dependents_to_recheck.insert(Bytes::copy_from_slice(key));
            }
        }
    }

    /// The collisions whose local objects may still be replaced.
    pub(crate) fn open_collisions(&self) -> BTreeSet<Bytes> {
        let is_open = |key: &&Bytes| self.ledger.contains(key) && !self.own.claims.contains(*key);
        self.own.collisions.iter().filter(is_open).cloned().collect()
    }
}

/// Whether a local object under this key can be more than a duplicate that a controller made for a copy.
fn may_be_own(scope: &Scope, key: &[u8]) -> bool {
    scope.object_key(key).is_some_and(|object| {
        let is_default_account = (object.resource, object.name) == ("serviceaccounts", "default");
        let is_duplicate = object.group.is_none() && (is_default_account || DUPLICATED.contains(&object.resource));
        !is_duplicate && !scope.expects_surplus(key)
    })
}
