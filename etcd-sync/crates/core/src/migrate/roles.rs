//! The roles that release 14450b8 stored for each link, and their migration to the cluster's role.

use bytes::Bytes;

use crate::etcd::kv::{KeyValue, printable};
use crate::etcd::request::{Compare, Op, Txn};
use crate::link::role::{DEMOTED, Promotion, Role};
use crate::link::state::{PROMOTION, ROLE, StateKeys};
use crate::revision::StandbyRevision;

/// The value of a link's role key after the migration. An old replica writes only where that key is `standby` or has never existed, so
/// the marker must never be deleted.
pub const MARKER: &str = "migrated-to-cluster-role";

const OLD_DEMOTED: &[u8] = b"fenced:";

/// The key of a link's own role.
pub fn link_role_key(keys: &StateKeys) -> Bytes {
    link_key(keys, "role")
}

/// Whether the value of a link's role key is still a role.
pub fn is_unmigrated(link_role: &KeyValue) -> bool {
    link_role.value != MARKER
}

/// Operations for the transaction that promotes a cluster. The marker stops replicas of release 14450b8 from writing to
/// this cluster under any link name. The per-link promotion record stops them from overwriting the old primary.
pub fn promotion_ops(keys: &StateKeys, promotion: &Promotion) -> [Op; 2] {
    [
        Op::Put { key: link_role_key(keys), value: MARKER.into(), lease: 0 },
        Op::Put { key: link_key(keys, "promotion"), value: promotion.encode(), lease: 0 },
    ]
}

/// The part of a link's record that the migration changes.
#[derive(Clone, Debug)]
pub struct UnmigratedLink {
    keys: StateKeys,
    /// The link's role key, with its value converted to the current form.
    role: KeyValue,
    promotion: Option<KeyValue>,
    contact: Option<KeyValue>,
    has_current_contact: bool,
}

impl UnmigratedLink {
    /// The keys that [`UnmigratedLink::new`] needs beside the role: the promotion, and the last contact with the
    /// primary under its old and its current name.
    pub fn other_keys(keys: &StateKeys) -> [Bytes; 3] {
        [link_key(keys, "promotion"), link_key(keys, "primary-seen"), keys.primary_contact.clone()]
    }

    pub fn new(keys: StateKeys, mut role: KeyValue, others: [Option<KeyValue>; 3]) -> UnmigratedLink {
        if let Some(run) = role.value.strip_prefix(OLD_DEMOTED) {
            role.value = [DEMOTED.as_bytes(), run].concat().into();
        }
        let [promotion, contact, current_contact] = others;
        UnmigratedLink { keys, role, promotion, contact, has_current_contact: current_contact.is_some() }
    }
}

/// The role of a cluster, from all keys that may hold it.
#[derive(Clone, Debug, Default)]
pub struct StoredRoles {
    /// The key [`ROLE`].
    pub cluster_role: Option<KeyValue>,
    /// The key [`PROMOTION`].
    pub cluster_promotion: Option<KeyValue>,
    /// The links that still have a role of their own.
    pub links: Vec<UnmigratedLink>,
}

/// The cluster's role contradicts the role of a link.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this cluster has two roles: /etcd-sync/role is \"{cluster_role}\", but an earlier release recorded \
     \"{link_role}\" in {link_key}. Find out which cluster serves users (`etcd-sync journal`). To keep \
     \"{cluster_role}\", run `etcdctl put {link_key} {MARKER}` on this cluster. To keep \"{link_role}\", run `etcdctl \
     del /etcd-sync/role`"
)]
pub struct RoleConflict {
    cluster_role: String,
    link_role: String,
    link_key: String,
}

impl StoredRoles {
    /// The effective role: the cluster's role key or, before the migration, a link's.
    pub fn role(&self) -> Option<&KeyValue> {
        self.cluster_role.as_ref().or_else(|| self.link_role())
    }

    /// The effective promotion. If several links were promoted, the earliest applies, because users may have written
    /// since then.
    pub fn promotion(&self) -> Option<&KeyValue> {
        let promoted = self.links.iter().filter(|link| Role::of_key(Some(&link.role)) != Role::Standby);
        let earliest = promoted.filter_map(|link| link.promotion.as_ref()).min_by_key(|kv| kv.mod_revision);
        self.cluster_promotion.as_ref().or(earliest)
    }

    /// The last contact with the primary that a link recorded under its earlier key.
    pub fn primary_contact(&self, keys: &StateKeys) -> Option<&KeyValue> {
        self.links.iter().find(|link| link.keys == *keys)?.contact.as_ref()
    }

    /// Returns the contradiction between the cluster's role and those of its links, if there is one.
    pub fn conflict(&self) -> Option<RoleConflict> {
        let cluster = self.cluster_role.as_ref()?;
        let link = self.link_role()?;
        // A demoted cluster is not a conflict, because switchovers up to 0.7.0 set that role without changing the per-link roles.
        let was_demoted = matches!(
            (Role::of_key(Some(cluster)), Role::of_key(Some(link))),
            (Role::Demoted { .. }, Role::Primary | Role::Demoted { .. })
        );
        (cluster.value != link.value && !was_demoted).then(|| RoleConflict {
            cluster_role: printable(&cluster.value),
            link_role: printable(&link.value),
            link_key: printable(&link.key),
        })
    }

    /// The transaction that migrates all links, or `None` if there is nothing to migrate. It fails if a role has changed since it was read.
    ///
    /// # Errors
    /// The roles contradict each other.
    pub fn migration(&self) -> Result<Option<Txn>, RoleConflict> {
        if let Some(conflict) = self.conflict() {
            return Err(conflict);
        }
        let Some(role) = self.link_role() else { return Ok(None) };
        let put = |key: Bytes, value: Bytes| Op::Put { key, value, lease: 0 };
        let revision = self.cluster_role.as_ref().map_or(0, |kv| kv.mod_revision);
        let mut txn = Txn { compares: vec![Compare::ModRevision { key: ROLE.into(), revision }], ..Txn::default() };
        if self.cluster_role.is_none() {
            txn.success.push(put(ROLE.into(), role.value.clone()));
        }
        if let (None, Some(promotion)) = (&self.cluster_promotion, self.promotion()) {
            txn.success.push(put(PROMOTION.into(), moved_promotion(promotion)));
        }
        for UnmigratedLink { keys, role, contact, has_current_contact, .. } in &self.links {
            txn.compares.push(Compare::ModRevision { key: role.key.clone(), revision: role.mod_revision });
            txn.success.push(put(role.key.clone(), MARKER.into()));
            if let (Some(contact), false) = (contact, has_current_contact) {
                txn.success.push(put(keys.primary_contact.clone(), contact.value.clone()));
            }
        }
        Ok(Some(txn))
    }

    /// The per-link role with the highest precedence.
    fn link_role(&self) -> Option<&KeyValue> {
        self.links.iter().map(|link| &link.role).max_by_key(|role| match Role::of_key(Some(role)) {
            Role::None | Role::Standby => 0,
            Role::Primary => 1,
            Role::Demoted { .. } => 2,
            // An unknown role blocks everything until the operator has corrected it.
            Role::Other(_) => 3,
        })
    }
}

/// Embeds the promotion's revision in its value, because moving it to a new key loses the `mod_revision`.
fn moved_promotion(stored: &KeyValue) -> Bytes {
    match Promotion::decode(&stored.value) {
        Ok(promotion) => {
            Promotion { promoted_revision: Some(StandbyRevision(stored.mod_revision)), ..promotion }.encode()
        }
        Err(_) => stored.value.clone(),
    }
}

fn link_key(keys: &StateKeys, name: &str) -> Bytes {
    [&keys.root[..], name.as_bytes()].concat().into()
}
