//! Describes a link's role, phase and lag for `status` and `plan`.

use common_text::style::{Palette, Tone};
use common_text::{moment, wrap};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::status::Head;
use etcd_sync_session::SessionRefusal;

use super::text::promotion_command;

/// The notice at the top of a plan while replication is paused.
pub fn paused(refusal: &SessionRefusal, role: &Role, promotion: Option<&Promotion>, palette: Palette) -> String {
    let reason = match (refusal, role) {
        (SessionRefusal::Promoted { .. }, Role::Primary) => {
            let run_suffix =
                promotion.map(|promotion| format!(" (promoted by run {})", promotion.run)).unwrap_or_default();
            format!(
                "this cluster has the role primary{run_suffix}, so nothing would be written; see `etcd-sync status`"
            )
        }
        (SessionRefusal::Promoted { .. }, Role::Demoted { token }) => {
            format!("this cluster was demoted by run {token}, so nothing would be written; see `etcd-sync status`")
        }
        (SessionRefusal::OldPrimary { .. }, _) => {
            "this cluster is the old primary and the other one was promoted, so nothing would be written; see \
             `etcd-sync status`"
                .to_owned()
        }
        (refusal, _) => format!("nothing would be written: {refusal}"),
    };
    wrap(&reason, &format!("{}: ", palette.paint(Tone::Bad, "PAUSED")), "        ")
}

/// Describes the promotion or demotion that ended replication, if any. The checkpoint's phase is obsolete then.
pub fn end_of_replication(role: &Role, promotion: Option<&Promotion>) -> Option<String> {
    match (role, promotion) {
        (Role::Primary, Some(Promotion { run, how, at_ms, .. })) => {
            Some(format!("ended: promoted {} by {} (run {run})", moment(*at_ms), promotion_command(*how)))
        }
        (Role::Primary, None) => Some("ended: promoted".to_owned()),
        (Role::Demoted { token }, _) => Some(format!("ended: demoted by run {token}")),
        (Role::None | Role::Standby | Role::Other(_), _) => None,
    }
}

/// Describes the primary's current revision relative to the checkpoint.
pub fn primary_now(
    checkpoint: Option<&Checkpoint>,
    role: &Role,
    cluster: ClusterId,
    revision: PrimaryRevision,
) -> String {
    let now = format!("revision {revision}");
    match checkpoint {
        Some(checkpoint) if checkpoint.primary != cluster => {
            format!("{now} of another cluster ({cluster}), not comparable")
        }
        Some(checkpoint) => match (Head { cluster, revision }).ahead_of(checkpoint, role) {
            Some(behind @ ..0) => format!("{now}, {} behind the checkpoint", -behind),
            Some(lag) => format!("{now}, {lag} ahead of the checkpoint"),
            None => now,
        },
        None => now,
    }
}

#[cfg(test)]
mod tests {
    use common_text::UnixMs;
    use etcd_sync_core::link::fixture::checkpoint;

    use super::*;
    use crate::fixture::{assert_fits_terminal, failover};

    fn promotion() -> Promotion {
        failover("20260102T030405Z-123a", ClusterId(0xc1), PrimaryRevision(7), UnixMs::ZERO)
    }

    #[test]
    fn pause_notice_fits_the_terminal_and_names_a_remedy() {
        let demoted = Role::Demoted { token: "r1".into() };
        let promoted = |found: &str| SessionRefusal::Promoted { found: found.into() };
        for (refusal, role, expected) in [
            (
                promoted("\"primary\""),
                Role::Primary,
                "primary (promoted by run 20260102T030405Z-123a), so nothing \
                 would",
            ),
            (promoted("\"demoted:r1\""), demoted, "this cluster was demoted by run r1, so nothing"),
            (SessionRefusal::OldPrimary { cluster: ClusterId(0xc1) }, Role::None, "is the old primary"),
            (promoted("\"x\""), Role::Other("x".into()), "nothing would be written: the role of this standby is \"x\""),
        ] {
            let text = paused(&refusal, &role, Some(&promotion()), Palette::PLAIN);
            let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(words.starts_with("PAUSED: ") && words.contains(expected), "{text}");
            assert!(words.contains("`etcd-sync status`"), "{text}");
            assert_fits_terminal(&text);
        }
    }

    #[test]
    fn promoted_cluster_shows_no_phase_and_no_lag() {
        let phase = end_of_replication(&Role::Primary, Some(&promotion()));
        assert_eq!(
            phase.as_deref(),
            Some("ended: promoted 1970-01-01T00:00:00Z by failover (run 20260102T030405Z-123a)")
        );
        assert_eq!(end_of_replication(&Role::Standby, Some(&promotion())), None);
        let streaming = Checkpoint { revision: PrimaryRevision(153), ..checkpoint() };
        let now = |role: Role, cluster: ClusterId, revision| primary_now(Some(&streaming), &role, cluster, revision);
        assert_eq!(now(Role::Primary, ClusterId(0xc1), PrimaryRevision(3609)), "revision 3609");
        assert_eq!(
            now(Role::Standby, ClusterId(0xc1), PrimaryRevision(160)),
            "revision 160, 7 ahead of the checkpoint"
        );
        assert_eq!(now(Role::Standby, ClusterId(0xc1), PrimaryRevision(100)), "revision 100, 53 behind the checkpoint");
        assert_eq!(
            now(Role::Standby, ClusterId(0xc9), PrimaryRevision(2)),
            "revision 2 of another cluster (c9), not comparable"
        );
        assert_eq!(primary_now(None, &Role::None, ClusterId(0xc1), PrimaryRevision(5)), "revision 5");
    }
}
