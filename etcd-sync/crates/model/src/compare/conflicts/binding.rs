//! Role bindings where only one of the binding and its ServiceAccount is in scope.

use bytes::Bytes;
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::scope::Scope;

use super::Kind;
use super::bounded::BoundedMap;
use super::report::ConflictCollector;
use crate::fields::{Fields, SUBJECT_KIND, SUBJECT_NAME, SUBJECT_NAMESPACE, SUBJECTS};

#[derive(Debug)]
pub(super) struct Bindings {
    /// Maps (binding key, account key) to the conflict and the account's name.
    partly_in_scope: BoundedMap<(Bytes, Bytes), (Kind, String)>,
    /// The keys of the standby's own accounts.
    local_accounts: BoundedMap<Bytes, ()>,
}

/// Whether a key is that of a RoleBinding or a ClusterRoleBinding.
pub fn is_binding(name: &ObjectKey<'_>) -> bool {
    name.group.is_none() && matches!(name.resource, "rolebindings" | "clusterrolebindings")
}

impl Bindings {
    pub fn new(max: usize) -> Self {
        Bindings { partly_in_scope: BoundedMap::new(max), local_accounts: BoundedMap::new(max) }
    }

    pub fn add_local_account(&mut self, key: &Bytes) {
        self.local_accounts.entry(key.clone(), || ());
    }

    /// Records a binding of the primary that is synchronized, or that is filtered and absent on the standby. Returns
    /// `false` if decoding fails.
    pub fn add(&mut self, scope: &Scope, key: &[u8], is_written: bool, plain: &[u8]) -> bool {
        let Some(((prefix, relative), binding)) = scope.split(key).zip(Fields::of_well_formed(plain)) else {
            return false;
        };
        let own_namespace = ObjectKey::parse(relative).and_then(|name| name.namespace).unwrap_or_default();
        for subject in binding.all(SUBJECTS).iter().filter(|subject| subject.text(SUBJECT_KIND) == "ServiceAccount") {
            let namespace = subject.text(SUBJECT_NAMESPACE);
            let namespace = if namespace.is_empty() { own_namespace } else { &namespace };
            let name = format!("{namespace}/{}", subject.text(SUBJECT_NAME));
            let account = Bytes::from(format!("{prefix}serviceaccounts/{name}"));
            if scope.in_scope(&account) != is_written {
                let kind = if is_written { Kind::AccountAbsent } else { Kind::BindingAbsent };
                self.partly_in_scope.entry((Bytes::copy_from_slice(key), account), || (kind, name));
            }
        }
        true
    }

    pub fn finish(&self, found: &mut ConflictCollector, gaps: &mut Vec<String>) {
        for ((key, account), (kind, name)) in self.partly_in_scope.iter() {
            if *kind == Kind::BindingAbsent || self.local_accounts.get(account).is_none() {
                found.add(*kind, key, &[], format!("ServiceAccount {name}"));
            }
        }
        if !self.partly_in_scope.is_complete() || !self.local_accounts.is_complete() {
            gaps.push(format!("Only the first {} bindings and accounts were checked.", self.partly_in_scope.max()));
        }
    }
}
