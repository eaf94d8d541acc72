//! The role of a cluster, one for all of its links, and the transactions that change it. Commands do this, synchronizers never.
//!
//! ```text
//! (none) ──first sync──► standby ──promote──► primary ──demote──► demoted:<token> ──rejoin──► standby
//! (none) ──────────────────demote (a primary that was never a standby)──────► demoted:<token>
//! demoted:<token> ──given up──► what it was before
//! primary ──undo──► standby, while the old primary serves
//! ```

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::etcd::kv::{KeyValue, Revision, printable};
use crate::etcd::request::{Compare, Op, Txn};
use crate::link::fence::is_standby;
use crate::link::state::{BadRecord, Checkpoint, Phase, ROLE_PRIMARY, ROLE_STANDBY, StateKeys};

/// How the value of a demoted cluster's role begins; the id of the run that marked it follows.
pub const DEMOTED: &str = "demoted:";

/// What a cluster is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// It has no role: it was never a standby.
    None,
    /// It receives.
    Standby,
    /// It was promoted, and serves users.
    Primary,
    /// It served users until a switchover handed over to its standby. No synchronizer heeds this when it reads from it:
    /// what is left is drained.
    Demoted {
        /// The run that marked it.
        token: String,
    },
    /// Something that none of our programs writes, for people.
    Other(String),
}

impl Role {
    /// Reads a role's key as it was found.
    pub fn of_key(found: Option<&KeyValue>) -> Role {
        Role::of(found.map(|kv| &kv.value[..]))
    }

    /// Reads the value of a role's key.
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

/// How a standby came to be promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum How {
    /// Planned, with everything applied.
    Switchover,
    /// The primary was gone.
    Failover,
}

/// What is written beside the role when a standby is promoted: where the histories of the two clusters part, on the link that the command
/// was given; for others see [`Promotion::of_link`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Promotion {
    /// [`Promotion::FORMAT`].
    pub format: u32,
    /// The run of the command that promoted it.
    pub run: String,
    /// How.
    pub how: How,
    /// The old primary's cluster id, in hexadecimal.
    pub primary: String,
    /// Everything up to this revision of the old primary was applied.
    pub revision: Revision,
    /// When not 0: of `revision` itself only so many changes were.
    pub offset: u64,
    /// When, in Unix milliseconds, by the clock of whoever promoted it.
    pub at_ms: u64,
    /// This cluster's revision at the promotion, if the record was moved afterwards. See [`Promotion::promoted_at`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_revision: Option<Revision>,
}

impl Promotion {
    /// The format this program reads and writes.
    pub const FORMAT: u32 = 1;

    /// In place of a run: the uninstallation of the synchronizer promoted it.
    pub const BY_UNINSTALLATION: &str = "uninstallation";

    /// In place of a run: people had switched to it by hand, and `rejoin` of the old primary made it primary on record.
    pub const BY_HAND: &str = "by-hand";

    /// The value written to etcd.
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("a promotion has only plain fields").into()
    }

    /// Reads a value from etcd.
    ///
    /// # Errors
    /// It is none, or another version's.
    pub fn decode(value: &[u8]) -> Result<Self, BadRecord> {
        BadRecord::decode("promotion", Self::FORMAT, value)
    }

    /// The revision of the promoted cluster at which it was promoted. `stored` is the key of the promotion.
    pub fn promoted_at(stored: &KeyValue) -> Revision {
        Promotion::decode(&stored.value)
            .ok()
            .and_then(|promotion| promotion.promoted_revision)
            .unwrap_or(stored.mod_revision)
    }

    /// The same for any link of the cluster, by its own checkpoint: the promotion ended all of them, and none has moved since.
    pub fn of_link(self, checkpoint: &Checkpoint) -> Promotion {
        let Checkpoint { primary, revision, offset, .. } = checkpoint;
        Promotion { primary: primary.clone(), revision: *revision, offset: *offset, ..self }
    }
}

/// Promotes a standby: from this transaction on no synchronizer can write, on whatever link, and whatever it is that still runs. The role
/// keeps all of them out; their election keys (`leaders`, of all links) are taken away too, so that each one also loses its epoch.
///
/// `checkpoint` is the value that was judged: one that moved since was not. The run must still be the open one: one that was
/// given up promotes nothing any more. The uninstallation and a switch by hand are no runs, and none may be open then.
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

/// Takes a promotion back: the cluster is a standby again, and begins with a copy by difference from the revision that it had. Holds only for
/// role, promotion and checkpoint as they were read.
pub fn take_back(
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
            // What a comparison found before says nothing any more.
            Op::Delete { key: keys.verdict.clone() },
        ],
        failure: vec![Op::Get { key: keys.role.clone() }],
    }
}

/// Marks a primary as handed over, by the run with this token. `role` is the key as it was read.
pub fn mark_primary_demoted(keys: &StateKeys, role: Option<&KeyValue>, token: &str) -> Txn {
    let value = Bytes::from(format!("{DEMOTED}{token}"));
    change(keys, role, Op::Put { key: keys.role.clone(), value, lease: 0 })
}

/// Takes [`mark_primary_demoted`] back: the standby was not promoted. `had_role`: the primary had one before, as [`Role::Primary`].
pub fn clear_demoted(keys: &StateKeys, role: &KeyValue, had_role: bool) -> Txn {
    let (key, value) = (keys.role.clone(), Bytes::from_static(ROLE_PRIMARY));
    change(keys, Some(role), if had_role { Op::Put { key, value, lease: 0 } } else { Op::Delete { key } })
}

/// A change that holds only for the role as it was read.
fn change(keys: &StateKeys, role: Option<&KeyValue>, op: Op) -> Txn {
    // A role that was read from another key means that this one does not exist.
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
            how: How::Failover,
            primary: "c1".into(),
            revision: 7,
            offset: 0,
            at_ms: 1,
        }
    }

    #[test]
    fn every_role_is_told_apart() {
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
    fn a_promotion_holds_only_for_the_checkpoint_that_was_judged() {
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
    fn a_fence_holds_only_for_the_role_that_was_read() {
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
        // What had no role before has none again.
        assert_eq!(clear_demoted(&keys, &role, false).success, [Op::Delete { key: keys.role.clone() }]);
    }
}
