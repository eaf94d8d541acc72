//! Detects objects that cause problems on a live standby even when copied correctly. See [`Kind`].
//!
//! The caller passes every key of both sides in any order, with decrypted values, and decides which keys are written,
//! kept or deleted. [`Limits`] bounds the memory use.

mod binding;
mod bounded;
mod crd;
mod identity;
mod kind;
mod names;
mod outside;
mod owner;
mod report;
mod service;
mod uid;
mod version;
mod volume;
mod webhook;
mod zone;

use std::fmt;

use bytes::Bytes;

pub use self::binding::is_binding;
pub use self::kind::Kind;
pub use self::names::Names;
pub use self::outside::{ExternalResources, is_load_balancer, may_act_outside, needs_value};
pub use self::report::{ConflictReport, Example, Group};
pub use self::service::{Allocation, allocations, cluster_ips, service_networks};
pub use self::version::{CRD_STORAGE_VERSION, ServedVersions};
pub use self::volume::{NeededClaim, needed_claim};

use self::bounded::BoundedMap;
use self::crd::Crd;
use self::report::ConflictCollector;
use etcd_sync_core::link::waiting::{WaitUntil, is_entry_point, kind_of, waits};
use etcd_sync_core::object::Header;
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content;

/// Maximum numbers of tracked entries, about 100 bytes each. The report lists the checks that exceeded a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Examples of each kind.
    pub examples: usize,
    /// UIDs of objects that will be on the standby (32 bytes each).
    pub uids: usize,
    /// Entries in each other table, such as the volumes, or the objects that are scanned before their owners.
    pub entries: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { examples: 1_000, uids: 1_000_000, entries: 100_000 }
    }
}

/// The effect of a sync on a standby key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAction {
    /// The key gets the primary's value, or already has it.
    Written,
    /// The key is filtered or local, and is kept.
    Kept,
    /// Only the standby has it, and it is deleted.
    Deleted,
}

/// A decrypted and decoded value.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The object, decrypted, as the API server wrote it.
    pub plain: &'a [u8],
    pub header: &'a Header,
}

/// Omits the value, which may contain secrets.
impl fmt::Debug for View<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "View({} bytes)", self.plain.len())
    }
}

/// Builds a [`ConflictReport`] of conflicts from all keys of both clusters.
#[derive(Debug)]
pub struct Conflicts {
    identities: identity::Identities,
    owners: owner::Owners,
    services: service::Services,
    volumes: volume::Volumes,
    zones: zone::Zones,
    webhooks: webhook::Webhooks,
    bindings: binding::Bindings,
    versions: version::Versions,
    outside: outside::ExternalResources,
    deleting: BoundedMap<Bytes, Kind>,
    unreadable: u64,
    /// The primary's addresses and node names. Objects that contain one are conflicts.
    pub primary_names: Names,
    /// Conflicts that can be detected from a single key.
    found: ConflictCollector,
}

impl Conflicts {
    pub fn new(limits: Limits) -> Self {
        Conflicts {
            identities: identity::Identities::new(limits.entries),
            owners: owner::Owners::new(limits),
            services: service::Services::new(limits.entries),
            volumes: volume::Volumes::new(limits.entries),
            zones: zone::Zones::new(limits.entries),
            webhooks: webhook::Webhooks::new(limits.entries),
            bindings: binding::Bindings::new(limits.entries),
            versions: version::Versions::new(limits.entries),
            outside: outside::ExternalResources::default(),
            deleting: BoundedMap::new(limits.entries),
            unreadable: 0,
            primary_names: Names::default(),
            found: ConflictCollector::new(limits.examples),
        }
    }

    /// Records a key, with the primary's object if it is written and the standby's object if it exists.
    pub fn add_key(
        &mut self,
        scope: &Scope,
        key: &Bytes,
        action: KeyAction,
        primary: Option<View<'_>>,
        standby: Option<View<'_>>,
    ) {
        let Some((prefix, relative)) = scope.split(key) else { return };
        let Some(name) = ObjectKey::parse(relative) else { return };
        // Copy the key, because a slice would keep the whole response in memory.
        let key = &Bytes::copy_from_slice(key);
        let uid = |view: Option<View<'_>>| view.map(|view| view.header.uid.clone());
        if let Some(standby) = standby {
            self.versions.add_standby_version(&name, &standby.header.api_version);
            if action == KeyAction::Kept {
                self.add_local_object(key, &name, standby);
            }
        }
        if let Some(primary) = primary.filter(|_| action == KeyAction::Written) {
            self.add_synchronized_object(scope, key, prefix, &name, primary);
            if let Some(standby) = standby.filter(|standby| standby.header.uid != primary.header.uid) {
                let until = kind_of(scope, key);
                if until == Some(WaitUntil::Promotion) {
                    self.volumes.add_name_collision(key);
                } else if is_entry_point(scope, key) && waits(scope, key, Some(primary.header)) {
                    self.add(Kind::EntryPointName, key);
                    self.add_local_object(key, &name, standby);
                } else if until == Some(WaitUntil::Deferred) && !scope.is_removable(key) {
                    self.add(Kind::OwnObject, key);
                    self.add_local_object(key, &name, standby);
                } else {
                    self.identities.add_replaced(key, &standby.header.uid);
                }
            }
        }
        if name.group.is_none() && name.resource == "persistentvolumeclaims" {
            let written = uid(primary).filter(|_| action == KeyAction::Written);
            self.volumes.add_claim(key, written.as_deref(), uid(standby).as_deref(), action == KeyAction::Deleted);
        }
    }

    /// Records that the standby keeps its own bound claim, so that the primary's claim and volume are omitted.
    pub fn add_own_claim(&mut self, key: &[u8]) {
        self.add(Kind::OwnClaim, key);
        self.volumes.add_own_claim(key);
    }

    /// Records an object that is filtered by its content, so that a copy filters its dependents too.
    pub fn add_filtered_owner(&mut self, uid: &str) {
        self.owners.add_filtered_uid(uid);
    }

    /// Records a filtered role binding that the standby does not have.
    pub fn add_filtered_binding(&mut self, scope: &Scope, key: &[u8], plain: &[u8]) {
        if !self.bindings.add(scope, key, false, plain) {
            self.count_unreadable();
        }
    }

    /// Records a conflict that the caller detected.
    pub fn add(&mut self, kind: Kind, key: &[u8]) {
        self.found.add(kind, key, &[], "");
    }

    /// Records an object that is filtered because the Service or the parameters that it refers to are filtered.
    /// `has_local_object` means that the standby has a local object of that name.
    pub fn add_filtered_reference(&mut self, key: &[u8], has_local_object: bool) {
        let detail = if has_local_object { "the standby has one of its own" } else { "" };
        self.found.add_with_severity(Kind::ReferenceAbsent, has_local_object, key, &[], detail);
    }

    /// Counts a value that cannot be decrypted or decoded.
    pub fn count_unreadable(&mut self) {
        self.unreadable += 1;
    }

    /// Builds the report. `served` lists the versions that the standby's API server serves, if it was queried.
    pub fn finish(mut self, scope: &Scope, served: Option<&ServedVersions>) -> ConflictReport {
        let mut found = self.found;
        let mut gaps = Vec::new();
        self.identities.finish(&mut found, &mut gaps);
        self.owners.finish(&mut found, &mut gaps);
        self.services.finish(&mut found, &mut gaps);
        self.volumes.finish(scope, &mut found, &mut gaps);
        self.zones.finish(&mut found, &mut gaps);
        self.webhooks.finish(scope, &self.services, &mut found, &mut gaps);
        self.bindings.finish(&mut found, &mut gaps);
        self.deleting.iter().for_each(|(key, kind)| found.add(*kind, key, &[], ""));
        if !self.deleting.is_complete() {
            let listed = self.deleting.max();
            gaps.push(format!("Only the first {listed} namespaces and CRDs that are being deleted are listed."));
        }
        self.outside.finish(&mut found);
        self.versions.finish(served, &mut found, &mut gaps);
        if self.unreadable > 0 {
            gaps.push(format!(
                "Values that could not be decrypted or decoded, and were not checked: {}.",
                self.unreadable
            ));
        }
        ConflictReport { groups: found.into_groups(), not_looked_into: gaps }
    }

    fn add_local_object(&mut self, key: &Bytes, name: &ObjectKey<'_>, view: View<'_>) {
        self.owners.add_existing_uid(&view.header.uid);
        self.identities.add_local(key, &view.header.owners);
        self.versions.add_local(key, name, &view.header.api_version);
        if name.group.is_none() && name.resource == "nodes" {
            self.zones.add_node(key, view.header);
        }
        if name.group.is_none() && name.resource == "serviceaccounts" {
            self.bindings.add_local_account(key);
        }
        if name.group.is_none() && name.resource == "services" && !self.services.add_local(key, view.plain) {
            self.count_unreadable();
        }
    }

    fn add_synchronized_object(
        &mut self,
        scope: &Scope,
        key: &Bytes,
        prefix: &str,
        name: &ObjectKey<'_>,
        view: View<'_>,
    ) {
        let View { plain, header } = view;
        self.owners.add_existing_uid(&header.uid);
        self.owners.add_synchronized(key, &content::owners(header));
        // Waiting objects have no external effect before the promotion, so they are not reported as acting outside.
        let is_owned_job = name.resource == "jobs" && !header.owners.is_empty();
        if !waits(scope, key, Some(header)) && !is_owned_job {
            self.outside.add_live_object(scope.profiles(), key, name, plain);
        }
        self.versions.add_synchronized(key, name, &header.api_version);
        if self.primary_names.occur_in(plain) {
            self.add(Kind::NamesPrimary, key);
        }
        let read = match (name.group, name.resource) {
            (None, "services") => self.services.add_synchronized(key, plain),
            (None, "persistentvolumes") => {
                self.zones.add_volume(key, header, plain);
                self.volumes.add_synchronized(key, prefix, plain)
            }
            (None, "nodes") => {
                self.zones.add_node(key, header);
                true
            }
            (None, "validatingwebhookconfigurations" | "mutatingwebhookconfigurations") => {
                self.webhooks.add_admission_webhooks(scope, key, prefix, plain)
            }
            _ if is_binding(name) => self.bindings.add(scope, key, true, plain),
            (None, "namespaces") => self.record_if_terminating(Kind::NamespaceDeleting, key, header),
            (Some("apiextensions.k8s.io"), "customresourcedefinitions") => {
                self.record_if_terminating(Kind::CrdDeleting, key, header);
                self.add_synchronized_crd(scope, key, prefix, plain)
            }
            _ => true,
        };
        if !read {
            self.count_unreadable();
        }
    }

    fn add_synchronized_crd(&mut self, scope: &Scope, key: &Bytes, prefix: &str, plain: &[u8]) -> bool {
        let Some(crd) = Crd::read(plain) else { return false };
        self.versions.add_crd_versions(&crd);
        self.webhooks.add_conversion_webhook(scope, key, prefix, &crd);
        true
    }

    fn record_if_terminating(&mut self, kind: Kind, key: &Bytes, header: &Header) -> bool {
        if header.deleting {
            self.deleting.entry(key.clone(), || kind);
        }
        true
    }
}

#[cfg(test)]
mod tests;
