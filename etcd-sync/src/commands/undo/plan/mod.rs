//! Classifies the writes on a promoted cluster, for `etcd-sync undo`.

pub mod reclaim;

use common_text::{count, wrap};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::foreign::{DamageKind, classify_damage, manager};
use etcd_sync_core::link::guards::Readers;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::journal::{Action, PlannedStep};
use etcd_sync_model::situation::Obstacle;
use serde::Serialize;

use crate::switch::rejoin::plan::PairRefusal;

/// The field managers of Kubernetes' own controllers.
const CONTROLLERS: [&str; 6] = [
    "cloud-controller-manager",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-proxy",
    "kube-scheduler",
    "kubelet",
];

/// The change of a key since the promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeKind {
    /// The key is new, and stays as a local key.
    Created,
    /// The object changed outside its status. The value is saved, then replaced by the primary's.
    Changed,
    /// The key was deleted, and will be copied again.
    Deleted,
}

/// A key that changed after the promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedKey {
    pub kind: ChangeKind,
    /// The current value, or the value at the promotion if the key was deleted.
    pub kv: KeyValue,
    /// The field manager of the last write, if known.
    pub field_manager: Option<String>,
}

impl ChangedKey {
    /// Whether a Kubernetes controller wrote last. Such a value is not listed, but it is saved, because it may include
    /// a user's earlier edit.
    pub fn is_by_controller(&self) -> bool {
        self.field_manager.as_deref().is_some_and(|by| CONTROLLERS.contains(&by))
    }
}

/// The reason why a promotion cannot be undone. The command adds advice for the state of the pair.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UndoRefusal {
    #[error("this cluster was not promoted (its role is {0}), so there is nothing to undo")]
    NotPromoted(String),
    /// The old primary is unavailable, so an undo could leave the pair without a primary.
    #[error("the old primary is not available ({0}). A promotion can be undone only while the old primary is up")]
    PrimaryUnavailable(String),
    /// A switchover has demoted the old primary, and the promoted cluster is unavailable.
    #[error(
        "the promoted cluster is not available ({0}). If it is lost for good, `etcd-sync undo --reclaim` makes the old \
         primary the primary again"
    )]
    NewPrimaryUnavailable(String),
    /// The old primary has lost its data or its history.
    #[error("{}", changed_text(.0))]
    OldPrimaryChanged(PairRefusal),
    #[error("the cluster at --primary-endpoints is not this cluster's old primary, or it is already a standby")]
    OtherPrimary,
    #[error(
        "the cluster at --primary-endpoints was promoted after this one, and only the last promotion can be undone"
    )]
    Superseded,
    /// The cluster has other links, each with its own checkpoint and primary.
    #[error("the promotion also ended other pairs of this cluster ({0}), so it cannot be undone")]
    OtherLinks(String),
    #[error(
        "this cluster has compacted its history since the promotion (an API server does that every five minutes), so \
         the writes since then cannot be listed"
    )]
    Compacted,
    #[error("{0} were changed here since the promotion, which is too many to save")]
    TooMany(String),
    #[error(
        "other clients wrote to this cluster after the list was shown. Run this command again and read the new list"
    )]
    WrittenMeanwhile,
    #[error("{0}")]
    Readers(Readers),
    #[error(
        "another client changed the role or the checkpoint of this cluster. Check `etcd-sync status`, then run this \
         command again"
    )]
    Changed,
}

impl UndoRefusal {
    /// The obstacle that selects the advice.
    pub fn obstacle(&self) -> Obstacle {
        match self {
            UndoRefusal::OtherLinks(_) | UndoRefusal::Compacted | UndoRefusal::TooMany(_) => Obstacle::NoUndo,
            UndoRefusal::NotPromoted(_) | UndoRefusal::PrimaryUnavailable(_) | UndoRefusal::Superseded => {
                Obstacle::Roles
            }
            UndoRefusal::NewPrimaryUnavailable(_) => Obstacle::Roles,
            UndoRefusal::OldPrimaryChanged(PairRefusal::OtherHistory { .. }) => Obstacle::NoUndo,
            UndoRefusal::OtherPrimary | UndoRefusal::OldPrimaryChanged(_) => Obstacle::OldPrimaryReplaced,
            UndoRefusal::WrittenMeanwhile | UndoRefusal::Readers(_) | UndoRefusal::Changed => Obstacle::Unspecified,
        }
    }
}

/// The text of a refusal of `discard`, without its advice to pass a flag that `undo` lacks.
fn changed_text(refusal: &PairRefusal) -> String {
    match refusal {
        PairRefusal::OtherHistory { kept, evidence } => {
            format!("the history of {kept} is not the one that was synchronized ({evidence})")
        }
        other => other.to_string(),
    }
}

/// A promoted cluster and its old primary.
pub struct Promoted {
    pub promotion: Promotion,
    /// The promoted cluster's revision at that moment.
    pub revision: StandbyRevision,
    pub checkpoint: Checkpoint,
    /// The ID and the role of the cluster at the old primary's endpoints, or the reason why it is not available.
    pub old_primary: Result<(ClusterId, Role), String>,
    /// That cluster was promoted later.
    pub is_superseded: bool,
    pub other_links: Vec<String>,
}

impl Promoted {
    /// Refuses a promotion that cannot be undone, whatever was written since. Returns the old primary's role.
    pub fn check(&self) -> Result<Role, UndoRefusal> {
        let role = old_role(self.old_primary.clone(), self.promotion.primary)?;
        if self.is_superseded {
            Err(UndoRefusal::Superseded)
        } else if self.other_links.is_empty() {
            Ok(role)
        } else {
            Err(UndoRefusal::OtherLinks(self.other_links.join(", ")))
        }
    }
}

/// Refuses an old primary that is down, is a standby, or has another ID than `cluster`. A demotion mark is cleared.
pub fn old_role(found: Result<(ClusterId, Role), String>, cluster: ClusterId) -> Result<Role, UndoRefusal> {
    match found.map_err(UndoRefusal::PrimaryUnavailable)? {
        (id, role @ (Role::None | Role::Primary | Role::Demoted { .. })) if id == cluster => Ok(role),
        _ => Err(UndoRefusal::OtherPrimary),
    }
}

/// Compares a key's value at the promotion, live or waiting, with its current value.
pub fn classify_key(
    scope: &Scope,
    keyring: &Keyring,
    before: Option<&KeyValue>,
    now: Option<&KeyValue>,
) -> Option<ChangedKey> {
    let by = now.and_then(|now| manager(keyring, &now.key, &now.value));
    let (kind, kv) = match (before, now) {
        (None, now) => (ChangeKind::Created, now?),
        (Some(before), now) => {
            match classify_damage(scope, keyring, &before.key, &before.value, now.map(|now| &now.value))? {
                DamageKind::Deleted => (ChangeKind::Deleted, before),
                _ => (ChangeKind::Changed, now?),
            }
        }
    };
    let written = ChangedKey { kind, kv: kv.clone(), field_manager: by };
    // Ignore objects that controllers created, because controllers create their own objects on every cluster.
    (kind != ChangeKind::Created || !written.is_by_controller()).then_some(written)
}

/// Lists at most `limit` changed keys.
pub fn text(written: &[ChangedKey], limit: usize) -> String {
    let listed = written.iter().filter(|one| !one.is_by_controller());
    let (deleted, others): (Vec<&ChangedKey>, Vec<&ChangedKey>) =
        listed.partition(|one| one.kind == ChangeKind::Deleted);
    let mut text = format!("Written here since the promotion, except by Kubernetes controllers: {}\n", others.len());
    for ChangedKey { kind, kv, field_manager: by } in others.iter().take(limit) {
        let (verb, effect) = match kind {
            ChangeKind::Created => ("created", "stays as a local object"),
            ChangeKind::Changed => ("changed", "will be saved, then replaced by the primary's value"),
            ChangeKind::Deleted => continue,
        };
        let by = by.as_ref().map(|by| format!(" by {by}")).unwrap_or_default();
        text += &wrap(&format!("{}: {verb}{by}; {effect}", printable(&kv.key)), "  ", "    ");
    }
    if others.len() > limit {
        text += &format!("  … and {} more\n", others.len() - limit);
    }
    if !deleted.is_empty() {
        text += &format!(
            "Deleted here since the promotion, and to be copied again: {}\n",
            count(deleted.len() as u64, "key")
        );
    }
    text
}

/// The number of values that users wrote since the promotion, and that the primary's values will replace.
pub fn replaced_values(written: &[ChangedKey]) -> u64 {
    written.iter().filter(|one| one.kind == ChangeKind::Changed && !one.is_by_controller()).count() as u64
}

/// The run whose promotion this plan reverses.
pub fn undone_run(plan: &[PlannedStep]) -> Option<&str> {
    plan.iter().find_map(|planned| match &planned.action {
        Action::UndoPromotion { run } => Some(run.as_str()),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(data: &str, status: &str, manager: &str) -> KeyValue {
        let managed = format!(r#"[{{"manager":"{manager}","time":"2026-01-02T03:04:05Z"}}]"#);
        let value = format!(
            r#"{{"apiVersion":"acme.io/v1","kind":"Widget","metadata":{{"name":"a","uid":"u","managedFields":{managed}}},"spec":"{data}","status":"{status}"}}"#
        );
        KeyValue {
            key: "/registry/acme.io/widgets/apps/a".into(),
            value: value.into(),
            create_revision: 1,
            mod_revision: 2,
            lease: 0,
        }
    }

    #[test]
    fn only_the_recorded_primary_gets_its_role_back() {
        let cluster = ClusterId(1);
        for role in [Role::None, Role::Primary, Role::Demoted { token: "run".into() }] {
            assert_eq!(old_role(Ok((cluster, role.clone())), cluster), Ok(role.clone()));
            assert_eq!(old_role(Ok((ClusterId(2), role)), cluster), Err(UndoRefusal::OtherPrimary));
        }
        assert_eq!(old_role(Ok((cluster, Role::Standby)), cluster), Err(UndoRefusal::OtherPrimary));
        assert_eq!(old_role(Err("down".into()), cluster), Err(UndoRefusal::PrimaryUnavailable("down".into())));
    }

    #[test]
    fn changes_by_controllers_are_not_listed() {
        let classify = |before: Option<&KeyValue>, now: Option<&KeyValue>| {
            classify_key(&Scope::new(&Default::default()).unwrap(), &Keyring::none(), before, now)
                .map(|written| (written.kind, written.is_by_controller()))
        };
        let old = map("1", "a", "kubectl");
        let person = map("2", "a", "kubectl");
        let status = map("1", "b", "kubectl");
        let controller = map("2", "a", "kube-controller-manager");
        assert_eq!(classify(None, Some(&person)), Some((ChangeKind::Created, false)));
        assert_eq!(classify(Some(&old), Some(&person)), Some((ChangeKind::Changed, false)));
        assert_eq!(classify(Some(&old), None), Some((ChangeKind::Deleted, false)));
        // The value is saved but not listed. It may include a user's earlier edit.
        assert_eq!(classify(Some(&old), Some(&controller)), Some((ChangeKind::Changed, true)));
        for (before, now) in [(None, Some(&controller)), (Some(&old), Some(&status)), (None, None)] {
            assert_eq!(classify(before, now), None);
        }
        let written =
            classify_key(&Scope::new(&Default::default()).unwrap(), &Keyring::none(), Some(&old), Some(&person))
                .unwrap();
        let gone = classify_key(&Scope::new(&Default::default()).unwrap(), &Keyring::none(), Some(&old), None).unwrap();
        let text = text(&[written.clone(), written, gone], 1);
        assert!(
            text.contains("by kubectl") && text.contains("and 1 more") && text.contains("to be copied again: 1 key"),
            "{text}"
        );
    }
}
