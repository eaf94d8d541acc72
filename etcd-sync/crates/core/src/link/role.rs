//! The role of a cluster, one for all of its links. After the first sync, only commands change it, with a `RoleChange`.
//!
//! ```text
//! (none) ──first sync──► standby ──promote──► primary ──demote──► demoted:<token> ──rejoin──► standby
//! (none) ──────────────────demote (a primary that was never a standby)──────► demoted:<token>
//! demoted:<token> ──run abandoned──► the previous role
//! demoted:<token> ──undo --reclaim──► primary, while the promoted cluster is down
//! primary ──undo──► standby, while the old primary serves
//! ```

use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use crate::etcd::cluster_id::ClusterId;
use crate::etcd::kv::{KeyValue, printable};
use crate::link::state::{Checkpoint, ROLE_PRIMARY, ROLE_STANDBY};
use crate::revision::{PrimaryRevision, StandbyRevision};
use crate::versioned_record;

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
    /// The old primary's cluster id.
    pub primary: ClusterId,
    /// Everything up to this revision of the old primary was applied.
    pub revision: PrimaryRevision,
    /// If not 0, only this many changes of `revision` were applied.
    pub offset: u64,
    /// Time of the promotion, by the clock of the promoting process.
    pub at_ms: UnixMs,
    /// This cluster's revision at the promotion. Set only if the record was rewritten later, so that its `mod_revision`
    /// no longer shows that revision. See [`Promotion::promoted_at`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_revision: Option<StandbyRevision>,
}

versioned_record!(Promotion, name: "promotion", format: 1);

impl Promotion {
    /// Value of `run` if the uninstall hook promoted the cluster.
    pub const BY_UNINSTALLATION: &str = "uninstallation";

    /// Value of `run` if the switch was manual, and `rejoin` recorded the promotion later.
    pub const BY_HAND: &str = "by-hand";

    /// Whether `run` names a promotion that has no entry in the journal.
    pub fn is_unjournaled(run: &str) -> bool {
        matches!(run, Promotion::BY_UNINSTALLATION | Promotion::BY_HAND)
    }

    /// The cluster's own revision at its promotion. `stored` is the promotion record.
    pub fn promoted_at(stored: &KeyValue) -> StandbyRevision {
        Promotion::decode(&stored.value)
            .ok()
            .and_then(|promotion| promotion.promoted_revision)
            .unwrap_or(StandbyRevision(stored.mod_revision))
    }

    /// This promotion with the point of divergence of another link. The promotion stopped all links, so their
    /// checkpoints are final.
    pub fn of_link(self, checkpoint: &Checkpoint) -> Promotion {
        let Checkpoint { primary, revision, offset, .. } = checkpoint;
        Promotion { primary: *primary, revision: *revision, offset: *offset, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn promotion() -> Promotion {
        Promotion {
            format: Promotion::FORMAT,
            promoted_revision: None,
            run: "r1".into(),
            how: PromotionKind::Failover,
            primary: ClusterId(0xc1),
            revision: PrimaryRevision(7),
            offset: 0,
            at_ms: UnixMs(1),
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
}
