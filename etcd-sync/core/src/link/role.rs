//! The role of a cluster, one for all of its links, and the transactions that change it. Only commands send them.
//!
//! ```text
//! (none) ──first sync──► standby ──promote──► primary ──demote──► demoted:<token> ──rejoin──► standby
//! (none) ──────────────────demote (a primary that was never a standby)──────► demoted:<token>
//! demoted:<token> ──run abandoned──► the previous role
//! demoted:<token> ──undo --reclaim──► primary, while the promoted cluster is down
//! primary ──undo──► standby, while the old primary serves
//! ```

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::etcd::kv::{KeyValue, Revision, printable};
use crate::etcd::request::{Compare, Op, Txn};
use crate::link::fence::is_standby;
use crate::link::state::{BadRecord, Checkpoint, Phase, ROLE_PRIMARY, ROLE_STANDBY, StateKeys};

/// Prefix of a demoted cluster's role. The ID of the demoting run follows.
pub const DEMOTED: &str = "demoted:";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// The role key is absent: the cluster has never been a standby.
    None,
    Standby,
    /// The cluster was promoted.
    Primary,
    /// The cluster was the primary until a switchover. Synchronizers still read from it, to drain the remaining
    /// changes.
    Demoted {
        /// ID of the run that demoted the cluster.
        token: String,
    },
    /// An unrecognized value, formatted for display.
    Other(String),
}

impl Role {
    pub fn of_key(found: Option<&KeyValue>) -> Role {
        Role::of(found.map(|kv| &kv.value[..]))
    }

    pub fn of(value: Option<&[u8]>) -> Role {
        match value {
            None => Role::None,
            Some(value) if value == ROLE_STANDBY => Role::Standby,
            Some(value) if value == ROLE_PRIMARY => Role::Primary,
            Some(value) => match str::from_utf8(value).ok().and_then(|text| text.strip_prefix(DEMOTED)) {
                Some(token) => Role::Demoted { token: token.to_owned() },
                None => Role::Other(printable(value)),
            },
        }
    }
}

/// The kind of switch that promoted a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PromotionKind {
    /// A planned switch, after all changes were applied.
    Switchover,
    /// The primary was down.
    Failover,
}

/// The record of a promotion, with the point of divergence of the link on which the command ran. For other links, see
/// [`Promotion::of_link`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Promotion {
    pub format: u32,
    /// ID of the run that promoted the cluster.
    pub run: String,
    pub how: PromotionKind,
    /// The old primary's cluster id, in hexadecimal.
    pub primary: String,
    /// Everything up to this revision of the old primary was applied.
    pub revision: Revision,
    /// If not 0, only this many changes of `revision` were applied.
    pub offset: u64,
    /// Time of the promotion in Unix milliseconds, by the clock of the promoting process.
    pub at_ms: u64,
    /// This cluster's revision at the promotion. Set only if the record was rewritten later, so that its `mod_revision`
    /// no longer shows that revision. See [`Promotion::promoted_at`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_revision: Option<Revision>,
}

impl Promotion {
    pub const FORMAT: u32 = 1;

    /// Value of `run` if the uninstall hook promoted the cluster.
    pub const BY_UNINSTALLATION: &str = "uninstallation";

    /// Value of `run` if the switch was manual, and `rejoin` recorded the promotion later.
    pub const BY_HAND: &str = "by-hand";

    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("a promotion has only plain fields").into()
    }

    pub fn decode(value: &[u8]) -> Result<Self, BadRecord> {
        BadRecord::decode("promotion", Self::FORMAT, value)
    }

    /// The cluster's own revision at its promotion. `stored` is the promotion record.
    pub fn promoted_at(stored: &KeyValue) -> Revision {
        Promotion::decode(&stored.value)
            .ok()
            .and_then(|promotion| promotion.promoted_revision)
            .unwrap_or(stored.mod_revision)
    }

    /// This promotion with the point of divergence of another link. The promotion stopped all links, so their
    /// checkpoints are final.
    pub fn of_link(self, checkpoint: &Checkpoint) -> Promotion {
        let Checkpoint { primary, revision, offset, .. } = checkpoint;
        Promotion { primary: primary.clone(), revision: *revision, offset: *offset, ..self }
    }
}

/// Promotes a standby. The new role blocks the synchronizers of all links, even those that still run. Their election
/// keys (`leaders`) are deleted too, so that each loses its epoch.
///
/// The transaction fails if `checkpoint` has moved since it was checked, or if the run was abandoned. The uninstall
/// hook and a manual switch have no run, and require that none is open.
pub fn promote(keys: &StateKeys, checkpoint: &KeyValue, leaders: &[Bytes], promotion: &Promotion) -> Txn {
    let put = |key: &Bytes, value| Op::Put { key: key.clone(), value, lease: 0 };
    let mut success = vec![
        put(&keys.role, Bytes::from_static(ROLE_PRIMARY)),
        put(&keys.promotion, promotion.encode()),
        Op::Delete { key: keys.condition.clone() },
    ];
    success.extend(leaders.iter().map(|key| Op::Delete { key: key.clone() }));
    let open_run = keys.open_run.clone();
    let run = match &promotion.run[..] {
        Promotion::BY_UNINSTALLATION | Promotion::BY_HAND => Compare::CreateRevision { key: open_run, revision: 0 },
        run => Compare::Value { key: open_run, value: run.to_owned().into_bytes().into() },
    };
    Txn {
        compares: vec![
            is_standby(keys),
            Compare::Value { key: keys.checkpoint.clone(), value: checkpoint.value.clone() },
            run,
        ],
        success,
        failure: vec![Op::Get { key: keys.role.clone() }, Op::Get { key: keys.promotion.clone() }],
    }
}

/// Undoes a promotion: the cluster becomes a standby again, and starts with a resync. The transaction fails if the
/// role, the promotion or the checkpoint has changed.
pub fn revert_promotion(
    keys: &StateKeys,
    role: &KeyValue,
    promotion: &KeyValue,
    found: &KeyValue,
    checkpoint: &Checkpoint,
) -> Txn {
    let next = Checkpoint { phase: Phase::Resync, writes: checkpoint.writes + 1, ..checkpoint.clone() };
    let put = |key: &Bytes, value| Op::Put { key: key.clone(), value, lease: 0 };
    let unchanged = |kv: &KeyValue| Compare::ModRevision { key: kv.key.clone(), revision: kv.mod_revision };
    Txn {
        compares: [role, promotion, found].map(unchanged).to_vec(),
        success: vec![
            put(&keys.role, Bytes::from_static(ROLE_STANDBY)),
            put(&keys.checkpoint, next.encode()),
            Op::Delete { key: keys.promotion.clone() },
            // The result of the last check is obsolete.
            Op::Delete { key: keys.verdict.clone() },
        ],
        failure: vec![Op::Get { key: keys.role.clone() }],
    }
}

/// Demotes a primary for the run `token`, unless `role` has changed.
pub fn mark_primary_demoted(keys: &StateKeys, role: Option<&KeyValue>, token: &str) -> Txn {
    let value = Bytes::from(format!("{DEMOTED}{token}"));
    change(keys, role, Op::Put { key: keys.role.clone(), value, lease: 0 })
}

/// Undoes [`mark_primary_demoted`] if the standby was not promoted. `had_role` is true if the previous role was
/// [`Role::Primary`].
pub fn clear_demoted(keys: &StateKeys, role: &KeyValue, had_role: bool) -> Txn {
    let key = keys.role.clone();
    let value = Bytes::from_static(ROLE_PRIMARY);
    change(keys, Some(role), if had_role { Op::Put { key, value, lease: 0 } } else { Op::Delete { key } })
}

/// Applies `op` unless the role has changed since it was read.
fn change(keys: &StateKeys, role: Option<&KeyValue>, op: Op) -> Txn {
    // If the role was read from a different key, the current role key must be absent.
    let revision = role.filter(|role| role.key == keys.role).map_or(0, |role| role.mod_revision);
    Txn {
        compares: vec![Compare::ModRevision { key: keys.role.clone(), revision }],
        success: vec![op],
        failure: vec![Op::Get { key: keys.role.clone() }],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kv(key: &Bytes, value: &'static str, mod_revision: Revision) -> KeyValue {
        let value = Bytes::from_static(value.as_bytes());
        KeyValue { key: key.clone(), value, create_revision: 1, mod_revision, lease: 0 }
    }

    fn promotion() -> Promotion {
        Promotion {
            format: Promotion::FORMAT,
            promoted_revision: None,
            run: "r1".into(),
            how: PromotionKind::Failover,
            primary: "c1".into(),
            revision: 7,
            offset: 0,
            at_ms: 1,
        }
    }

    #[test]
    fn every_role_value_is_parsed() {
        assert_eq!(Role::of(None), Role::None);
        assert_eq!(Role::of(Some(b"standby")), Role::Standby);
        assert_eq!(Role::of(Some(b"primary")), Role::Primary);
        assert_eq!(Role::of(Some(b"demoted:r1")), Role::Demoted { token: "r1".into() });
        assert_eq!(Role::of(Some(b"PRIMARY")), Role::Other("PRIMARY".into()));
    }

    #[test]
    fn a_promotion_survives_the_round_trip() {
        assert_eq!(Promotion::decode(&promotion().encode()), Ok(promotion()));
        assert!(Promotion::decode(b"{\"format\":9}").unwrap_err().to_string().contains("format 9"));
    }

    #[test]
    fn promotion_compares_role_checkpoint_and_open_run() {
        let keys = StateKeys::new("default");
        let checkpoint = kv(&keys.checkpoint, "c", 5);
        let leader = Bytes::from_static(b"/etcd-sync/default/leader/1");
        let txn = promote(&keys, &checkpoint, std::slice::from_ref(&leader), &promotion());
        let compared: Vec<&Compare> = txn.compares.iter().collect();
        assert!(matches!(compared[0], Compare::Value { key, value } if *key == keys.role && value == ROLE_STANDBY));
        assert!(matches!(compared[1], Compare::Value { key, value } if *key == keys.checkpoint && value == "c"));
        assert!(matches!(compared[2], Compare::Value { key, value } if *key == keys.open_run && value == "r1"));
        assert!(txn.success.contains(&Op::Delete { key: leader }));
        let uninstalled = Promotion { run: Promotion::BY_UNINSTALLATION.into(), ..promotion() };
        let txn = promote(&keys, &checkpoint, &[], &uninstalled);
        assert_eq!(txn.compares[2], Compare::CreateRevision { key: keys.open_run, revision: 0 });
    }

    #[test]
    fn demotion_compares_the_revision_of_the_role() {
        let keys = StateKeys::new("default");
        let revision = |txn: &Txn| match &txn.compares[..] {
            [Compare::ModRevision { revision, .. }] => *revision,
            other => panic!("{other:?}"),
        };
        assert_eq!(revision(&mark_primary_demoted(&keys, None, "r1")), 0);
        let role = kv(&keys.role, "primary", 9);
        let txn = mark_primary_demoted(&keys, Some(&role), "r1");
        assert_eq!(revision(&txn), 9);
        assert!(matches!(&txn.success[..], [Op::Put { value, .. }] if value == "demoted:r1"));
        assert_eq!(revision(&clear_demoted(&keys, &role, true)), 9);
        // A cluster that had no role key before the demotion has none afterwards.
        assert_eq!(clear_demoted(&keys, &role, false).success, [Op::Delete { key: keys.role.clone() }]);
    }
}
